//! The commands of `conflux-cli`, for a program that wants to build only what it uses.
//!
//! [`main`] is `conflux_cli::main`. No feature is on by default:
//!
//! | feature | adds |
//! |-|-|
//! | `sim`, `bench` | the commands of these names |
//! | `redis` | `--channel redis://...` |
//! | `scripts` | the function `program`, which runs containers in JavaScript |
//! | `relay`, `tls-init` | the commands `relay` and `tls init` of `program` |

// The rest of the crate has helpers that only the commands for scripts call.
#![cfg_attr(not(all(feature = "scripts", feature = "tls-init")), allow(dead_code, unused_imports))]

mod app;
mod args;
mod commands;
mod container;
mod incident;
mod input;
mod local_cluster;
mod process;
mod ui;

use std::ffi::OsStr;
use std::future::Future;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use clap::error::ErrorKind;
use conflux_core::Container;
use conflux_core::snapshot::carries_code;

use crate::app::{OwnCommand, OwnProgram, ProgramArguments, ProgramCommand, TlsCommand};
#[cfg(feature = "bench")]
use crate::commands::bench::Counter;
#[cfg(feature = "bench")]
use crate::commands::bench::args::BenchOptions;
#[cfg(feature = "scripts")]
use crate::commands::dev::{error_display::ErrorDisplay, hot_reload::Edits, watcher};
use crate::commands::node::NodeSettings;
use crate::commands::recover::{kept, verify};
use crate::container::factory::{Factory, SharedFactory};
use crate::container::invariant::Guarding;
#[cfg(feature = "scripts")]
use crate::container::script::{DevLoader, ScriptFactory};
use crate::incident::args::ReplayOptions;
use crate::incident::replay::IncidentFile;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::quote::quoted_path;

/// Fuzzing hook: parses the text of a `node` configuration file and returns the settings or the error as text.
#[doc(hidden)]
pub fn read_config(text: &str) -> Result<String, String> {
    commands::node::of_text(text)
}

/// Fuzzing hook: reads the input of `import`, and returns the line of each call or the error.
#[doc(hidden)]
pub fn read_import(bytes: &[u8], method: Option<String>) -> Result<Vec<u64>, String> {
    commands::remote::import::source::lines_of_calls(bytes, method)
}

/// Runs the `conflux` program, for containers written in JavaScript.
#[cfg(feature = "scripts")]
pub fn program() -> ExitCode {
    let name = "conflux".to_owned();
    run(&name, |program: ProgramArguments| match program.command {
        ProgramCommand::Dev { app, no_check, watch, options } => {
            let script_options = conflux_script::Options { check: !no_check, ..Default::default() };
            let mut loader = DevLoader::new(app.clone(), script_options, watch);
            let (factory, incoming) = if watch {
                let (factory, incoming) = watcher::watch(loader)?;
                (factory, Some(incoming))
            } else {
                (loader.load()?, None)
            };
            let display = ErrorDisplay::start(&app, &factory.files());
            let edits = incoming.map(|incoming| Edits::new(incoming, display));
            block_on(None, commands::dev::run(factory, options, edits))
        }
        ProgramCommand::Node { app, arguments } => {
            let settings = NodeSettings::of(app, *arguments)?;
            let app = settings.app.as_deref().ok_or_else(|| {
                Refusal::new("no container given: use conflux node APP.js, or set app = \"APP.js\" in conflux.toml")
            })?;
            block_on(None, commands::node::run(ScriptFactory::load(app, false)?.for_nodes()?, settings))
        }
        ProgramCommand::Upgrade(options) => commands::remote::upgrade::run(&name, &options),
        ProgramCommand::Recover { app, arguments } => {
            commands::recover::recover(&ScriptFactory::load(&app, false)?.for_nodes()?, &arguments)
        }
        ProgramCommand::Restore { options, app } => {
            if options.changed && app.is_none() {
                return Err(Refusal::new("--changed needs the new script: conflux restore FILE APP.js --changed"));
            }
            commands::recover::restore(&ScriptFactory::named(app.as_deref())?.for_nodes()?, &options)
        }
        ProgramCommand::Replay { options, app } => {
            let incident = incident::replay::read(&options.file)?;
            let carries_code =
                incident.incident.snapshot.as_ref().is_some_and(|snapshot| carries_code(&snapshot.store));
            let factory = ScriptFactory::named(app.as_deref())?;
            factory.check_code(&options.file, carries_code)?;
            if options.test.is_some() && app.is_none() {
                return Err(Refusal::new("--test needs a script: conflux replay FILE APP.js --test DIR"));
            }
            let check = format!("{name} check {}", app.as_deref().map(quoted_path).unwrap_or_default());
            replayed(factory, incident, options, &check)
        }
        // `check` replaces the container's own development check, and can report line numbers.
        ProgramCommand::Check { app, options } => commands::check::run(&ScriptFactory::advising(&app)?, &options.files),
        ProgramCommand::Verify { options, app } => {
            verify::verify(&name, &ScriptFactory::named(app.as_deref())?.for_nodes()?, &options)
        }
        ProgramCommand::Contract { .. } => Err(Refusal::new(
            "`contract` is part of the npm package: run `npx conflux contract APP.ts` in a project that has it",
        )),
        ProgramCommand::Deploy { .. } => {
            Err(Refusal::new("`deploy` is part of the npm package: run `npx conflux deploy` in a project that has it"))
        }
        ProgramCommand::Remote(command) => kept::read_backup(&name, || ScriptFactory::named(None), &command)
            .unwrap_or_else(|| commands::remote::run(&name, command)),
        ProgramCommand::Init(options) => commands::init::run(&options),
        ProgramCommand::TestNode(options) => {
            block_on(None, commands::test_node::run(ScriptFactory::load(&options.app, false)?.of_new_code()?, &options))
        }
        #[cfg(feature = "tls-init")]
        ProgramCommand::Tls { command: TlsCommand::Init { directory, names, days } } => {
            commands::tls::init(&directory, &names, days)
        }
        #[cfg(feature = "relay")]
        ProgramCommand::Relay { listen, token_file, insecure } => {
            block_on(None, commands::relay::run(&listen, token_file.as_deref(), insecure))
        }
        #[cfg(feature = "sim")]
        ProgramCommand::Sim { app, options } => {
            commands::sim::run_script(&app, options, &format!("{name} sim {}", quoted_path(&app)))
        }
        #[cfg(feature = "bench")]
        ProgramCommand::Bench { app: Some(app), call: Some(call), options } => {
            measure(ScriptFactory::load(&app, false)?, &call, options)
        }
        #[cfg(feature = "bench")]
        ProgramCommand::Bench { options, .. } => {
            measure(SharedFactory::new(Counter, "the counter".into()), "add 1", options)
        }
    })
}

/// Runs a command-line program for a Rust container (an application's initial state, methods and reducer). It has the
/// commands of `conflux` except `init`, `deploy`, `tls` and `relay`, and they take no script file.
pub fn main<C: Container>(container: C) -> ExitCode {
    let name = own_name(std::env::args_os().next().as_deref());
    let factory = SharedFactory::new(container, name.clone());
    // Only `dev` checks the invariant, but all commands that run a node use the same type of container.
    let unchecked = Guarding::switched_off;
    run(&name, |program: OwnProgram| match program.command {
        OwnCommand::Dev { options } => block_on(None, commands::dev::run(Guarding::new(factory), options, None)),
        OwnCommand::Node { arguments } => {
            block_on(None, commands::node::run(unchecked(factory), NodeSettings::of(None, *arguments)?))
        }
        OwnCommand::Recover { arguments } => commands::recover::recover(&unchecked(factory), &arguments),
        OwnCommand::Restore { options } => commands::recover::restore(&unchecked(factory), &options),
        OwnCommand::Replay { options } => {
            replayed(factory, incident::replay::read(&options.file)?, options, &format!("{name} check"))
        }
        OwnCommand::Check { options } => commands::check::run(&factory, &options.files),
        OwnCommand::Upgrade(how) => commands::remote::upgrade::run_own(&name, &how),
        OwnCommand::Verify(options) => verify::verify(&name, &unchecked(factory), &options),
        OwnCommand::Remote(command) => kept::read_backup(&name, || Ok(unchecked(factory)), &command)
            .unwrap_or_else(|| commands::remote::run(&name, command)),
        #[cfg(feature = "sim")]
        OwnCommand::Sim { options } => commands::sim::run(factory, options, None, |_| false, &format!("{name} sim")),
        #[cfg(feature = "bench")]
        OwnCommand::Bench { call, options } => measure(unchecked(factory), &call, options),
    })
}

/// Parses the command line, runs the command and prints any error.
fn run<P: Parser + Send>(name: &str, work: impl FnOnce(P) -> Result<Exit, Refusal> + Send) -> ExitCode {
    process::signals::prepare();
    ui::log::to_stderr();
    process::panic_hook::place();
    let done = match args::paths::parsed_from(std::env::args_os()) {
        Ok(program) => with_full_stack(|| work(program)),
        // `--help` and `--version` are not errors.
        Err(error) if !error.use_stderr() => {
            error.print().map(|()| Exit::Good).map_err(|error| Refusal::of_output(&error))
        }
        Err(error) if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let _ = error.print();
            Ok(Exit::Usage)
        }
        Err(error) => {
            let given: Vec<String> =
                std::env::args_os().skip(1).map(|given| given.to_string_lossy().into_owned()).collect();
            Err(Refusal::new(args::usage::format_error::<P>(&error, name, &given)))
        }
    };
    let exit = done.unwrap_or_else(|refusal| {
        if !refusal.is_quiet() {
            tell!("{name}: {refusal}");
        }
        refusal.exit()
    });
    exit.into()
}

/// Runs `work` with a stack of 8 MiB. The main thread has that, except on Windows, where a script could overflow it.
fn with_full_stack(work: impl FnOnce() -> Result<Exit, Refusal> + Send) -> Result<Exit, Refusal> {
    if !cfg!(windows) {
        return work();
    }
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("main".into()).stack_size(8 << 20).spawn_scoped(scope, work);
        let thread = thread.map_err(|error| Refusal::new(format!("cannot start a thread: {error}")))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Replays an incident or writes a test from it. `check` is the command that runs a test, without the file name.
fn replayed<F: Factory>(
    factory: F,
    incident: IncidentFile,
    options: ReplayOptions,
    check: &str,
) -> Result<Exit, Refusal> {
    match &options.test {
        Some(directory) => incident::regression::write(&factory, &incident, &options, directory, check),
        None => block_on(None, incident::replay::run(factory, incident, options)),
    }
}

#[cfg(feature = "bench")]
fn measure<F: Factory>(factory: F, call: &str, options: BenchOptions) -> Result<Exit, Refusal> {
    block_on(options.threads, commands::bench::run(factory, call, options))
}

/// Runs `work` on a new runtime with `threads` threads, by default one per core.
fn block_on(threads: Option<usize>, work: impl Future<Output = Result<Exit, Refusal>>) -> Result<Exit, Refusal> {
    let mut builder = match threads {
        Some(1) => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    if let Some(threads) = threads {
        builder.worker_threads(threads);
    }
    let runtime = builder
        .enable_all()
        .build()
        .map_err(|error| Refusal::new(format!("cannot start the runtime's threads: {error}")))?;
    let exit = runtime.block_on(work);
    // Background work, such as a blocked write, must not prevent exit.
    runtime.shutdown_background();
    exit
}

fn own_name(program: Option<&OsStr>) -> String {
    let stem = program.and_then(|path| Path::new(path).file_stem());
    stem.map_or_else(|| "program".to_owned(), |stem| stem.to_string_lossy().into_owned())
}

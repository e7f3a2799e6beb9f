//! Chaos test: real nodes are killed, paused, partitioned, wiped, added and removed while clients make calls. Every
//! answer is then checked.
//!
//! `plan` schedules the faults, and `faults` applies them to the `cluster`. `callers`, `readers`, `stores` and `users`
//! are the clients, which write a `record`. `check` verifies the record against the promises. That is the `run` of the
//! ledger. Each other `application` has a `play`, whose clients and checks are in `players/`.

mod application;
mod callers;
mod check;
mod client;
mod cluster;
mod damage;
mod faults;
mod javascript;
mod kind;
mod medium;
mod network;
pub(crate) mod options;
mod plan;
mod play;
mod process;
mod programs;
mod proxy;
mod random;
mod readers;
mod record;
mod released;
mod report;
mod run;
mod stores;
mod users;
mod weather;
mod world;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use self::application::Application;
use self::cluster::Cluster;
use self::medium::Medium;
use self::options::Options;
use self::plan::Plan;
use self::programs::Programs;
use self::record::seconds;
use self::run::Run;
use self::world::POLL_INTERVAL;
use crate::examples;
use crate::steps::Failure;
use crate::tools;

/// How long an interrupted run may take to shut down.
const CLEAN_END_MAX: Duration = Duration::from_secs(2);

/// How a run ended.
pub(crate) enum Ended {
    Good,
    Interrupted,
}

/// Executes the runs in order, until one fails.
pub(crate) fn run(root: &Path, runs: &[Options]) -> Result<Ended, Failure> {
    let interrupted = listen_for_interrupts()?;
    for options in runs {
        if options.plan {
            show(options);
        } else if let Ended::Interrupted = one(root, options, &interrupted)? {
            return Ok(Ended::Interrupted);
        }
    }
    Ok(Ended::Good)
}

fn one(root: &Path, options: &Options, interrupted: &Arc<AtomicBool>) -> Result<Ended, Failure> {
    let Options { application, seed, nodes, length, medium, .. } = options;
    let program = options.program.clone().unwrap_or_else(|| examples::built(root, "conflux"));
    // The nodes run in another directory.
    let program = program.canonicalize().map_err(|error| {
        format!("cannot find {}: {error}; build it with `cargo build --workspace`", program.display())
    })?;
    if *medium == Medium::Redis && !tools::on_path("redis-server") {
        return Err("--channel redis needs redis-server: `sudo apt-get install redis-server`".to_owned());
    }
    let released = if options.old { Some(released::program(root)?) } else { None };
    let source = application.source(root)?;
    println!(
        "\n     {}, seed {seed}: {nodes} nodes over {}, weather {}, faults for at least {}",
        application.word(),
        medium.word(),
        options.weather.word(),
        seconds(*length)
    );
    let directory = directory(root, options)?;
    javascript::install(root, &directory)?;
    let programs = Programs::new(&program, released, options.seed);
    let cluster = Cluster::new(root, &directory, programs, source, options, interrupted.clone())?;
    let result = match application {
        Application::Ledger => Run::new(&directory, cluster, options).finish(),
        _ => play::play(&directory, cluster, options),
    };
    let kept = format!("the nodes' logs and data are in {}", directory.display());
    match result {
        Ok(summary) => {
            print!("{summary}");
            if options.keep {
                println!("{kept}");
            } else if let Err(error) = std::fs::remove_dir_all(&directory) {
                return Err(format!("cannot remove {}: {error}", directory.display()));
            }
            Ok(Ended::Good)
        }
        Err(_) if interrupted.load(Ordering::SeqCst) => {
            println!("interrupted: all nodes were killed; {kept}");
            Ok(Ended::Interrupted)
        }
        Err(failure) => Err(format!("{failure}\n{kept}\nto repeat this plan: cargo xtask chaos {}", again(options))),
    }
}

/// Prints the steps that fit into the run if none takes longer than planned.
fn show(options: &Options) {
    println!("{}", options.application.word());
    let mut at = Duration::ZERO;
    for step in Plan::new(options) {
        at += Duration::from_millis(step.calm_ms);
        if at > options.length {
            break;
        }
        println!("{:>8}  {step}", seconds(at));
        at += Duration::from_millis(step.fault.hold_ms().unwrap_or(1_000));
    }
}

/// Formats the options as command-line arguments that repeat the run.
fn again(options: &Options) -> String {
    let Options { size, length, seed, nodes, callers, medium, faults, .. } = options;
    let faults: Vec<&str> = faults.iter().map(|kind| kind.word()).collect();
    let minutes = length.as_secs_f64() / 60.0;
    let medium = medium.word();
    let faults = faults.join(",");
    let application = options.application.word();
    let weather = options.weather.word();
    let old = if options.old { " --old" } else { "" };
    let learners = options.learners;
    let awake = options.rooms_awake.map(|rooms| format!(" --rooms-awake {rooms}")).unwrap_or_default();
    let program = options.program.as_ref().map(|file| format!(" --program {}", file.display())).unwrap_or_default();
    format!(
        "--apps {application} --size {size} --minutes {minutes} --seed {seed} --nodes {nodes} --callers {callers} \
         --channel {medium} --weather {weather} --learners {learners} --faults {faults}{awake}{old}{program}"
    )
}

fn directory(root: &Path, options: &Options) -> Result<PathBuf, Failure> {
    let name = format!("{}-seed-{}-{}", options.application.word(), options.seed, std::process::id());
    let directory = examples::target(root).join("chaos").join(name);
    std::fs::create_dir_all(&directory).map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    Ok(directory)
}

/// Makes SIGINT, SIGTERM and SIGHUP end the run. A slow shutdown is cut short, and no process is left behind either
/// way.
fn listen_for_interrupts() -> Result<Arc<AtomicBool>, Failure> {
    let interrupted = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        let flag = signal_hook::flag::register(signal, interrupted.clone());
        flag.map_err(|error| format!("cannot install signal handlers: {error}"))?;
    }
    let watched = interrupted.clone();
    std::thread::spawn(move || {
        while !watched.load(Ordering::SeqCst) {
            std::thread::sleep(POLL_INTERVAL);
        }
        std::thread::sleep(CLEAN_END_MAX);
        process::kill_all();
        println!("interrupted: all nodes were killed");
        std::process::exit(130);
    });
    Ok(interrupted)
}

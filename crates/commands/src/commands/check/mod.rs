//! `conflux check`: finds, on one machine, nondeterminism that would make nodes diverge.

mod double_run;
mod listing;

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use conflux::regression::Regression;
use conflux_core::{CallError, Caller, Container};
use serde_json::Value;

use crate::container::factory::Factory;
use crate::incident::regression;
use crate::input::meta_command::Command;
use crate::input::parser::{Body, Line, LineError, invalid_call};
use crate::input::reader::Lines;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::{say, tell};
use crate::ui::progress::ProgressDisplay;

use self::double_run::{Answered, DoubleRun};

/// The maximum number of differences printed. Later ones mostly follow from the first.
const DIFFERENCES_MAX: usize = 10;

/// Loads a container, lists its methods and views, and repeats every call from `files` on a restored state.
pub(crate) fn run<F: Factory>(factory: &F, files: &[PathBuf]) -> Result<Exit, Refusal> {
    // If the reader closes the output, the check is incomplete and must not report success.
    check_files(factory, files).map_err(Refusal::unread)
}

fn check_files<F: Factory>(factory: &F, files: &[PathBuf]) -> Result<Exit, Refusal> {
    let container = factory.make()?;
    let methods = container.methods();
    // Report unreadable files before any other output.
    let sources = files.iter().map(|path| open(path)).collect::<Result<Vec<_>, _>>()?;
    for line in listing::of(&container) {
        say!("{}: {line}", factory.name())?;
    }
    let mut is_good = true;
    for mistake in factory.likely_mistakes() {
        let severity = if mistake.is_certain { "error" } else { "warning" };
        say!("{severity}: {}", mistake.text)?;
        is_good &= !mistake.is_certain;
    }
    if !sources.iter().any(|source| matches!(source, CheckInput::Lines(_))) {
        let mut counts = CheckCounts::default();
        let mut trial = DoubleRun::new(factory, container)?;
        counts.print_findings(&mut trial)?;
        try_views(&trial, &factory.views(), None)?;
        is_good &= counts.broken + counts.failed_agendas == 0;
    }
    for (path, source) in files.iter().zip(sources) {
        is_good &= match source {
            CheckInput::Lines(lines) => perform(factory, path, lines, &methods)?,
            CheckInput::Test(test) => regression::run(factory, path, &test)?,
        };
    }
    if files.is_empty() {
        tell!(
            "nothing was called, so determinism was not checked: pass a file with one CALL [JSON ARGUMENT]... \
             per line, or a test written by `replay --test`"
        );
    }
    Ok(if is_good { Exit::Good } else { Exit::BadLines })
}

fn perform<F: Factory>(factory: &F, path: &Path, lines: Box<dyn BufRead>, methods: &[String]) -> Result<bool, Refusal> {
    let mut counts = CheckCounts::default();
    let mut trial = DoubleRun::new(factory, factory.make()?)?;
    counts.print_findings(&mut trial)?;
    let mut untried_views = factory.views();
    let mut last_caller = None;
    let mut uncalled = methods.to_vec();
    let mut progress = ProgressDisplay::new(None, "lines", true);
    for input in Lines::new(lines) {
        progress.advance(1, 0);
        let line = input.text.and_then(|text| Line::parse_with_users(&text));
        let (caller, request) = match line {
            Ok(Some(Line { caller, body: Body::Request(request), .. })) => (caller, request),
            Ok(None) => continue,
            Ok(Some(Line { body: Body::Command(Command::Room { room: Some(room) }), .. })) => {
                if let Err(why) = trial.select_room(room) {
                    counts.bad(input.number, &why)?;
                }
                continue;
            }
            Ok(Some(Line { body: Body::Command(Command::View { caller, name, arguments }), .. })) => {
                untried_views.retain(|view| *view != name);
                if let Some(failure) = trial.view(&name, caller, arguments)? {
                    say!("line {}: view {name}: failed: {failure}", input.number)?;
                    counts.failed += 1;
                }
                continue;
            }
            // Other commands apply only to clusters.
            Ok(Some(Line { body: Body::Command(_), .. })) => {
                counts.commands += 1;
                continue;
            }
            Err(LineError::Unreadable { reason }) => {
                return Err(Refusal::new(format!("{}: cannot read the rest of the file: {reason}", path.display())));
            }
            Err(error) => {
                match error
                    .method()
                    .filter(|method| !methods.is_empty() && !methods.iter().any(|known| known == method))
                {
                    Some(method) => {
                        counts.bad(input.number, &CallError::unknown_method(method, methods.to_vec()))?;
                    }
                    None => counts.bad(input.number, &error)?,
                }
                continue;
            }
        };
        let text = match &caller {
            Some(caller) => format!("as {} {request}", Value::from(caller.id())),
            None => request.to_string(),
        };
        uncalled.retain(|method| *method != request.method);
        last_caller = caller.clone().or(last_caller);
        match trial.call(input.number, text, caller, &request.method, request.arguments)? {
            Ok(Answered::Action) => counts.actions += 1,
            Ok(Answered::Nothing) => counts.nothing += 1,
            Ok(Answered::Rejected) => counts.rejections += 1,
            Ok(Answered::Failed(failure)) => {
                say!("line {}: {}: failed: {failure}", input.number, request.method)?;
                counts.failed += 1;
            }
            Err(error) => counts.bad(input.number, &invalid_call(&error))?,
        }
        counts.print_findings(&mut trial)?;
    }
    trial.finish()?;
    progress.finish();
    counts.print_findings(&mut trial)?;
    try_views(&trial, &untried_views, last_caller)?;
    for advice in factory.advice() {
        say!("advice: {advice}")?;
    }
    say!("{counts}")?;
    if !uncalled.is_empty() {
        tell!("not checked, because no line calls them: {}", uncalled.join(", "));
    }
    Ok(counts.bad + counts.failed + counts.differences + counts.broken + counts.failed_agendas == 0)
}

/// Runs each view once without arguments, as `caller` or else as a new user. A failure is only a warning, because the
/// view may require arguments.
fn try_views<F: Factory>(trial: &DoubleRun<'_, F>, views: &[String], caller: Option<Caller>) -> Result<(), Refusal> {
    let caller = caller.unwrap_or_else(|| Caller::new("u1").expect("the id is valid"));
    for name in views {
        if let Some(failure) = trial.bare_view_failure(name, &caller) {
            say!(
                "warning: view {name} fails without arguments: {failure}. To check it with arguments, add a line \
                 `:view USER {name} [JSON]...`"
            )?;
        }
    }
    Ok(())
}

/// The numbers of lines, results and problems that `check` reports at its end.
#[derive(Default)]
struct CheckCounts {
    actions: usize,
    nothing: usize,
    rejections: usize,
    failed: usize,
    bad: usize,
    /// The number of lines skipped because they are `dev` commands, such as `:kill`, and not calls.
    commands: usize,
    differences: usize,
    /// How often the invariant started to fail, or failed with a new message.
    broken: usize,
    failed_agendas: usize,
}

/// An input of `check`: lines of calls, or a regression test.
enum CheckInput {
    Lines(Box<dyn BufRead>),
    Test(Box<Regression>),
}

fn open(path: &Path) -> Result<CheckInput, Refusal> {
    if path.as_os_str() == "-" {
        return Ok(CheckInput::Lines(Box::new(std::io::stdin().lock())));
    }
    let of_file = |error| Refusal::of_file(path, &error);
    let file = std::fs::File::open(path).map_err(of_file)?;
    if file.metadata().map_err(of_file)?.is_dir() {
        return Err(Refusal::of_file(path, &std::io::ErrorKind::IsADirectory.into()));
    }
    let mut lines = BufReader::new(file);
    // Every line of a test starts with `{`, and no method name does. The extension identifies an emptied test.
    let begin = lines.fill_buf().map_err(of_file)?;
    let is_test = conflux::text::decode_lossy(begin).starts_with('{');
    if is_test || path.to_string_lossy().ends_with(".replay.jsonl") {
        return Ok(CheckInput::Test(Box::new(Regression::read(path).map_err(Refusal::new)?)));
    }
    Ok(CheckInput::Lines(Box::new(lines)))
}

impl CheckCounts {
    fn bad(&mut self, line: u64, error: &dyn std::fmt::Display) -> Result<(), Refusal> {
        self.bad += 1;
        say!("line {line}: {error}")
    }

    fn print_findings<F: Factory>(&mut self, trial: &mut DoubleRun<'_, F>) -> Result<(), Refusal> {
        for difference in trial.take_differences() {
            let count = if difference.is_broken() {
                &mut self.broken
            } else if difference.is_of_agenda() {
                &mut self.failed_agendas
            } else if difference.is_failed_select() {
                &mut self.failed
            } else {
                &mut self.differences
            };
            *count += 1;
            if *count <= DIFFERENCES_MAX {
                say!("{difference}")?;
            } else if *count == DIFFERENCES_MAX + 1 {
                tell!("further findings of this kind are counted, but not shown");
            }
        }
        Ok(())
    }
}

impl std::fmt::Display for CheckCounts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let CheckCounts { actions, nothing, rejections, failed, bad, commands, differences, broken, failed_agendas } =
            self;
        write!(
            f,
            "{actions} actions, {nothing} with nothing to do, {rejections} rejections, {failed} failed, {bad} bad lines"
        )?;
        match commands {
            0 => {}
            1 => f.write_str(", 1 command skipped")?,
            commands => write!(f, ", {commands} commands skipped")?,
        }
        f.write_str("; ")?;
        match differences {
            0 => f.write_str("no difference when repeated on a restored state")?,
            1 => f.write_str("1 difference")?,
            differences => write!(f, "{differences} differences")?,
        }
        if *failed_agendas > 0 {
            f.write_str("; the code for timers, effects, presence or the end of a room failed")?;
        }
        match broken {
            0 => Ok(()),
            1 => f.write_str("; the invariant was broken once"),
            broken => write!(f, "; the invariant was broken {broken} times"),
        }
    }
}

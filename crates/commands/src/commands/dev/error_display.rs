//! Shows the errors of a script with their source lines and callers, in the terminal and in the users' pages.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use conflux_core::Digest;
use conflux_http::users::{Overlay, OverlayEvent, ShownError};
use tracing::Level;

use crate::ui::exit::Refusal;
use crate::ui::failure_lines::shows_script_stacks;
use crate::ui::log::{Repeats, ScriptEvent, observe_scripts};
use crate::ui::output::tell;
use crate::ui::text::shortened;

/// An excerpt has this many lines before and after the line of the error, each of at most this many characters.
const CONTEXT_LINES: usize = 2;
const LINE_CHARS_MAX: usize = 200;

/// A line of output is cut to this many characters for the pages.
const OUTPUT_CHARS_MAX: usize = 20_000;

/// An edit that does not load may have added a file, so its error can show any file with one of these extensions.
const SOURCE_EXTENSIONS: [&str; 9] = ["js", "mjs", "cjs", "jsx", "ts", "mts", "cts", "tsx", "json"];

pub(crate) struct ErrorDisplay {
    pub(crate) overlay: Arc<Overlay>,
    /// The directory of the entry file, to which the script's locations are relative.
    directory: PathBuf,
    /// The canonical paths of the running script's files. A script can forge a stack, so a failure shows no other file.
    files: Mutex<Vec<PathBuf>>,
    /// The code to which the nodes are switching. The failures of the code that it replaces no longer concern the pages.
    incoming: Mutex<Option<Digest>>,
    repeats: Repeats,
}

impl ErrorDisplay {
    /// Starts to show the failures and the output of the script in `entry`.
    pub(crate) fn start(entry: &Path, files: &[PathBuf]) -> Arc<ErrorDisplay> {
        let display = Arc::new(ErrorDisplay {
            overlay: Arc::default(),
            directory: entry.parent().unwrap_or(Path::new("")).into(),
            files: Mutex::default(),
            incoming: Mutex::default(),
            repeats: Repeats::default(),
        });
        display.set_files(files);
        let observer = display.clone();
        observe_scripts(Box::new(move |event| observer.show(&event)));
        display
    }

    fn set_files(&self, files: &[PathBuf]) {
        let files = files.iter().filter_map(|file| file.canonicalize().ok()).collect();
        *self.files.lock().unwrap_or_else(PoisonError::into_inner) = files;
    }

    /// Removes the errors and findings from the pages, because the nodes now run the code in `files`.
    pub(crate) fn show_loaded(&self, files: &[PathBuf]) {
        self.set_files(files);
        self.overlay.show(&OverlayEvent::Loaded);
    }

    /// Keeps the failures of all code but `incoming` from the pages. `None` shows all failures again.
    pub(crate) fn set_incoming(&self, incoming: Option<Digest>) {
        *self.incoming.lock().unwrap_or_else(PoisonError::into_inner) = incoming;
    }

    /// Shows in the pages why an edit was not loaded.
    pub(crate) fn show_refusal(&self, refusal: &Refusal) {
        let message = refusal.to_string();
        let located = message.lines().flat_map(|line| line.split(": ")).find_map(|at| {
            let (file, line) = split_place(at)?;
            let is_source = SOURCE_EXTENSIONS.contains(&file.extension()?.to_str()?);
            is_source.then(|| Some((at.to_owned(), excerpt_of(file, line)?)))?
        });
        let (at, excerpt) = located.unwrap_or_default();
        self.overlay.show(&OverlayEvent::Refused(ShownError { message, at, excerpt, frames: Vec::new() }));
    }

    /// Shows in the pages how the running code does not fit the state, until the next edit.
    pub(crate) fn show_findings(&self, findings: &[String]) {
        if !findings.is_empty() {
            self.overlay.show(&OverlayEvent::Findings { messages: findings.to_vec() });
        }
    }

    fn show(&self, event: &ScriptEvent<'_>) {
        match *event {
            ScriptEvent::Output { level, at, text } => {
                let level = match level {
                    Level::ERROR => "error",
                    Level::WARN => "warn",
                    Level::INFO => "log",
                    _ => "debug",
                };
                let text = format!("{at}: {}", shortened(text, OUTPUT_CHARS_MAX));
                self.overlay.show(&OverlayEvent::Output { level, text });
            }
            ScriptEvent::Failure { at, message, frames, code } => self.show_failure(at, message, frames, code),
        }
    }

    fn show_failure(&self, at: &str, message: &str, frames: &str, code: &str) {
        let frames = Vec::from_iter(frames.lines().map(str::to_owned));
        // The caller of the failed call learns the innermost location anyway.
        if frames.len() > 1 && !shows_script_stacks() {
            let text = format!("{message}\n    at {}", frames.join("\n    at "));
            if let Some(text) = self.repeats.sum_up(text, Instant::now()) {
                tell!("{text}");
            }
        }
        let excerpt = self.excerpt_at(at).unwrap_or_default();
        let at = if at.is_empty() { String::new() } else { self.directory.join(at).display().to_string() };
        // The lock is held while the failure is sent, so that the failure cannot follow the `Loaded` of an edit.
        let incoming = self.incoming.lock().unwrap_or_else(PoisonError::into_inner);
        if incoming.is_none_or(|incoming| incoming.to_string() == code) {
            self.overlay.show(&OverlayEvent::Failed(ShownError { message: message.into(), at, excerpt, frames }));
        }
    }

    fn excerpt_at(&self, at: &str) -> Option<String> {
        let (file, line) = split_place(at)?;
        let file = self.directory.join(file).canonicalize().ok()?;
        let is_of_script = self.files.lock().unwrap_or_else(PoisonError::into_inner).contains(&file);
        if is_of_script { excerpt_of(&file, line) } else { None }
    }
}

/// Splits `file:line`.
fn split_place(at: &str) -> Option<(&Path, usize)> {
    let (file, line) = at.rsplit_once(':')?;
    Some((Path::new(file), line.parse().ok()?))
}

fn excerpt_of(file: &Path, line: usize) -> Option<String> {
    // Reading a pipe could block.
    let text = file.is_file().then(|| std::fs::read_to_string(file).ok())??;
    Some(excerpt(&text, line))
}

/// Returns the lines of `text` around the one with the number `line`, which is marked.
fn excerpt(text: &str, line: usize) -> String {
    let width = line.saturating_add(CONTEXT_LINES).to_string().len();
    let near = (1_usize..).zip(text.lines()).filter(|(number, _)| number.abs_diff(line) <= CONTEXT_LINES);
    let shown = near.map(|(number, source)| {
        let mark = if number == line { '>' } else { ' ' };
        format!("{mark} {number:width$} | {}", shortened(source, LINE_CHARS_MAX))
    });
    Vec::from_iter(shown).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_marks_its_line_among_its_neighbours() {
        let text = "a\nb\nc\nd\ne\nf\ng\nh\ni\nj";
        assert_eq!(excerpt(text, 1), "> 1 | a\n  2 | b\n  3 | c");
        assert_eq!(excerpt(text, 10), "   8 | h\n   9 | i\n> 10 | j");
        assert_eq!(excerpt(text, usize::MAX), "");
    }
}

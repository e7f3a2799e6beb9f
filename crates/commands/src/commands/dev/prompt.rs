//! The interactive prompt, with history and tab completion.

use std::cell::Cell;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use conflux::{JsonNode, RoomKind, RoomName, room_kind};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, ExternalPrinter, Helper};
use tokio::sync::{mpsc, oneshot};

use crate::input::meta_command;
use crate::input::reader::InputLine;
use crate::local_cluster::Cluster;
use crate::ui::output::tell;
use crate::ui::text::WHITE_SPACE;

const HISTORY_LINES: usize = 10_000;

/// Within this time a second Ctrl-C on an empty line ends the input.
const AGAIN: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct Vocabulary {
    methods: Vec<String>,
    call_noun: &'static str,
    views: Vec<String>,
    kinds: Vec<RoomKind>,
    /// The kind of the selected room. Only its methods and views are offered.
    kind: Option<RoomKind>,
    nodes: Vec<String>,
    /// A running node, if the container has rooms. Its rooms are listed only when the user asks for completions.
    rooms: Option<Weak<dyn JsonNode>>,
}

impl Vocabulary {
    pub(crate) fn of(cluster: &Cluster) -> Vocabulary {
        let rooms = cluster.living().next().filter(|_| cluster.has_rooms()).map(Arc::downgrade);
        let kinds = cluster.kinds();
        Vocabulary {
            methods: cluster.methods(),
            call_noun: cluster.call_noun(),
            views: cluster.views(),
            kinds,
            kind: None,
            nodes: cluster.names(),
            rooms,
        }
    }

    fn methods(&self) -> &[String] {
        self.kind.as_ref().map_or(&self.methods, |kind| &kind.methods)
    }

    fn views(&self) -> &[String] {
        self.kind.as_ref().map_or(&self.views, |kind| &kind.views)
    }

    /// Returns the names of the rooms, in quotes unless they are plain words.
    fn room_names(&self) -> Vec<String> {
        let listed =
            self.rooms.as_ref().and_then(Weak::upgrade).and_then(|node| node.list_rooms("", "", 10_000).ok()?);
        let written = |name: &str| match name.chars().all(|c| c.is_alphanumeric() || "-_.:/".contains(c)) {
            true => name.to_owned(),
            false => serde_json::Value::from(name).to_string(),
        };
        let kinds = self.kinds.iter().map(|kind| format!("{}/", kind.name));
        kinds.chain(listed.into_iter().flat_map(|page| page.rooms).map(|name| written(&name))).collect()
    }

    /// Returns the offset of the last word in `before`, and its completions.
    fn completions(&self, before: &str) -> (usize, Vec<String>) {
        let start = before.rfind(|c| WHITE_SPACE.contains(&c) || c == '|').map_or(0, |space| space + 1);
        let (earlier, word) = before.split_at(start);
        let earlier = earlier.trim_start_matches(WHITE_SPACE);
        let parts: Vec<&str> = earlier.split([' ', '\t', '|']).filter(|part| !part.is_empty()).collect();
        let candidates: Vec<String> = match parts.as_slice() {
            [] | ["@"] if word.starts_with('@') => self.nodes.iter().map(|node| format!("@{node}")).collect(),
            [] => self.beginnings(),
            [at] if at.starts_with('@') => self.beginnings(),
            [":room" | ":rooms"] => self.room_names(),
            [":kill"] | [":partition", ..] => self.nodes.clone(),
            [":restart", ..] => self.nodes.iter().cloned().chain(["--wiped".to_owned()]).collect(),
            [at, rest @ ..] if at.starts_with('@') => self.after_user(rest),
            parts => self.after_user(parts),
        };
        let fitting = candidates.into_iter().filter(|candidate| candidate.starts_with(word));
        (start, fitting.map(|candidate| if candidate.ends_with('/') { candidate } else { candidate + " " }).collect())
    }

    fn beginnings(&self) -> Vec<String> {
        let for_users = (!self.views().is_empty()).then_some("as");
        let words = for_users.into_iter().chain(meta_command::names());
        self.methods().iter().cloned().chain(words.map(str::to_owned)).collect()
    }

    /// Returns the method or view names to offer as completions after `as USER` or `:view USER`.
    fn after_user(&self, parts: &[&str]) -> Vec<String> {
        let [first, _, claims @ ..] = parts else { return Vec::new() };
        let claims = claims.concat();
        let is_at_name = claims.is_empty() || claims.starts_with('{') && claims.ends_with('}');
        match *first {
            "as" if is_at_name => self.methods().to_vec(),
            ":view" if is_at_name => self.views().to_vec(),
            _ => Vec::new(),
        }
    }

    /// Returns the three-line introduction for new users.
    pub(crate) fn banner(&self, container: &str) -> String {
        let nodes = match self.nodes.as_slice() {
            [node] => format!("node {node}"),
            nodes => format!("nodes {}", nodes.join(", ")),
        };
        let method = self.methods.first().map_or("CALL", String::as_str);
        let at = self.nodes.last().map_or("a", String::as_str);
        let kinds = Vec::from_iter(self.kinds.iter().map(|kind| format!("`:room {}/NAME`", kind.name)));
        let noun = self.call_noun;
        let first = match self.rooms {
            Some(_) if !kinds.is_empty() => format!("Select a room with {}, then perform a {noun}", kinds.join(" or ")),
            Some(_) => format!("Select a room with `:room NAME`, then perform a {noun}"),
            None => format!("Perform a {noun}"),
        };
        format!(
            "{container} runs on {nodes}: every node goes through the same states.\n{first}, here or at \
             another node:  {method} \"foo\"   @{at} {method} \"bar\"\n`:state` shows the state, `:help` lists the \
             commands, `:quit` or Ctrl-D exits."
        )
    }
}

/// Prints messages above the prompt without disturbing the line being typed.
#[derive(Clone)]
pub(crate) struct News {
    voice: Arc<Mutex<Option<Voice>>>,
    vocabulary: Arc<Mutex<Vocabulary>>,
}

type Voice = Box<dyn FnMut(String) -> rustyline::Result<()> + Send>;

impl News {
    /// Updates the names offered for completion.
    pub(crate) fn learn(&self, vocabulary: Vocabulary) {
        let known = &mut *self.vocabulary.lock().unwrap_or_else(PoisonError::into_inner);
        let kind =
            known.kind.as_ref().and_then(|old| vocabulary.kinds.iter().find(|kind| kind.name == old.name)).cloned();
        *known = Vocabulary { kind, ..vocabulary };
    }

    /// Restricts the completions to the kind of the selected room.
    pub(crate) fn select(&self, room: Option<&RoomName>) {
        let known = &mut *self.vocabulary.lock().unwrap_or_else(PoisonError::into_inner);
        known.kind = room_kind::find(&known.kinds, room).cloned();
    }

    /// Prints a message and updates the names offered for completion.
    fn print_message(&self, text: &str, vocabulary: Vocabulary) {
        self.learn(vocabulary);
        let mut voice = self.voice.lock().unwrap_or_else(PoisonError::into_inner);
        let is_printed = voice.as_mut().is_some_and(|print| print(format!("{text}\n")).is_ok());
        if !is_printed {
            tell!("{text}");
        }
    }
}

/// Prints a message above the prompt, or to standard error if there is no prompt.
pub(crate) fn announce(text: &str, cluster: &Cluster, news: Option<&News>) {
    match news {
        Some(news) => news.print_message(text, Vocabulary::of(cluster)),
        None => tell!("{text}"),
    }
}

/// Reads lines from the prompt on a separate thread, until the user ends the input.
pub(crate) fn read(vocabulary: Vocabulary, first_text: String) -> (mpsc::Receiver<InputLine>, News) {
    let (lines, receiver) = mpsc::channel(1);
    let news = News { voice: Arc::default(), vocabulary: Arc::new(Mutex::new(vocabulary)) };
    let shared_news = news.clone();
    std::thread::spawn(move || {
        if let Err(error) = ask(&news, first_text, &lines) {
            tell!("the prompt ended: {error}");
        }
    });
    (receiver, shared_news)
}

fn ask(news: &News, mut prompt: String, lines: &mpsc::Sender<InputLine>) -> rustyline::Result<()> {
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .history_ignore_space(true)
        .max_history_size(HISTORY_LINES)?
        .build();
    let mut editor: Editor<Assistant, DefaultHistory> = Editor::with_config(config)?;
    editor.set_helper(Some(Assistant { vocabulary: news.vocabulary.clone(), empty: Cell::new(true) }));
    if let Ok(mut printer) = editor.create_external_printer() {
        let print: Voice = Box::new(move |text| printer.print(text));
        *news.voice.lock().unwrap_or_else(PoisonError::into_inner) = Some(print);
    }
    // Errors in reading or writing the history are not fatal.
    let history = history_path();
    if let Some(path) = &history {
        let _ = editor.load_history(path);
    }
    let mut number = 0;
    let mut cleared: Option<Instant> = None;
    loop {
        let text = match editor.readline(&format!("{prompt}> ")) {
            Ok(text) => text,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(ReadlineError::Interrupted) => {
                let empty = editor.helper().is_some_and(|helper| helper.empty.get());
                if empty && cleared.is_some_and(|cleared| cleared.elapsed() < AGAIN) {
                    return Ok(());
                }
                if empty {
                    tell!("To exit, press Ctrl-C again or Ctrl-D, or type `:quit`");
                }
                cleared = Some(Instant::now());
                continue;
            }
            Err(error) => return Err(error),
        };
        cleared = None;
        // Pasted text may contain several lines.
        for text in text.lines() {
            number += 1;
            if !text.trim().is_empty() {
                editor.add_history_entry(text)?;
                if let Some(path) = &history {
                    let _ = editor.append_history(path);
                }
            }
            let (answered, answer) = oneshot::channel();
            let bytes = text.len() as u64;
            let line = InputLine { number, text: Ok(text.to_owned()), bytes, answered: Some(answered) };
            if lines.blocking_send(line).is_err() {
                return Ok(());
            }
            match answer.blocking_recv() {
                Ok(next) => prompt = next,
                // The session ended while the line ran.
                Err(_) => return Ok(()),
            }
        }
    }
}

/// Returns the path of `conflux/history` in the user's data directory, creating its parent.
fn history_path() -> Option<PathBuf> {
    let from = |variable| std::env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from);
    let data = if cfg!(windows) {
        from("APPDATA")
    } else if cfg!(target_os = "macos") {
        from("HOME").map(|home| home.join("Library/Application Support"))
    } else {
        from("XDG_DATA_HOME").or_else(|| from("HOME").map(|home| home.join(".local/share")))
    };
    let directory = data?.join("conflux");
    std::fs::create_dir_all(&directory).ok()?;
    Some(directory.join("history"))
}

struct Assistant {
    vocabulary: Arc<Mutex<Vocabulary>>,
    /// Whether the line is empty. rustyline does not return the text of an interrupted line.
    empty: Cell<bool>,
}

impl Completer for Assistant {
    type Candidate = String;

    fn complete(&self, line: &str, position: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.vocabulary.lock().unwrap_or_else(PoisonError::into_inner).completions(&line[..position]))
    }
}

impl Hinter for Assistant {
    type Hint = String;

    /// Called whenever the line changes. Offers no hint, and only records whether the line is empty.
    fn hint(&self, line: &str, _: usize, _: &Context<'_>) -> Option<String> {
        self.empty.set(line.is_empty());
        None
    }
}
impl Highlighter for Assistant {}
impl Validator for Assistant {}
impl Helper for Assistant {}

#[cfg(test)]
mod tests {
    use super::*;

    fn completions(before: &str) -> (usize, String) {
        let vocabulary = Vocabulary {
            methods: vec!["append".into(), "apply".into(), "clear".into()],
            call_noun: "method",
            views: vec!["mine".into()],
            nodes: vec!["a".into(), "b".into()],
            rooms: None,
            kinds: Vec::new(),
            kind: None,
        };
        let (start, candidates) = vocabulary.completions(before);
        (start, candidates.concat())
    }

    #[test]
    fn completions_match_the_cursor_position() {
        assert_eq!(completions("ap"), (0, "append apply ".into()));
        assert_eq!(completions("  ap"), (2, "append apply ".into()));
        assert_eq!(completions(":st"), (0, ":state :status ".into()));
        assert_eq!(completions("@"), (0, "@a @b ".into()));
        assert_eq!(completions("@b c"), (3, "clear ".into()));
        assert_eq!(completions(":kill "), (6, "a b ".into()));
        assert_eq!(completions(":restart b --"), (11, "--wiped ".into()));
        assert_eq!(completions(":partition a |"), (14, "a b ".into()));
        assert_eq!(completions("append \"ap"), (7, String::new()));
        assert_eq!(completions("@b as u1 c"), (9, "clear ".into()));
        assert_eq!(completions(":view u1 {\"a\": 1} "), (18, "mine ".into()));
        assert_eq!(completions("as u1 append "), (13, String::new()));
        assert!(completions("").1.starts_with("append apply clear as :state "));
    }

    #[test]
    fn the_banner_has_three_lines() {
        let vocabulary = Vocabulary {
            methods: vec!["append".into()],
            call_noun: "mutation",
            views: Vec::new(),
            nodes: vec!["a".into(), "b".into()],
            rooms: None,
            kinds: Vec::new(),
            kind: None,
        };
        let banner = vocabulary.banner("words.js");
        assert_eq!(banner.lines().count(), 3);
        assert!(banner.contains("Perform a mutation"), "{banner}");
        assert!(banner.contains("append \"foo\"   @b append \"bar\""), "{banner}");
    }
}

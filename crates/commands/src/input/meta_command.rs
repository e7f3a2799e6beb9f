//! Parses meta commands: input lines that begin with `:`.

use conflux_core::{CallError, Caller, Index, RoomName};
use serde_json::Value;

use crate::input::user::split_json;
use crate::ui::text::{WHITE_SPACE, shortened};

/// The default number of actions that `:log` shows.
pub(crate) const LOG_COUNT: usize = 10;

/// The maximum of `:delay`. A round trip then stays below the default election timeout.
const DELAY_MS_MAX: u64 = 100;

pub(crate) const VIEW_USAGE: &str = ":view USER NAME [JSON]...";

/// The usage and description of each command, in the order of `:help`.
pub(crate) const COMMANDS: [(&str, &str); 18] = [
    (":state [--local]", "the current state and its index, or the node's own copy, which may be outdated"),
    (":provisional", "the committed state plus the uncommitted actions in the node's log"),
    (VIEW_USAGE, "a view of the committed state, as that user sees it"),
    (":room [ROOM]", "select the room for later lines; without a name, select none"),
    (":rooms [PREFIX]", "the names of the rooms"),
    (":status", "the status of each node"),
    (":kill b", "close a node, or the `leader`; its disk is kept"),
    (":restart b [--wiped]", "open it again with its disk, or as a new node with an empty one"),
    (":partition a b | c", "split the nodes into isolated groups; unlisted nodes form one more group"),
    (":heal", "end the partition"),
    (":delay MS", "delay every message between nodes by 0 to 100 milliseconds"),
    (":log [N] [--local]", "the last N committed actions, 10 by default"),
    (":at INDEX", "the state as it was at an index"),
    (":diff I J", "the paths of the state that changed from index I to J"),
    (":outcome ID", "the outcome of an earlier perform, by its request id"),
    (":help", "this list"),
    (":quit", "exit, like Ctrl-D"),
    (":exit", "the same"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    State { is_local: bool },
    Provisional,
    View { caller: Caller, name: String, arguments: Vec<Value> },
    Room { room: Option<RoomName> },
    Rooms { prefix: String },
    Status,
    Kill { node: String },
    Restart { node: String, wiped: bool },
    Partition { groups: Vec<Vec<String>> },
    Heal,
    Delay { ms: u64 },
    Log { count: usize, is_local: bool },
    At { index: Index },
    Diff { from: Index, to: Index },
    Outcome { request_id: String },
    Help,
    Quit,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("there is no command {name:?}; {}", match near.as_slice() {
        [] => "`:help` lists them".to_owned(),
        near => format!("did you mean {}?", near.join(" or ")),
    })]
    Unknown { name: String, near: Vec<String> },
    #[error("{problem}; usage: {usage}")]
    Usage { problem: String, usage: &'static str },
}

impl Command {
    /// Returns whether the answer must include every call that has ended at any node.
    pub(crate) fn must_be_current(&self) -> bool {
        match self {
            Command::State { is_local } | Command::Log { is_local, .. } => !is_local,
            Command::View { .. } | Command::Rooms { .. } => true,
            _ => false,
        }
    }

    /// Parses a command line such as `:kill b`, given without its colon. `Line` parses `:view`, which takes JSON.
    pub(crate) fn parse(text: &str) -> Result<Command, CommandError> {
        // `|` separates groups, with or without spaces around it.
        let spaced = text.replace('|', " | ");
        let mut words = spaced.split(WHITE_SPACE).filter(|word| !word.is_empty());
        let name = if text.starts_with(WHITE_SPACE) { "" } else { words.next().unwrap_or_default() };
        let mut words = Words { usage: usage(name).ok_or_else(|| unknown(name))?, rest: words.collect() };
        let command = match name {
            "state" => Command::State { is_local: words.take_flag("--local") },
            "provisional" => Command::Provisional,
            "view" => return Err(words.error("a space must follow the command".into())),
            "room" => {
                let name = words.take_text(&text[name.len()..])?;
                let room = name.map(|name| RoomName::new(&name)).transpose();
                Command::Room { room: room.map_err(|error| words.error(error.to_string()))? }
            }
            "rooms" => Command::Rooms { prefix: words.take_text(&text[name.len()..])?.unwrap_or_default() },
            "status" => Command::Status,
            "kill" => Command::Kill { node: words.take("the node to kill")?.to_owned() },
            "restart" => {
                let wiped = words.take_flag("--wiped");
                Command::Restart { node: words.take("the node to restart")?.to_owned(), wiped }
            }
            "partition" => Command::Partition { groups: words.take_groups()? },
            "heal" => Command::Heal,
            "delay" => {
                let ms = words.take_number("the delay in milliseconds")?;
                Command::Delay { ms: check_delay(ms).map_err(|error| words.error(error.to_string()))? }
            }
            "log" => {
                let is_local = words.take_flag("--local");
                let count = if words.rest.is_empty() { LOG_COUNT } else { words.take_number("how many actions")? };
                Command::Log { count, is_local }
            }
            "at" => Command::At { index: Index(words.take_number("the index")?) },
            "diff" => {
                let from = Index(words.take_number("the first index")?);
                Command::Diff { from, to: Index(words.take_number("the second index")?) }
            }
            "outcome" => Command::Outcome { request_id: words.take("the request id")?.to_owned() },
            "help" => Command::Help,
            "quit" | "exit" => Command::Quit,
            name => return Err(unknown(name)),
        };
        words.end()?;
        Ok(command)
    }
}

/// The error for a delay of messages above [`DELAY_MS_MAX`].
#[derive(Debug, thiserror::Error)]
#[error("the delay must be 0 to {DELAY_MS_MAX} milliseconds, got {ms}")]
pub(crate) struct DelayTooLong {
    ms: u64,
}

pub(crate) fn check_delay(ms: u64) -> Result<u64, DelayTooLong> {
    if ms > DELAY_MS_MAX {
        return Err(DelayTooLong { ms });
    }
    Ok(ms)
}

/// The names of all commands, with the colon.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().map(|(usage, _)| usage.split(' ').next().unwrap_or(usage))
}

fn usage(name: &str) -> Option<&'static str> {
    COMMANDS.iter().map(|(usage, _)| *usage).find(|usage| usage[1..].split(' ').next() == Some(name))
}

fn unknown(name: &str) -> CommandError {
    let name = shortened(name, 40);
    // Reuse the core's suggestions for misspelled methods.
    let names = names().map(|name| name[1..].to_owned()).collect();
    let near = match CallError::unknown_method(&name, names) {
        CallError::UnknownMethod { near, .. } if !name.is_empty() => {
            near.iter().map(|near| format!(":{near}")).collect()
        }
        _ => Vec::new(),
    };
    CommandError::Unknown { name: format!(":{name}"), near }
}

struct Words<'a> {
    usage: &'static str,
    rest: Vec<&'a str>,
}

impl<'a> Words<'a> {
    fn error(&self, problem: String) -> CommandError {
        CommandError::Usage { problem, usage: self.usage }
    }

    fn take(&mut self, what: &str) -> Result<&'a str, CommandError> {
        if self.rest.is_empty() {
            return Err(self.error(format!("{what} is missing")));
        }
        Ok(self.rest.remove(0))
    }

    fn take_number<N: std::str::FromStr>(&mut self, what: &str) -> Result<N, CommandError> {
        let word = self.take(what)?;
        word.parse()
            .map_err(|_| self.error(format!("{what} must be a non-negative integer, got {:?}", shortened(word, 40))))
    }

    /// Takes all arguments, whose original text is `rest`, as one word or JSON string. Returns `None` if there are none.
    fn take_text(&mut self, rest: &str) -> Result<Option<String>, CommandError> {
        self.rest.clear();
        let rest = rest.trim_matches(WHITE_SPACE);
        let wrong = || self.error(format!("write {:?} as one word, or in plain double quotes", shortened(rest, 40)));
        if rest.starts_with('"') {
            return split_json::<String>(rest)
                .ok()
                .filter(|(_, after)| after.is_empty())
                .map(|(text, _)| Some(text))
                .ok_or_else(wrong);
        }
        // Wrong quotes and invisible characters would silently name another room.
        if !rest.chars().all(|c| c.is_alphanumeric() || c.is_ascii_punctuation() && !"'\"`".contains(c)) {
            return Err(wrong());
        }
        Ok((!rest.is_empty()).then(|| rest.to_owned()))
    }

    fn take_flag(&mut self, flag: &str) -> bool {
        let before = self.rest.len();
        self.rest.retain(|word| *word != flag);
        self.rest.len() < before
    }

    fn take_groups(&mut self) -> Result<Vec<Vec<String>>, CommandError> {
        let words = std::mem::take(&mut self.rest);
        let groups: Vec<Vec<String>> = words
            .split(|word| *word == "|")
            .map(|group| group.iter().map(|word| (*word).to_owned()).collect())
            .collect();
        if groups.iter().any(Vec::is_empty) {
            let problem = if words.is_empty() { "the groups are missing" } else { "a group is empty" };
            return Err(self.error(problem.into()));
        }
        Ok(groups)
    }

    fn end(&self) -> Result<(), CommandError> {
        match self.rest.first() {
            None => Ok(()),
            Some(word) => Err(self.error(format!("unexpected argument {:?}", shortened(word, 40)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn error(text: &str) -> String {
        Command::parse(text).expect_err("no command").to_string()
    }

    #[test]
    fn every_command_in_the_help_parses() {
        for (usage, _) in COMMANDS.into_iter().filter(|(usage, _)| *usage != VIEW_USAGE) {
            let text = usage
                .replace(['[', ']'], "")
                .replace("INDEX", "3")
                .replace("ID", "a/1")
                .replace("I J", "1 2")
                .replace("MS", "20")
                .replace('N', "5");
            assert!(Command::parse(&text[1..]).is_ok(), "{text}");
        }
    }

    #[test]
    fn groups_need_no_spaces() {
        let groups = |groups: &[&[&str]]| Command::Partition {
            groups: groups.iter().map(|group| group.iter().map(|&name| name.to_owned()).collect()).collect(),
        };
        assert_eq!(Command::parse("partition a b|c"), Ok(groups(&[&["a", "b"], &["c"]])));
        assert_eq!(Command::parse("partition  c "), Ok(groups(&[&["c"]])));
    }

    #[test]
    fn errors_show_the_correct_syntax() {
        assert_eq!(error("stat"), "there is no command \":stat\"; did you mean :state or :status?");
        assert_eq!(error("xyzzy"), "there is no command \":xyzzy\"; `:help` lists them");
        assert_eq!(error(""), "there is no command \":\"; `:help` lists them");
        assert_eq!(error("kill"), "the node to kill is missing; usage: :kill b");
        assert_eq!(error("outcome"), "the request id is missing; usage: :outcome ID");
        assert_eq!(error("room a b"), "write \"a b\" as one word, or in plain double quotes; usage: :room [ROOM]");
        assert_eq!(error("kill a b"), "unexpected argument \"b\"; usage: :kill b");
        assert_eq!(error("at -1"), "the index must be a non-negative integer, got \"-1\"; usage: :at INDEX");
        assert_eq!(error("partition a | | b"), "a group is empty; usage: :partition a b | c");
        assert_eq!(error("partition"), "the groups are missing; usage: :partition a b | c");
    }

    proptest! {
        #[test]
        fn arbitrary_text_causes_no_panic(text in any::<String>()) {
            let _ = Command::parse(&text);
        }

        #[test]
        fn nearly_valid_text_causes_no_panic(name in "state|room|rooms|kill|restart|partition|log|at|diff", rest in "[ a-c|0-9-]{0,20}") {
            let _ = Command::parse(&format!("{name} {rest}"));
        }
    }
}

//! The containers that a run can have: the ledger, the bank, and the project's applications as their users get them.

use std::path::Path;

use serde_json::Value;

use super::record::UPGRADER;
use crate::examples::read;
use crate::steps::{Failure, typed};

/// Copies the chat's messages into a table, so that a purge must erase them there, too.
const CHAT_TABLES: &str = "
const messageTable = { from: 'messages.$id', columns: { text: 'text' }, search: ['text'] }
rooms.workspace = { ...rooms.workspace, tables: { ...rooms.workspace.tables, messages: messageTable } }
";

const LEDGER: &str = include_str!("ledger.js");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Application {
    /// Made for this test: its state is its log, so every answer can be checked.
    Ledger,
    Bank,
    Cards,
    Chat,
    Jobs,
    Users,
    Rooms,
    Effects,
}

impl Application {
    pub(super) const ALL: [Application; 8] = [
        Application::Ledger,
        Application::Effects,
        Application::Jobs,
        Application::Users,
        Application::Rooms,
        Application::Cards,
        Application::Bank,
        Application::Chat,
    ];

    pub(super) fn parse(word: &str) -> Result<Application, String> {
        let found = Application::ALL.into_iter().find(|application| application.word() == word.trim());
        found.ok_or_else(|| format!("--apps accepts {}; got {word:?}", Application::ALL.map(Self::word).join(", ")))
    }

    /// Returns its name, which is also that of its module in `players/`.
    pub(super) fn word(self) -> &'static str {
        match self {
            Application::Ledger => "ledger",
            Application::Bank => "bank",
            Application::Cards => "cards",
            Application::Chat => "chat",
            Application::Jobs => "jobs",
            Application::Users => "users",
            Application::Rooms => "rooms",
            Application::Effects => "effects",
        }
    }

    /// Returns the name of the script in the run's directory.
    pub(super) fn file(self) -> &'static str {
        if self == Application::Ledger { "ledger.js" } else { "app.js" }
    }

    /// Returns whether it has a view, without which a container admits no users.
    pub(super) fn has_users(self) -> bool {
        !matches!(self, Application::Jobs | Application::Effects)
    }

    pub(super) fn has_rooms(self) -> bool {
        matches!(self, Application::Rooms | Application::Cards | Application::Bank | Application::Chat)
    }

    /// Returns a valid name of a room.
    pub(super) fn some_room(self) -> &'static str {
        if self == Application::Chat { "account/nobody" } else { "lobby" }
    }

    /// Returns the kind of its webhook, if it has one.
    pub(super) fn effect(self) -> Option<&'static str> {
        match self {
            Application::Cards => Some("result"),
            Application::Jobs | Application::Effects => Some("mail"),
            Application::Ledger | Application::Users | Application::Rooms | Application::Bank | Application::Chat => {
                None
            }
        }
    }

    /// Returns the script.
    pub(super) fn source(self, root: &Path) -> Result<String, Failure> {
        match self {
            Application::Ledger => Ok(LEDGER.to_owned()),
            Application::Cards => bundled(root, "examples/cards/app.ts"),
            // The quiet user posts more often than a person may.
            Application::Chat => bundled(root, "examples/workspace/app.ts")
                .map(|script| script.replace("POSTS_A_MINUTE = 30;", "POSTS_A_MINUTE = 1e6;") + CHAT_TABLES),
            Application::Bank => Ok(include_str!("bank.js").into()),
            Application::Jobs => Ok(include_str!("jobs.js").into()),
            Application::Users | Application::Rooms | Application::Effects => {
                let page = format!("docs/guide/{}.md", self.word());
                let text = read(&root.join(&page))?;
                container_in(&text).map(str::to_owned).ok_or_else(|| format!("{page} has no container in a js block"))
            }
        }
    }

    /// Returns the script for upgrade number `upgrades`, given the original.
    pub(super) fn upgraded(self, source: &str, upgrades: u64) -> String {
        let version = format!("export const version = {upgrades} + 1");
        // The chat's workspaces start at version 5.
        if self == Application::Chat {
            return format!(
                "{source}
const withEdition = (state) => ({{ ...state, edition: {upgrades} }})
rooms.workspace = {{
  ...rooms.workspace, version: {upgrades} + 5, migrate: withEdition, initialState: withEdition(rooms.workspace.initialState),
}}
"
            );
        }
        // Each kind has its own `migrate`, and the bundle has their variable `version`, which is 2.
        if source.contains("sortRoom") {
            return format!("{source}\nconst upgraded = {upgrades} + 2\nexport {{ upgraded as version }}\n");
        }
        if self != Application::Ledger {
            return format!("{source}\n{version}\nexport const migrate = (state) => ({{ ...state }})\n");
        }
        // An upgrade takes an index, so `migrate` adds an entry. The state gains the key `edition`, which the original
        // reducer would drop.
        let first = source.replace("export function reduce(", "function firstReduce(");
        format!(
            "{first}
{version}
export const reduce = (state, action) => ({{ ...firstReduce(state, action), edition: {upgrades} }})
export const migrate = (state) => reduce(state, append(state, {UPGRADER}, {upgrades}, 0))
"
        )
    }
}

/// Returns the first block of JavaScript in a page that is a whole container.
fn container_in(page: &str) -> Option<&str> {
    let mut blocks = page.split("\n```js\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.find(|block| block.contains("export const initialState"))
}

/// Bundles TypeScript with the bundler that the npm package's `conflux` uses.
fn bundled(root: &Path, file: &str) -> Result<String, Failure> {
    let package = root.join("packages/conflux");
    if !package.join("cjs/additions").exists() {
        crate::packing::build_javascript(root)?;
    }
    // The examples are not installed, and the package's tests have the same dependencies.
    let mut bundler = typed(root, &format!("node packages/conflux/bin/bundle.js {file}"));
    let output = bundler.env("NODE_PATH", package.join("node_modules")).output();
    let output = output.map_err(|error| format!("cannot run node: {error}"))?;
    let bundle: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let text = bundle["text"].as_str().map(str::to_owned);
    text.ok_or_else(|| format!("cannot bundle {file}: {}", String::from_utf8_lossy(&output.stderr)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_taken_from_its_page_unchanged() {
        let container = "export const initialState = 0\nexport const methods = {}\n";
        let page = format!("# A\n\n```js\nconnect()\n```\n\n```js\n{container}```\n\nText.\n");
        assert_eq!(container_in(&page), Some(container));
        assert_eq!(container_in("# A\n\n```js\nconnect()\n```\n"), None);
    }
}

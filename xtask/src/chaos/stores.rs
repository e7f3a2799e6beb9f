//! Browser stores as clients: a Node process runs `stores.mjs`, and its output is added to the record.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use super::process::Process;
use super::record::{Answer, Call, Claim, Entry, Record, STORES, State, Tag};
use super::world::World;

/// How long the stores may take to finish their calls in a healed cluster.
const END_PATIENCE: Duration = Duration::from_secs(60);

const FILES: [(&str, &str); 10] = [
    ("package.json", r#"{"type":"module"}"#),
    ("stores.mjs", include_str!("stores.mjs")),
    ("client.js", include_str!("../../../crates/http/client.js")),
    ("connection.js", include_str!("../../../crates/http/connection.js")),
    ("draft.js", include_str!("../../../crates/http/draft.js")),
    ("page-id.js", include_str!("../../../crates/http/page-id.js")),
    ("store.js", include_str!("../../../crates/http/store.js")),
    ("store-http.js", include_str!("../../../crates/http/store-http.js")),
    ("store-socket.js", include_str!("../../../crates/http/store-socket.js")),
    ("values.js", include_str!("../../../crates/http/values.js")),
];

pub(super) struct Stores {
    process: Process,
    output: PathBuf,
}

impl Stores {
    /// Starts the stores in the directory that has `ledger.js`.
    pub(super) fn start(directory: &Path, world: &World) -> Result<Stores, String> {
        for (name, text) in FILES {
            fs::write(directory.join(name), text).map_err(|error| format!("cannot write {name}: {error}"))?;
        }
        let addresses: Vec<&str> = world.slots.iter().map(|slot| slot.client.address()).collect();
        let mut command = Command::new("node");
        command.current_dir(directory).arg("stores.mjs");
        command.args([STORES.map(|caller| caller.to_string()).join(","), addresses.join(",")]);
        let output = directory.join("stores.log");
        Ok(Stores { process: Process::start(command, &output)?, output })
    }

    /// Ends the stores, and returns their output.
    pub(super) fn stop(mut self) -> Result<String, String> {
        self.process.end();
        match self.process.wait(END_PATIENCE) {
            Some(status) if status.success() => {}
            status => return Err(format!("the stores exited with {status:?}: see {}", self.output.display())),
        }
        fs::read_to_string(&self.output).map_err(|error| format!("cannot read {}: {error}", self.output.display()))
    }
}

/// Adds the output of the stores to a record.
pub(super) fn record(output: &str, record: &mut Record) {
    for line in output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        if let Some(broken) = line["broken"].as_str() {
            record.stores.broken.push(broken.to_owned());
        } else if let (Some(caller), Some(number)) = (line["caller"].as_u64(), line["number"].as_u64()) {
            let answers = vec![Answer { node: "a store".to_owned(), claim: claim(&line) }];
            record.calls.push(Call { answers, ..Call::append(Tag { caller: caller as usize, number }) });
        } else {
            match State::parse(&line) {
                Ok(state) => record.stores.shown.push((state.index, state.sum())),
                Err(why) => record.stores.broken.push(why),
            }
            record.stores.last_editions.extend(line["edition"].as_u64());
        }
    }
}

fn claim(line: &Value) -> Claim {
    if let Some(entry) = Entry::of_action(&line["action"]) {
        return Claim::Done { index: entry.seen + 1, entry: Some(entry) };
    }
    match line["code"].as_str() {
        Some("unknown" | "not_visible") => Claim::Unknown,
        Some("never_proposed" | "unreachable" | "busy" | "closed" | "not_ready" | "forgotten") => Claim::NeverProposed,
        _ => Claim::Odd(line.to_string()),
    }
}

//! Browser stores as clients: a Node process runs `stores.mjs`, and its output is added to the record.

use std::path::Path;

use serde_json::Value;

use super::javascript::Script;
use super::record::{Answer, Call, Claim, Entry, Record, STORES, State, Tag};
use super::world::World;

/// Starts the stores. The seed selects the one that uses a socket; the other uses HTTP.
pub(super) fn start(directory: &Path, world: &World) -> Result<Script, String> {
    let callers = STORES.map(|caller| caller.to_string()).join(",");
    let addresses: Vec<&str> = world.slots.iter().map(|slot| slot.client.address()).collect();
    let on_socket = STORES[(world.seed % 2) as usize].to_string();
    Script::start(directory, "stores", &[callers, addresses.join(","), on_socket])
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
            record.stores.socket_updates += line["socketUpdates"].as_u64().unwrap_or(0);
        }
    }
}

fn claim(line: &Value) -> Claim {
    if let Some(entry) = Entry::of_action(&line["action"]) {
        return Claim::Done { index: entry.seen + 1, entry: Some(entry) };
    }
    match line["code"].as_str() {
        Some("unknown" | "not_visible" | "forgotten") => Claim::Unknown,
        Some("never_proposed" | "unreachable" | "busy" | "closed" | "not_ready") => Claim::NeverProposed,
        _ => Claim::Odd(line.to_string()),
    }
}

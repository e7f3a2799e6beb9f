//! Users as clients: a Node process runs `users.mjs`, and its output is added to the record.

use std::path::Path;

use serde_json::{Value, json};

use super::javascript::Script;
use super::record::{PAGES, PageCall, PageOutcome, Record, State, Tag};

/// The file with the secret that signs the users' tokens.
pub(super) const KEY_FILE: &str = "issuer.key";
pub(super) const KEY: &str = "the-secret-of-all-tokens-of-this-chaos-run\n";

/// The nodes have the key, so they never contact this address.
const ISSUER: &str = "https://chaos.invalid";
const AUDIENCE: &str = "ledger";

/// Returns the flags that make a node accept tokens.
pub(super) fn issuer_flags() -> [String; 3] {
    [format!("--issuer=chaos={ISSUER}"), format!("--audience={AUDIENCE}"), format!("--issuer-key={KEY_FILE}")]
}

/// Returns what a player needs to sign tokens.
pub(super) fn issuer() -> Value {
    json!({"iss": ISSUER, "aud": AUDIENCE, "key": KEY.trim()})
}

/// Returns the flags that make a node serve the ledger's users.
pub(super) fn flags(port: u16) -> impl Iterator<Item = String> {
    // Each call of the internal method counts as 100 messages, and all pages have one address.
    let rates = ["--user-rate=10000", "--address-rate=10000"].map(str::to_owned);
    [format!("--users=127.0.0.1:{port}")].into_iter().chain(issuer_flags()).chain(rates)
}

/// Starts the pages. `ports` are the users' ports of all nodes.
pub(super) fn start(directory: &Path, ports: &[u16]) -> Result<Script, String> {
    let pages = PAGES.map(|page| page.to_string()).join(",");
    let ports = ports.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
    Script::start(directory, "users", &[ISSUER.to_owned(), AUDIENCE.to_owned(), KEY_FILE.to_owned(), pages, ports])
}

/// Adds the output of the pages to a record.
pub(super) fn record(output: &str, record: &mut Record) {
    let users = &mut record.users;
    for line in output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        let page = line["page"].as_u64().unwrap_or_default() as usize;
        if let Some(broken) = line["broken"].as_str() {
            users.broken.push(format!("page {page}: {broken}"));
        } else if let Some(event) = line["event"].as_str() {
            users.events.push(event.to_owned());
        } else if let (Some(tail), Some(mine)) = (line["shown"][0].as_u64(), line["shown"][1].as_u64()) {
            users.shown.entry(page).or_default().push([tail, mine]);
        } else if let (Some(caller), Some(number)) = (line["caller"].as_u64(), line["number"].as_u64()) {
            let tag = Tag { caller: caller as usize, number };
            let is_internal = line["method"] == "grant";
            let shown = line["index"].as_u64().unwrap_or(0);
            match outcome(&line) {
                Some(outcome) => users.calls.push(PageCall { tag, is_internal, outcome, shown }),
                None => users.broken.push(format!("an undocumented outcome: {line}")),
            }
        } else {
            match State::parse(&line) {
                Ok(state) => users.tails.push((state.index, state.sum())),
                Err(why) => users.broken.push(why),
            }
        }
    }
}

fn outcome(line: &Value) -> Option<PageOutcome> {
    match line["outcome"].as_str()? {
        "done" => Some(PageOutcome::Done),
        "rejected" => Some(PageOutcome::Rejected),
        "failed" => Some(PageOutcome::Failed),
        "never_proposed" | "unauthorized" => Some(PageOutcome::NeverProposed),
        "unknown" => Some(PageOutcome::Unknown),
        _ => None,
    }
}

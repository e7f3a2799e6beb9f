//! Tests that this version opens the data of 47574abc, the first release with tables, calls across rooms and a continuous
//! backup. `released/README.md` describes that data.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Map, Value, json};
use tokio_tungstenite::tungstenite::{self, Message};

use crate::common::{Node, PATIENCE, Ran, TestDir, conflux, free, within};
use crate::dev_server::request;
use crate::released::{recover, unpacked};
use crate::released_rooms::{ask_alone, assert_includes};
use crate::rooms::{Receiver, SECRET};
use crate::sleep::{document, files_with};

/// The options with which the release ran.
const FLAGS: [&str; 5] = ["--history", "500MB", "--audit", "--rooms-awake", "8"];

/// The amount of each hold that is due about 10 s after a start. The other holds are due after a day.
const DUE_AMOUNT: i64 = 9;

/// The state of each room, by its name.
type Rooms = Map<String, Value>;

fn file(ending: &str) -> String {
    format!("{}/tests/released/47574abc/bank{ending}", env!("CARGO_MANIFEST_DIR"))
}

/// Returns the states and answers that the release gave.
fn expected() -> Value {
    let text = fs::read_to_string(file(".expected.json")).expect("it exists");
    serde_json::from_str(&text).expect("it is JSON")
}

#[track_caller]
fn object(value: &Value) -> &Map<String, Value> {
    value.as_object().expect("it is an object")
}

#[track_caller]
fn list(value: &Value) -> &[Value] {
    value.as_array().expect("it is a list")
}

#[track_caller]
fn text(value: &Value) -> &str {
    value.as_str().expect("it is text")
}

#[track_caller]
fn add(number: &mut Value, amount: i64) {
    *number = json!(number.as_i64().expect("it is a number") + amount);
}

fn accounts(rooms: &Rooms) -> impl Iterator<Item = (&String, &Value)> {
    rooms.iter().filter(|(name, _)| name.starts_with("account/"))
}

/// Unpacks an archive into a new directory.
fn unpack(name: &str, ending: &str) -> TestDir {
    let cluster = unpacked(&format!("released-tables-{name}"), &file(ending));
    // These archives have no folder `cluster`.
    TestDir(cluster.0.parent().expect("it is in the test's directory").to_owned())
}

/// Returns the generation that `recover` or `restore` has printed.
fn generation(prepared: &Ran) -> &str {
    let (_, rest) = prepared.stdout.split_once("--release-effects ").expect("it names the flag");
    rest.split(|c: char| !c.is_ascii_digit()).next().expect("a split has a part")
}

/// Returns the JSON with which the node answers an HTTP request, or else the whole response.
pub(crate) fn ask_http(node: &Node, target: &str, body: &str) -> Result<Value, String> {
    let (status, response) = request(&node.at, target, "", body);
    match response.split_once("\r\n\r\n") {
        Some((_, body)) if status == 200 => Ok(serde_json::from_str(body).expect("the body is JSON")),
        _ => Err(response),
    }
}

fn state_of(node: &Node, room: &str) -> Value {
    let escaped: Vec<String> = room.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let target = format!("GET /state?linearizable=false&room={}", escaped.concat());
    within(|| ask_http(node, &target, ""))["state"].take()
}

/// Reads all rooms. An unoptimized `conflux state` takes twice the processor time for that.
fn rooms_of(node: &Node) -> Rooms {
    let listed = within(|| ask_http(node, "GET /rooms?linearizable=false", ""));
    let names = list(&listed["rooms"]).iter().map(text);
    names.map(|name| (name.to_owned(), state_of(node, name))).collect()
}

/// Returns an error that names the first room that differs.
fn compare(got: &Rooms, wanted: &Rooms) -> Result<(), String> {
    match wanted.keys().chain(got.keys()).find(|name| got.get(*name) != wanted.get(*name)) {
        Some(name) => Err(format!("{name} is {}, not {}", json!(got.get(name)), json!(wanted.get(name)))),
        None => Ok(()),
    }
}

/// Waits until the node has a leader and has applied its log.
fn await_ready(node: &Node) {
    within(|| match request(&node.at, "GET /readyz", "", "") {
        (200, _) => Ok(()),
        (_, response) => Err(response),
    });
}

fn transfer_five(node: &Node) {
    let call = ["perform", "transfer", "\"account/118\"", "5", "--room", "account/119", "--timeout", "60s"];
    node.ask(&call).ended_with(0);
}

/// Asserts that a statement returns exactly these rows, in any order.
#[track_caller]
fn assert_rows(node: &Node, sql: &str, wanted: &[Value]) {
    let sorted = |rows: &[Value]| {
        let mut rows: Vec<String> = rows.iter().map(Value::to_string).collect();
        rows.sort();
        rows
    };
    // The node refuses statements while it builds a table.
    let answer = within(|| ask_http(node, "POST /sql", &json!({"sql": sql}).to_string()));
    assert_eq!(sorted(list(&answer["rows"])), sorted(wanted), "{sql}");
}

/// Asserts that every row of every table follows from the states. `columns` are those that upgrades have added to `accounts`.
fn assert_tables(node: &Node, rooms: &Rooms, columns: &[&str]) {
    let columns = [&["balance", "closed", "holds"], columns].concat();
    let mut account_rows = Vec::new();
    let mut note_rows = Vec::new();
    let mut transfer_rows = Vec::new();
    for (room, state) in accounts(rooms) {
        let mut row = vec![json!(room)];
        row.extend(columns.iter().map(|column| state[column].clone()));
        account_rows.push(Value::Array(row));
        for (position, note) in list(&state["notes"]).iter().enumerate() {
            note_rows.push(json!([room, position, note["text"], note["dice"].as_f64()]));
        }
        for (id, transfer) in object(&state["transfers"]) {
            transfer_rows.push(json!([room, id, transfer["other"], transfer["amount"]]));
        }
    }
    assert_rows(node, &format!("select room, {} from accounts", columns.join(", ")), &account_rows);
    assert_rows(node, "select room, position, text, dice from notes", &note_rows);
    assert_rows(node, "select room, id, other, amount from transfers", &transfer_rows);
}

/// A copy of the continuous backup, in a test's directory.
struct Bucket {
    place: TestDir,
}

impl Bucket {
    fn new(name: &str) -> Bucket {
        Bucket { place: unpack(name, "-keep.tar.gz") }
    }

    /// Runs a command that takes the location after its first words.
    fn run(&self, command: &[&str], options: &[&str]) -> Ran {
        let location = self.place.path("keep");
        let keys = file("-keep-keys.txt");
        conflux(&[command, &[&location, "--keep-key-file", &keys], options].concat(), "")
    }

    /// Reads a room at a time, or else at the latest moment.
    fn read(&self, room: &str, time: Option<&str>) -> Ran {
        let mut options = vec!["--room", room];
        if let Some(time) = time {
            options.extend(["--time", time]);
        }
        self.run(&["state", "--from"], &options)
    }

    /// Restores a time, or else the latest moment, into the directory `a`.
    fn restore(&self, time: Option<&str>) -> Ran {
        let data = self.place.path("a");
        let mut options = vec!["--id", "a", "--data", &data];
        if let Some(time) = time {
            options.extend(["--time", time]);
        }
        self.run(&["restore"], &options).ended_with(0)
    }
}

/// A copied directory has no vote, so its node commits nothing and answers only from its own files.
mod moved {
    use super::*;

    /// Only the leader had a call's duration and console, in memory. The extent of the history differs between nodes.
    const LOCAL_FIELDS: [&str; 3] = ["history", "duration_us", "console"];

    fn assert_history_answers(node: &Node, expected: &Value) {
        for answer in list(&expected["answers"]) {
            let arguments: Vec<&str> = list(&answer["args"]).iter().map(text).collect();
            let context = arguments.join(" ");
            let got = ask_alone(node, &arguments).ended_with(0).answers();
            let wanted = list(&answer["lines"]);
            assert_eq!(got.len(), wanted.len(), "{context}");
            for (got, wanted) in got.iter().zip(wanted) {
                assert_includes(got, wanted, &LOCAL_FIELDS, &context);
            }
        }
    }

    /// A node without a leader answers no SQL, so only the tests in `resumed` compare the rows.
    fn assert_tables_open(node: &Node) {
        within(|| {
            let answer = ask_http(node, "GET /tables", "")?;
            let tables = list(&answer["tables"]);
            let is_built = tables.len() == 3 && tables.iter().all(|table| table["building"] == false);
            if is_built { Ok(()) } else { Err(answer.to_string()) }
        });
        let status = within(|| ask_http(node, "GET /status", ""));
        assert!(
            list(&status["troubles"]).iter().all(|trouble| trouble["kind"] != "disk" && trouble["kind"] != "tables"),
            "{status}"
        );
    }

    fn assert_answers(id: &str) {
        let expected = expected();
        let place = unpack(&format!("moved-{id}"), "-cluster.tar.gz");
        let data = place.path(id);
        let [a, b, c] = free();
        let peers = format!("a={a},b={b},c={c}");
        let options = ["--id", id, "--data", &data, "--moved", "--peers", &peers];
        let node = Node::run(&file("-2.js"), &[&options[..], &FLAGS].concat());

        let status = within(|| {
            let status = ask_http(&node, "GET /status", "")?;
            if status["index"] == expected["index"] { Ok(status) } else { Err(status.to_string()) }
        });
        assert_eq!(status["rooms_asleep"], expected["roomsAsleep"]);
        assert!(status["format_level"].as_u64() >= expected["formatLevel"].as_u64(), "{status}");
        assert_eq!(compare(&rooms_of(&node), object(&expected["state"])), Ok(()));
        assert_history_answers(&node, &expected);
        assert_tables_open(&node);

        // The purge has erased the past, and with it a text.
        node.ask(&["state", "--index", "2", "--room", "account/007"]).ended_with(1).says(&["is not retained"]);
        drop(node);
        assert_eq!(files_with(&place.0.join(id), text(&expected["erased"])), [""; 0]);
    }

    #[test]
    fn directory_a_answers_without_the_purged_past() {
        assert_answers("a");
    }

    #[test]
    fn directory_b_answers_without_the_purged_past() {
        assert_answers("b");
    }

    #[test]
    fn directory_c_answers_without_the_purged_past() {
        assert_answers("c");
    }
}

/// A recovered or restored cluster continues the work that was open at the last index.
mod resumed {
    use super::*;

    struct Bank {
        node: Node,
        /// The address of the users' port.
        users: String,
        receiver: Receiver,
        expected: Value,
    }

    impl Bank {
        /// Starts the node that `recover` or `restore` has prepared in the directory `a`.
        fn start(place: &TestDir, prepared: &Ran) -> Bank {
            let receiver = Receiver::of("pay");
            let [users] = free();
            let data = place.path("a");
            let secret = place.write("webhook.secret", SECRET);
            let mut options = vec!["--data", &data, "--users", &users, "--guests"];
            options.extend(["--effect", &receiver.effect, "--effect-secret-file", &secret]);
            options.extend(["--release-effects", generation(prepared)]);
            options.extend(FLAGS);
            let node = Node::start(&file("-2.js"), &options);
            await_ready(&node);
            Bank { node, users, receiver, expected: expected() }
        }

        /// Repeats the transfer that a caller has made with the request id that both callers used.
        fn repeat_transfer(&self, caller: &str) -> Ran {
            let amount = self.expected["once"][caller]["action"]["parts"][1]["action"]["amount"].to_string();
            let call = ["perform", "transfer", "\"account/017\"", &amount, "--room", "account/beta"];
            self.node.ask(&[&call[..], &["--as", caller, "--request-id", "order-17", "--timeout", "60s"]].concat())
        }

        fn assert_request_ids_are_remembered(&self) {
            for (caller, outcome) in object(&self.expected["once"]) {
                let repeated = self.repeat_transfer(caller).ended_with(0);
                assert_includes(&repeated.answers()[0], outcome, &[], caller);
            }
        }

        fn assert_effects_keep_their_keys(&self) {
            let wanted = object(&self.expected["openEffectKeys"]);
            let mut keys = Map::new();
            while keys.len() < wanted.len() {
                let (head, body) = self.receiver.answer();
                let key = head.lines().find_map(|line| line.strip_prefix("webhook-id: ")).expect("it has a key");
                keys.insert(text(&body["id"]).to_owned(), key.into());
            }
            assert_eq!(&keys, wanted);
        }

        /// Waits until each effect has ended and each due timer has fired once, while all else stays. Returns the rooms.
        fn await_open_work(&self) -> Rooms {
            // Reading all rooms is expensive, so the wait for the timers reads only one.
            let count = self.expected["state"]["book/total"]["count"].as_u64().expect("it is a number") + 3;
            within(|| {
                let total = state_of(&self.node, "book/total");
                if total["count"].as_u64() >= Some(count) { Ok(()) } else { Err(total) }
            });
            within(|| {
                let got = rooms_of(&self.node);
                let mut wanted = object(&self.expected["state"]).clone();
                end_effects(&mut wanted);
                ring_due_reminders(&mut wanted);
                release_due_holds(&mut wanted, &got);
                compare(&got, &wanted).map(|()| got)
            })
        }

        /// Opens a view or select as a guest, and returns its first value.
        fn query(&self, select: &Value) -> Value {
            let stream = TcpStream::connect(&self.users).expect("the node serves users");
            stream.set_read_timeout(Some(PATIENCE)).expect("it is not zero");
            let url = format!("ws://{}/socket", self.users);
            let (mut socket, _) = tungstenite::client(url, stream).expect("the node accepts the socket");
            let hello = json!({"type": "hello", "page": select["view"], "guest": "g".repeat(32)});
            socket.send(Message::text(hello.to_string())).expect("the socket is open");
            loop {
                let message = socket.read().expect("the socket is open");
                let message: Value = serde_json::from_str(message.to_text().expect("it is text")).expect("it is JSON");
                if let Some(view) = message["views"].get(0) {
                    return view.get("value").unwrap_or(view).clone();
                }
                let reply = match text(&message["type"]) {
                    "welcome" => json!({
                        "type": "view", "id": 1, "room": select["room"], "name": select["view"], "args": select["args"],
                        "presence": false,
                    }),
                    "ping" => json!({"type": "pong"}),
                    _ => continue,
                };
                socket.send(Message::text(reply.to_string())).expect("the socket is open");
            }
        }

        fn assert_selects_answer(&self, rooms: &Rooms) {
            for select in list(&self.expected["selects"]) {
                // The timers have changed which accounts are the richest.
                let wanted = if select["view"] == "richest" { richest(rooms) } else { select["value"].clone() };
                assert_eq!(self.query(select), wanted, "{}", select["view"]);
            }
        }

        /// Asserts that the next upgrade migrates each account once, and that the tables follow it and a new transfer.
        fn assert_upgrades(&self, mut rooms: Rooms) {
            self.node.ask(&["upgrade", &file("-3.js")]).ended_with(0);
            for migrations in rooms.values_mut().filter_map(|state| state.get_mut("migrations")) {
                add(migrations, 1);
            }
            within(|| {
                ring_due_reminders(&mut rooms);
                compare(&rooms_of(&self.node), &rooms)
            });
            transfer_five(&self.node);
            assert_tables(&self.node, &rooms_of(&self.node), &["currency", "migrations"]);
        }

        fn assert_continues(&self) {
            self.assert_effects_keep_their_keys();
            let rooms = self.await_open_work();
            assert_tables(&self.node, &rooms, &["currency"]);
            self.assert_selects_answer(&rooms);
            self.assert_upgrades(rooms);
        }
    }

    /// Ends each open effect with the result that the receiver gives.
    fn end_effects(rooms: &mut Rooms) {
        for state in rooms.values_mut() {
            let Some(open) = state["outbox"].as_object().map(Map::len) else { continue };
            state["results"].as_array_mut().expect("it is a list").extend(vec![json!({"result": 7}); open]);
            state["outbox"] = json!({});
        }
    }

    /// Rings the reminders that are due by this machine's clock. One is set to January 2027, and one to 2076.
    fn ring_due_reminders(rooms: &mut Rooms) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is past 1970");
        for state in rooms.values_mut() {
            if state["time"].as_u64().is_some_and(|time| u128::from(time) <= now.as_millis()) {
                *state = json!({"time": null, "rung": 1});
            }
        }
    }

    /// Pays each due hold to its account. The ids of these transfers are random, so they are taken from `got`.
    fn release_due_holds(rooms: &mut Rooms, got: &Rooms) {
        let payees: BTreeMap<String, String> = accounts(rooms)
            .filter(|(_, state)| state["holds"][0]["amount"] == DUE_AMOUNT)
            .map(|(payer, state)| (payer.clone(), text(&state["holds"][0]["to"]).to_owned()))
            .collect();
        for (payer, payee) in &payees {
            rooms[payer]["holds"] = json!([]);
            add(&mut rooms[payer]["released"], 1);
            add(&mut rooms[payee]["balance"], DUE_AMOUNT);
            add(&mut rooms["book/total"]["count"], 1);
            add(&mut rooms["book/total"]["sum"], DUE_AMOUNT);
            let transfer = json!({"other": payer, "amount": DUE_AMOUNT});
            let found = object(&got[payee]["transfers"]).iter().find(|(_, other)| **other == transfer);
            let id = found.map_or("missing", |(id, _)| id.as_str());
            rooms[payee]["transfers"][id] = transfer;
        }
    }

    /// Returns the rows of the select `richest`.
    fn richest(rooms: &Rooms) -> Value {
        let mut ranked: Vec<(&String, &Value)> = accounts(rooms).collect();
        ranked.sort_by_key(|(room, state)| (std::cmp::Reverse(state["balance"].as_i64()), *room));
        let rows = ranked.iter().take(5).map(|(room, state)| {
            json!({"room": room, "balance": state["balance"], "closed": state["closed"], "holds": state["holds"]})
        });
        rows.collect()
    }

    #[test]
    fn recovered_directory_continues_its_open_work() {
        let place = unpack("recovered", "-cluster.tar.gz");
        let recovered = recover(&file("-2.js"), &place, "a", &["--moved", "--yes"]).ended_with(0);
        let bank = Bank::start(&place, &recovered);
        bank.assert_request_ids_are_remembered();
        bank.assert_continues();
    }

    #[test]
    fn restored_file_continues_its_open_work() {
        let place = TestDir::new("released-tables-restored");
        let restored = conflux(&["restore", &file(".backup"), "--id", "a", "--data", &place.path("a")], "");
        let bank = Bank::start(&place, &restored.ended_with(0));
        bank.assert_request_ids_are_remembered();
        bank.assert_continues();
    }

    #[test]
    fn restored_continuous_backup_continues_its_open_work() {
        let bucket = Bucket::new("end");
        let restored = bucket.restore(expected()["moments"]["end"]["time"].as_str());
        let bank = Bank::start(&bucket.place, &restored);
        // A base has no outcomes, so a retry may fail. The balances show later that it has had no second effect.
        for (caller, outcome) in object(&bank.expected["once"]) {
            let repeated = bank.repeat_transfer(caller);
            if repeated.status == 0 {
                assert_includes(&repeated.answers()[0], outcome, &[], caller);
            }
        }
        bank.assert_continues();
    }
}

mod continuous_backup {
    use super::*;

    /// Returns the rooms at a moment, which is stored as its difference from the last state.
    fn rooms_at(moment: &Value, expected: &Value) -> Rooms {
        let mut rooms = object(&expected["state"]).clone();
        if moment["version"] == 1 {
            for state in rooms.values_mut().filter_map(Value::as_object_mut) {
                state.remove("currency");
                state.remove("migrations");
            }
        }
        rooms.extend(object(&moment["differs"]).clone());
        rooms.retain(|_, state| !state.is_null());
        rooms
    }

    /// Asserts that the node has the moment's rooms and tables.
    fn assert_serves(node: &Node, moment: &Value, rooms: &Rooms) {
        await_ready(node);
        assert_eq!(compare(&rooms_of(node), rooms), Ok(()));
        let columns: &[&str] = if moment["version"] == 1 { &[] } else { &["currency"] };
        assert_tables(node, rooms, columns);
    }

    fn assert_restores(name: &str) {
        let expected = expected();
        let moment = &expected["moments"][name];
        let time = Some(text(&moment["time"]));
        let rooms = rooms_at(moment, &expected);
        let bucket = Bucket::new(&name.replace(' ', "-"));

        let read = bucket.read("account/alpha", time).ended_with(0);
        let wanted = json!({"state": rooms["account/alpha"], "version": moment["version"]});
        assert_includes(&read.answers()[0], &wanted, &[], name);

        bucket.restore(time);
        let script = file(&format!("-{}.js", moment["version"]));
        let data = bucket.place.path("a");
        let node = Node::start(&script, &[&["--data", &data][..], &FLAGS].concat());
        assert_serves(&node, moment, &rooms);
    }

    #[test]
    fn moment_under_the_older_key_restores() {
        assert_restores("first key");
    }

    #[test]
    fn moment_before_the_upgrade_restores() {
        assert_restores("before the upgrade");
    }

    #[test]
    fn moment_after_the_upgrade_restores() {
        assert_restores("after the upgrade");
    }

    #[test]
    fn latest_moment_restores_and_continues_the_backup() {
        let expected = expected();
        let moment = &expected["moments"]["latest"];
        let rooms = rooms_at(moment, &expected);
        let bucket = Bucket::new("latest");
        let restored = bucket.restore(None);

        let data = bucket.place.path("a");
        let location = bucket.place.path("keep");
        let keys = file("-keep-keys.txt");
        let mut options = vec!["--data", &data, "--keep", &location, "--keep-key-file", &keys];
        // With the default period, the node would delete the stored generations as too old.
        options.extend(["--keep-for", "36500d", "--release-effects", generation(&restored)]);
        options.extend(FLAGS);
        let node = Node::start(&file("-1.js"), &options);
        assert_serves(&node, moment, &rooms);

        transfer_five(&node);
        let mut balance = rooms["account/118"]["balance"].clone();
        add(&mut balance, 5);
        within(|| {
            let read = bucket.read("account/118", None);
            if document(&read)["state"]["balance"] == balance { Ok(()) } else { Err(read.stdout + &read.stderr) }
        });
        drop(node);

        bucket.run(&["verify"], &["--all"]).ended_with(0);
        let earlier = bucket.read("account/004", expected["moments"]["end"]["time"].as_str()).ended_with(0);
        assert_eq!(earlier.answers()[0]["state"], expected["state"]["account/004"]);
    }

    #[test]
    fn all_generations_verify() {
        Bucket::new("verify").run(&["verify"], &["--all"]).ended_with(0);
    }

    #[test]
    fn time_before_the_purge_is_refused() {
        let bucket = Bucket::new("purge");
        let read = bucket.read("account/007", expected()["beforePurge"].as_str());
        read.ended_with(2).says(&["the earliest time that can be restored"]);
    }
}

#[test]
fn incident_replays_to_its_state() {
    let expected = expected();
    let names = list(&expected["replayed"]).iter().map(text);
    let rooms: Rooms = names.map(|name| (name.to_owned(), expected["state"][name].clone())).collect();
    let replayed = conflux(&["replay", &file(".incident"), "--state"], "").ended_with(0);
    assert_eq!(replayed.answers()[0]["state"], Value::Object(rooms));
}

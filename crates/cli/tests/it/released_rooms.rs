//! Tests that this version opens the data of releases with rooms. See `released/README.md`.

use std::fs;

use serde_json::{Map, Value, json};

use crate::common::{Node, Ran, TestDir, conflux, free, within};
use crate::released::{recover, unpacked};
use crate::rooms::{Receiver, SECRET};
use crate::sleep::{document, files_with};

/// A bank as one release has stored it.
#[derive(Clone, Copy)]
struct Bank {
    commit: &'static str,
    flags: &'static [&'static str],
    /// The room of the call whose request id is remembered.
    remembered_in: &'static str,
    /// The fields of the stored answers that depend on the node that gave them.
    local: &'static [&'static str],
}

const AWAKE: Bank =
    Bank { commit: "fa43cd89", flags: &["--history", "500MB", "--audit"], remembered_in: "beta", local: &["history"] };

/// Most of its rooms sleep, and the sweep of its upgrade is unfinished.
const ASLEEP: Bank = Bank {
    commit: "7f9c41fe",
    flags: &["--history", "500MB", "--audit", "--rooms-awake", "8"],
    remembered_in: "account/beta",
    local: &["history", "duration_us", "console"],
};

/// Compares the fields that the release had, except for those in `skipped`. Later releases may add some.
#[track_caller]
pub(crate) fn assert_includes(got: &Value, wanted: &Value, skipped: &[&str], context: &str) {
    for (name, value) in wanted.as_object().expect("an answer is an object") {
        assert!(
            skipped.contains(&name.as_str()) || got[name] == *value,
            "{context}: {name} is {}, not {value}",
            got[name]
        );
    }
}

/// Runs a recorded command at a node without a leader.
pub(crate) fn ask_alone(node: &Node, arguments: &[&str]) -> Ran {
    match arguments {
        ["log", ..] => node.ask(&[arguments, &["--local"]].concat()),
        _ => node.ask(arguments),
    }
}

fn state_of(node: &Node) -> Value {
    document(&node.ask(&["state"]).ended_with(0))["state"].take()
}

impl Bank {
    fn file(self, ending: &str) -> String {
        format!("{}/tests/released/{}/bank{ending}", env!("CARGO_MANIFEST_DIR"), self.commit)
    }

    /// Returns the last index and state, and the answers that the release gave.
    fn expected(self) -> Value {
        serde_json::from_str(&fs::read_to_string(self.file(".expected.json")).expect("it exists")).expect("it is JSON")
    }

    fn directories(self, name: &str) -> TestDir {
        let place = unpacked(&format!("{name}-{}", self.commit), &self.file("-cluster.tar.gz"));
        // This archive has no folder `cluster`.
        TestDir(place.0.parent().expect("it is in the test's directory").to_owned())
    }

    fn recovered(self) -> (TestDir, Ran) {
        let data = self.directories("released-recovered");
        let ran = recover(&self.file("-2.js"), &data, "a", &["--moved", "--yes"]).ended_with(0);
        (data, ran)
    }

    fn restored(self) -> (TestDir, Ran) {
        let place = TestDir::new(&format!("released-restored-{}", self.commit));
        let ran = conflux(&["restore", &self.file(".backup"), "--id", "a", "--data", &place.path("a")], "");
        (place, ran.ended_with(0))
    }

    /// Starts the node that `recover` or `restore` has prepared, and checks its request ids and the keys of its effects.
    fn resume(self, (place, prepared): &(TestDir, Ran)) -> Node {
        let generation = prepared.stdout.split_once("--release-effects ").expect("it names the flag").1;
        let generation = generation.split(|c: char| !c.is_ascii_digit()).next().expect("a split has a part");
        let expected = self.expected();
        let receiver = Receiver::of("pay");
        let data = place.path("a");
        let secret = place.write("webhook.secret", SECRET);
        let flags = ["--data", &data, "--effect", &receiver.effect, "--effect-secret-file", &secret];
        let node =
            Node::start(&self.file("-2.js"), &[&flags[..], self.flags, &["--release-effects", generation]].concat());

        let once = ["perform", "note", "\"once\"", "--request-id", "order-17", "--timeout", "60s"];
        let caller = ["--room", self.remembered_in, "--as", "anna", "--claims", r#"{"role":"admin"}"#];
        let repeated = node.ask(&[&once[..], &caller].concat());
        assert_includes(&repeated.ended_with(0).answers()[0], &expected["once"], &[], "a repeated call");

        let mut keys = Map::new();
        while keys.len() < expected["openEffectKeys"].as_object().expect("it is an object").len() {
            let (head, body) = receiver.answer();
            let key = head.lines().find_map(|line| line.strip_prefix("webhook-id: ")).expect("it has a key");
            keys.insert(body["id"].as_str().expect("it has an id").to_owned(), key.into());
        }
        assert_eq!(Value::Object(keys), expected["openEffectKeys"]);
        node
    }

    fn assert_moved_directories_answer(self) {
        let data = self.directories("released-moved");
        let expected = self.expected();
        for id in ["a", "b", "c"] {
            // The peers are down, so the node has only its own data.
            let [a, b, c] = free();
            let flags = ["--id", id, "--data", &data.path(id), "--moved", "--peers", &format!("a={a},b={b},c={c}")];
            let node = Node::run(&self.file("-2.js"), &[&flags[..], self.flags].concat());
            let state = within(|| match document(&node.ask(&["state", "--local"])) {
                state if state["index"] == expected["index"] => Ok(state),
                state => Err(state),
            });
            assert_eq!(state["state"], expected["state"], "{id}");
            for answer in expected["answers"].as_array().expect("it is a list") {
                let arguments = answer["args"].as_array().expect("it is a list").iter();
                let arguments: Vec<&str> = arguments.map(|word| word.as_str().expect("it is text")).collect();
                let got = ask_alone(&node, &arguments).ended_with(0).answers();
                let context = format!("{id}: {arguments:?}");
                let wanted = answer["lines"].as_array().expect("it is a list");
                assert_eq!(got.len(), wanted.len(), "{context}");
                for (got, wanted) in got.iter().zip(wanted) {
                    assert_includes(got, wanted, self.local, &context);
                }
            }
            if let Some(erased) = expected["erased"].as_str() {
                assert_eq!(files_with(&data.0.join(id), erased), [""; 0]);
            }
        }
    }

    /// Returns the state at the end of the incident.
    fn replayed(self) -> Value {
        conflux(&["replay", &self.file(".incident"), "--state"], "").ended_with(0).answers().remove(0)
    }
}

mod awake {
    use super::*;

    fn assert_continues(prepared: &(TestDir, Ran)) {
        let node = AWAKE.resume(prepared);
        let expected = AWAKE.expected();
        let first = node.ask(&["state", "--index", &expected["index"].to_string()]).ended_with(0);
        assert_includes(
            &first.answers()[0],
            &json!({"index": expected["index"], "state": expected["state"]}),
            &[],
            "at first",
        );

        // The effects end, and the users leave. Balances and timers stay.
        let mut wanted = expected["state"].clone();
        for room in wanted.as_object_mut().expect("it has rooms").values_mut() {
            let open = room["outbox"].as_object().expect("it is an object").len();
            room["results"].as_array_mut().expect("it is a list").extend(vec![json!({"result": 7}); open]);
            room["outbox"] = json!({});
            room["here"] = json!([]);
        }
        within(|| Some(state_of(&node)).filter(|state| *state != wanted).map_or(Ok(()), Err));
        node.ask(&["perform", "note", "\"new\"", "--room", "alpha"]).ended_with(0);
    }

    #[test]
    fn each_moved_directory_answers_from_its_history() {
        AWAKE.assert_moved_directories_answer();
    }

    #[test]
    fn incident_replays_to_its_state() {
        let expected = AWAKE.expected();
        assert_eq!(AWAKE.replayed(), json!({"index": expected["index"], "state": expected["state"]}));
    }

    mod slow {
        use super::*;

        #[test]
        fn recovered_directory_continues_its_open_work() {
            assert_continues(&AWAKE.recovered());
        }

        #[test]
        fn restored_backup_continues_its_open_work() {
            assert_continues(&AWAKE.restored());
        }
    }
}

mod asleep {
    use super::*;

    /// Returns whether a room's timer is due within seconds of a start. A hold of 9 is, and so is an overdue reminder.
    fn is_due_soon(room: &Value) -> bool {
        const YEAR_2070_MS: u64 = 100 * 365 * 86_400_000;
        room["holds"][0]["amount"] == 9 || room["time"].as_u64().is_some_and(|time| time < YEAR_2070_MS)
    }

    fn assert_continues(prepared: &(TestDir, Ran)) {
        let node = ASLEEP.resume(prepared);
        // The effects end, the users leave, and the due timers fire once. Everything else stays.
        let mut wanted = ASLEEP.expected()["state"].take();
        for room in wanted.as_object_mut().expect("it has rooms").values_mut() {
            let is_due = is_due_soon(room);
            if let Some(open) = room["outbox"].as_object().map(Map::len) {
                room["results"].as_array_mut().expect("it is a list").extend(vec![json!({"result": 7}); open]);
                room["outbox"] = json!({});
                room["here"] = json!([]);
                if is_due {
                    room["balance"] = json!(room["balance"].as_u64().expect("it is a number") + 9);
                    room["holds"] = json!([]);
                    room["released"] = json!(1);
                }
            } else if is_due {
                *room = json!({"time": null, "rung": 1});
            }
        }
        let assert_reaches = |wanted: &Value| {
            within(|| {
                let state = state_of(&node);
                let mut rooms = wanted.as_object().expect("it has rooms").iter();
                let wrong = rooms.find(|(name, room)| state[name] != **room);
                wrong.map_or(Ok(()), |(name, room)| Err(format!("{name} is {}, not {room}", state[name])))
            });
        };
        assert_reaches(&wanted);

        // This waits for the unfinished sweep, so each account passes through each `migrate` once.
        node.ask(&["upgrade", &ASLEEP.file("-3.js")]).ended_with(0);
        let rooms = wanted.as_object_mut().expect("it has rooms").values_mut();
        for migrations in rooms.filter_map(|room| room.get_mut("migrations")) {
            *migrations = json!(2);
        }
        assert_reaches(&wanted);
    }

    #[test]
    fn incident_replays_to_its_state() {
        let expected = ASLEEP.expected();
        let names = expected["replayed"].as_array().expect("it is a list").iter().filter_map(Value::as_str);
        let rooms: Map<_, _> = names.map(|name| (name.to_owned(), expected["state"][name].clone())).collect();
        assert_eq!(ASLEEP.replayed()["state"], Value::Object(rooms));
    }

    mod full {
        use super::*;

        #[test]
        fn each_moved_directory_answers_from_its_history() {
            ASLEEP.assert_moved_directories_answer();
        }

        #[test]
        fn recovered_directory_continues_its_open_work() {
            assert_continues(&ASLEEP.recovered());
        }

        #[test]
        fn restored_backup_continues_its_open_work() {
            assert_continues(&ASLEEP.restored());
        }
    }
}

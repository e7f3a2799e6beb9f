//! Runs each command on two clusters with the same rooms. In one of them, the rooms sleep. The results must be the same.

use serde_json::{Value, json};

use crate::common::{Node, Ran, TestDir, conflux, within};
use crate::released::recover;
use crate::rooms::{Receiver, SECRET};

pub(crate) use conflux_testkit::files_with;

const APP: &str = "export const rooms = true
export const initialState = { notes: [], due: null }
export const methods = {
  note: (context, text) => ({ text }),
  remind: ({ time }) => ({ due: time > 0 ? 4e12 : null }),
}
export const internal = { ring: () => ({ due: null }) }
export const views = { first: ({ state }) => state.notes.length }
export const wake = ({ due }) => (due === null ? null : { time: due, method: 'ring' })
const MAIL = '6f1c1d0e-8a3b-4c5d-9e7f-0a1b2c3d4e5f'
export const effects = ({ isHeld }) => (isHeld ? { [MAIL]: { run: 'mail', args: {}, method: 'ring' } } : {})
export function reduce(state, { text, due }) {
  if (text !== undefined) state.notes.push(text)
  if (due !== undefined) state.due = due
}
";

const ROOMS: usize = 12;

/// Returns a command's output as one value, or null. `state` prints a line for each room while rooms sleep.
pub(crate) fn document(ran: &Ran) -> Value {
    serde_json::from_str(&ran.stdout).unwrap_or_default()
}

/// A cluster of one node.
struct Side {
    place: TestDir,
    rooms_awake: &'static str,
    /// It never answers, so a room with an effect stays awake.
    receiver: Receiver,
    node: Option<Node>,
}

impl Side {
    /// Fills the rooms. Only `r0`, which sleeps first, has a timer and a second note.
    fn new(name: &str, rooms_awake: &'static str) -> Side {
        let place = TestDir::new(&format!("sleep-{name}-{rooms_awake}"));
        let mut side = Side { place, rooms_awake, receiver: Receiver::of("mail"), node: None };
        side.start(APP, "a");
        side.run(&["perform", "remind", "--room", "r0", "--timeout", "60s"]);
        side.run(&["perform", "note", "\"odd\"", "--room", "r0"]);
        for room in 0..ROOMS {
            side.run(&["perform", "note", &format!("\"secret {room}\""), "--room", &format!("r{room}")]);
        }
        if rooms_awake == "1" {
            side.await_status("of which 11 sleep");
        }
        side
    }

    fn start(&mut self, script: &str, data: &str) {
        self.node = None;
        let flags = ["--data", &self.place.path(data), "--rooms-awake", self.rooms_awake, "--history", "100MB"];
        let mail = ["--effect", &self.receiver.effect, "--effect-secret-file", &self.place.write("hook.key", SECRET)];
        self.node = Some(Node::start(&self.place.write("app.js", script), &[&flags[..], &mail].concat()));
    }

    fn node(&self) -> &Node {
        self.node.as_ref().expect("the node runs")
    }

    #[track_caller]
    fn run(&self, arguments: &[&str]) -> Ran {
        self.node().ask(arguments).ended_with(0)
    }

    /// Waits until the status contains `text`, and returns it.
    fn await_status(&self, text: &str) -> String {
        within(|| match self.node().ask(&["status"]).stdout {
            status if status.contains(text) => Ok(status),
            status => Err(status),
        })
    }

    /// Returns the names and states of all rooms. A call first shows that the node has caught up.
    fn contents(&self) -> Value {
        self.run(&["perform", "remind", "--room", "last", "--timeout", "60s"]);
        json!({"names": self.run(&["rooms"]).stdout, "state": document(&self.run(&["state"]))["state"]})
    }

    /// Returns the exit status of an upgrade, and whether it names the room `r0`.
    fn upgrade(&self, script: &str, flags: &[&str]) -> Value {
        let ran = self.node().ask(&[&["upgrade", &self.place.write("next.js", script)], flags].concat());
        json!([ran.status, (ran.stdout + &ran.stderr).contains("r0")])
    }
}

/// Returns the result that both clusters give.
#[track_caller]
fn compare(name: &str, command: impl Fn(&mut Side) -> Value) -> Value {
    let [asleep, awake] = ["1", "1000"].map(|rooms_awake| command(&mut Side::new(name, rooms_awake)));
    assert_eq!(asleep, awake);
    awake
}

/// Returns a second version, whose `migrate` has this body.
fn migrating(body: &str) -> String {
    format!("{APP}export const version = 2\nexport function migrate(state) {{ {body} }}\n")
}

const ERASE: &str = "return { ...state, notes: state.notes.map(() => 'erased') }";

#[test]
fn a_dry_run_finds_a_fault_in_one_room() {
    let scripts = [
        APP.replace("(due === null ? null : { time: due, method: 'ring' })", "null"),
        APP.replace("state.notes.length", "(state.notes.length > 1 ? null.x : 1)"),
        format!("{APP}export const invariant = (state) => state.notes.length < 2\n"),
        migrating("return state.notes.length > 1 ? null.x : state"),
    ];
    let results = compare("dry-run", |side| {
        let dry_runs = scripts.iter().map(|script| side.upgrade(script, &["--dry-run"]));
        dry_runs.chain([side.upgrade(&scripts[3], &[])]).collect()
    });
    assert_eq!(results, json!([[1, false], [1, true], [1, true], [1, true], [1, true]]));
}

#[test]
fn a_purge_directly_after_an_upgrade_erases_what_the_migration_removed() {
    let left = compare("purge", |side| {
        assert_ne!(files_with(&side.place.0.join("a"), "secret"), [""; 0]);
        assert_eq!(side.upgrade(&migrating(ERASE), &[])[0], 0);
        side.run(&["purge"]);
        json!([files_with(&side.place.0.join("a"), "secret"), side.contents()])
    });
    assert_eq!((&left[0], &left[1]["state"]["r3"]["notes"]), (&json!([]), &json!(["erased"])));
}

#[test]
fn a_backup_directly_after_an_upgrade_restores_migrated_rooms() {
    let restored = compare("restore", |side| {
        let script = migrating(ERASE);
        let backup = side.place.path("backup");
        assert_eq!(side.upgrade(&script, &[])[0], 0);
        side.run(&["backup", &backup]);
        conflux(&["restore", &backup, "--id", "a", "--data", &side.place.path("b")], "").ended_with(0);
        side.start(&script, "b");
        side.contents()
    });
    assert_eq!(restored["state"]["r0"]["notes"], json!(["erased", "erased"]));
}

#[test]
fn recovery_directly_after_an_upgrade_keeps_all_rooms() {
    let recovered = compare("recover", |side| {
        let script = migrating(ERASE);
        assert_eq!(side.upgrade(&script, &[])[0], 0);
        side.node = None;
        recover(&side.place.path("next.js"), &side.place, "a", &["--yes"]).ended_with(0);
        side.start(&script, "a");
        side.contents()
    });
    assert_eq!(recovered["state"]["r5"]["notes"], json!(["erased"]));
}

#[test]
fn recovery_with_changed_code_migrates_all_rooms() {
    let recovered = compare("changed", |side| {
        // The new reducer does not see the actions that the earlier one has applied.
        let script = migrating("return { ...state, notes: state.notes.map((note) => note.toUpperCase()) }");
        let script = script.replace("push(text)", "push('other')");
        side.node = None;
        recover(&side.place.write("next.js", &script), &side.place, "a", &["--changed", "--yes"]).ended_with(0);
        side.start(&script, "a");
        side.contents()
    });
    assert_eq!(recovered["state"]["r5"]["notes"], json!(["SECRET 5"]));
}

#[test]
fn a_new_key_reaches_all_rooms() {
    let upgraded = compare("key", |side| {
        let script = migrating("return { ...state, likes: 0 }")
            .replace("due: null }\nexport const m", "due: null, likes: 0 }\nexport const m");
        assert_eq!(side.upgrade(&script, &[])[0], 0);
        side.contents()
    });
    assert_eq!(upgraded["state"]["r0"]["likes"], 0);
}

#[test]
fn a_restart_does_not_deploy_a_script_that_drops_a_timer() {
    let refused = compare("restart", |side| {
        side.start(&APP.replace("(due === null ? null : { time: due, method: 'ring' })", "null"), "a");
        json!([side.await_status("does not upgrade by itself").contains("timer"), side.contents()])
    });
    assert_eq!(refused[0], true);
}

mod full {
    use super::*;

    /// The migration opens an effect in each room. The sweep then halts at 128 rooms, and `r99` is among those that it has not reached.
    #[test]
    fn commands_during_a_halted_sweep_see_all_rooms_or_say_that_they_cannot() {
        let script = migrating("return { ...state, isHeld: true, notes: state.notes.map(() => 'erased') }");
        let results = compare("halted", |side| {
            let sleeps = side.rooms_awake == "1";
            for room in (ROOMS..150).chain([99, 99]) {
                side.run(&["perform", "note", "\"secret\"", "--room", &format!("r{room}")]);
            }
            side.run(&["perform", "remind", "--room", "last"]);
            assert_eq!(side.upgrade(&script, &[])[0], 0);
            let await_halt = |side: &Side| sleeps.then(|| side.await_status("sweep must wait"));
            await_halt(side);
            let mut results = vec![side.contents()];

            let broken = format!("{script}export const invariant = (state) => state.notes.length < 3\n");
            let dry_run = side.node().ask(&["upgrade", &side.place.write("broken.js", broken), "--dry-run"]);
            results.push(json!([dry_run.status, (dry_run.stdout + &dry_run.stderr).contains("r99")]));

            let purge = side.node().ask(&["purge"]).ended_with(i32::from(sleeps));
            assert_eq!((purge.stdout + &purge.stderr).contains("sleeping rooms"), sleeps);
            assert_eq!(files_with(&side.place.0.join("a"), "secret").is_empty(), !sleeps);

            let backup = side.place.path("backup");
            side.run(&["backup", &backup]);
            side.node = None;
            conflux(&["restore", &backup, "--id", "a", "--data", &side.place.path("b")], "").ended_with(0);
            recover(&side.place.path("next.js"), &side.place, "a", &["--yes"]).ended_with(0);
            for data in ["a", "b"] {
                side.start(&script, data);
                results.push(side.contents());
            }
            results.into()
        });
        assert_eq!(results[0]["state"]["r99"]["notes"], json!(["erased", "erased", "erased"]));
        assert_eq!([&results[1], &results[2], &results[3]], [&json!([1, true]), &results[0], &results[0]]);
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_recovery_notices_and_repairs_a_damaged_index_of_timers() {
        let mut side = Side::new("timers", "1");
        // The index needs several pages, because its first page is read when the file opens.
        for room in 10..50 {
            side.run(&["perform", "remind", "--room", &format!("timer{room}{}", "x".repeat(115))]);
        }
        side.await_status("of which 51 sleep");
        // Only the second snapshot relies on the file for those rooms.
        side.run(&["snapshot"]);
        side.run(&["perform", "note", "\"last\"", "--room", "r1"]);
        side.run(&["snapshot"]);
        side.node = None;
        let file = side.place.path("a/rooms");
        let app = side.place.path("app.js");
        let data = side.place.path("a");
        let recover = |flag| conflux(&["recover", &app, "--id", "a", "--data", &data, flag], "");

        // The name of a room with a timer occurs among the rows, and in the index of timers.
        let whole = std::fs::read(&file).unwrap();
        let is_noticed = (0..whole.len()).filter(|at| whole[*at..].starts_with(b"timer10")).any(|at| {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            std::fs::write(&file, damaged).unwrap();
            recover("--dry-run").stdout.contains("is damaged, but every room can be read")
        });
        assert!(is_noticed);
        recover("--yes").ended_with(0);
        side.start(APP, "a");
        within(|| match std::fs::read(&file).unwrap().windows(7).any(|name| name == b"uimer10") {
            true => Err("the file still has the damaged name".to_owned()),
            false => Ok(()),
        });
        side.await_status("of which 51 sleep");
        side.node = None;
        assert!(!recover("--dry-run").ended_with(0).stdout.contains("damaged"));
    }
}

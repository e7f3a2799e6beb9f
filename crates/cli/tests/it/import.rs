//! Tests of `conflux import`.

use std::ops::RangeInclusive;
use std::process::Stdio;

use conflux_http::client::Client;
use serde_json::{Value, json};

use crate::common::{Node, Running, TestDir, conflux, free, program, within};

/// Each room lists its numbers, and rejects multiples of 100.
const LISTS: &str = "
export const rooms = { list: {
  initialState: { numbers: [] },
  methods: {},
  internal: {
    add: ({ reject }, number) => (number % 100 === 0 ? reject('too round') : { number }),
    count: ({ read }, room) => ({ number: read(room).numbers.length }),
  },
  reduce(state, { number }) { state.numbers.push(number) },
} }";

const CALLS: u64 = 3000;

/// Gives half of the numbers to one room, so that it has more calls in a round than a page may have.
fn room_of(number: u64) -> String {
    format!("list/{}", if number.is_multiple_of(2) { 0 } else { number % 12 })
}

fn line(room: &str, number: u64) -> String {
    format!("{}\n", json!({"room": room, "method": "add", "args": [number]}))
}

/// Returns the calls with a barrier in place of each 50th that is not rejected, so that an import takes many rounds.
fn lines() -> String {
    let barrier = || "{\"barrier\": true}\n".to_owned();
    (1..=CALLS).map(|number| if number % 100 == 50 { barrier() } else { line(&room_of(number), number) }).collect()
}

fn numbers(client: &Client, room: &str) -> Vec<u64> {
    let state = within(|| client.in_room(&room.parse().unwrap()).state(true)).state;
    state["numbers"].as_array().unwrap().iter().map(|number| number.as_u64().unwrap()).collect()
}

/// Checks that the rooms have their numbers once and in order.
fn assert_imported(client: &Client) {
    for room in (1..=12).map(room_of) {
        let expected = (1..=CALLS).filter(|number| room_of(*number) == room && !number.is_multiple_of(50));
        assert_eq!(numbers(client, &room), Vec::from_iter(expected), "{room}");
    }
}

fn lines_with(reports: &[Value], outcome: &str) -> Vec<u64> {
    let reports = reports.iter().filter(|report| report["outcome"] == outcome);
    reports.map(|report| report["line"].as_u64().unwrap()).collect()
}

/// Starts an import, and suspends it once it has recorded more steps.
fn under_way(arguments: &[&str], progress: &str) -> Running {
    let steps = || std::fs::read_to_string(progress).unwrap_or_default().lines().count();
    let before = steps();
    let running = Running::start(program(arguments).stdout(Stdio::null()).stderr(Stdio::inherit()));
    within(|| if steps() > before + 3 { Ok(()) } else { Err("the import has not begun") });
    running.signal("-STOP");
    running
}

/// Makes a progress file look as if its process was killed after it had sent the last round.
fn drop_last_step(progress: &str) {
    let steps = std::fs::read_to_string(progress).unwrap();
    std::fs::write(progress, &steps[..=steps.trim_end().rfind('\n').unwrap()]).unwrap();
}

#[test]
fn a_resume_learns_every_outcome_of_a_wide_round() {
    let place = TestDir::new("import-wide");
    let node = Node::start(&place.write("app.js", LISTS), &[]);
    let file = place.write("calls", String::from_iter((1..=1024).map(|number| line("list/a", number))));
    let import = ["import", &file, "--at", &node.at];
    conflux(&import, "").ended_with(3);

    drop_last_step(&format!("{file}.progress"));
    let again = conflux(&import, "").ended_with(3).says(&["1014 of 1024 calls done, 10 rejected", "has finished 512"]);
    assert_eq!(lines_with(&again.answers(), "rejected"), Vec::from_iter((100..=1000).step_by(100)));
    let expected = Vec::from_iter((1..=1024).filter(|number| number % 100 != 0));
    assert_eq!(numbers(&Client::new([&node.at]).unwrap(), "list/a"), expected);
}

#[test]
fn an_import_that_began_below_level_6_keeps_its_rounds() {
    let place = TestDir::new("import-narrow");
    let node = Node::start(&place.write("app.js", LISTS), &[]);
    let file = place.write("calls", String::from_iter((1..=40).map(|number| line("list/a", number))));
    let import = ["import", &file, "--at", &node.at];
    let progress = format!("{file}.progress");
    conflux(&import, "").ended_with(0);

    // An earlier release has finished two rounds of 16 calls.
    let identity = place.read("calls.progress").lines().next().unwrap().replace(" wide", "");
    std::fs::write(&progress, format!("{identity}\n{{\"rounds\":2}}\n")).unwrap();
    conflux(&import, "").ended_with(0).says(&["has finished 32"]);
    let expected = Vec::from_iter((1..=40).chain(33..=40));
    assert_eq!(numbers(&Client::new([&node.at]).unwrap(), "list/a"), expected);
}

#[test]
fn a_late_resume_reports_the_open_lines_and_repeats_none() {
    let place = TestDir::new("import-late");
    let node = Node::start(&place.write("app.js", LISTS), &["--request-id-time", "8s", "--deadline", "2s"]);
    let client = Client::new([&node.at]).unwrap();
    let calls = |numbers: RangeInclusive<u64>| String::from_iter(numbers.map(|number| line("list/a", number)));
    let file = place.write("calls", [calls(1..=15), calls(16..=19)].join("{\"barrier\": true}\n"));
    let import = ["import", &file, "--at", &node.at];
    let progress = format!("{file}.progress");
    conflux(&import, "").ended_with(0);

    drop_last_step(&progress);
    within(|| {
        node.ask(&["perform", "add", "1", "--room", "list/other", "--request-id", "witness"]);
        if numbers(&client, "list/other").len() > 1 { Ok(()) } else { Err("the ids are still remembered") }
    });
    assert_eq!(lines_with(&conflux(&import, "").ended_with(4).answers(), "unknown"), [17, 18, 19, 20]);
    assert_eq!(numbers(&client, "list/a"), Vec::from_iter(1..=19));
}

#[test]
fn an_import_stops_at_another_cluster() {
    let place = TestDir::new("import-replaced");
    let app = place.write("app.js", LISTS);
    let file = place.write("calls", lines());
    let first = Node::start(&app, &[]);
    // The other cluster starts later. A slow start of the first one would otherwise send the import there too early.
    let [later] = free();
    let at = format!("{},{later}", first.at);
    let mut running = under_way(&["import", &file, "--at", &at], &format!("{file}.progress"));
    let second = Node::start_at(&app, &later, &[]);
    drop(first);
    running.signal("-CONT");
    assert_eq!(running.end(), Some(2));
    assert_eq!(second.ask(&["rooms"]).ended_with(0).stdout, "");
}

#[test]
fn a_line_sees_exactly_the_earlier_lines_of_other_rooms() {
    let place = TestDir::new("import-order");
    let app = place.write("app.js", LISTS);
    let count = |number: u64| json!({"room": format!("list/{}", number % 30), "method": "count", "args": ["list/a"]});
    let file =
        place.write("calls", String::from_iter((1..=300).map(|it| format!("{}{}\n", line("list/a", it), count(it)))));
    // A call that reads a sleeping room runs again, and a later call must not pass it.
    for (name, options) in [("awake", &[][..]), ("asleep", &["--rooms-awake", "2"])] {
        let node = Node::start(&app, &[&["--data", &place.path(name)], options].concat());
        let progress = place.path(&format!("{name}.progress"));
        node.ask(&["import", &file, "--progress", &progress]).ended_with(3).says(&["597 of 600 calls done"]);
        let client = Client::new([&node.at]).unwrap();
        for room in 0..30 {
            let expected = (1..=300).filter(|number| number % 30 == room).map(|number| number - number / 100);
            assert_eq!(numbers(&client, &format!("list/{room}")), Vec::from_iter(expected), "{name}: {room}");
        }
    }
}

#[test]
fn a_parallel_import_of_an_earlier_release_resumes() {
    let place = TestDir::new("import-parallel");
    let node = Node::start(&place.write("app.js", LISTS), &[]);
    node.ask(&["import", &place.write("other", line("list/other", 1))]).ended_with(0);
    let mut identity: Value = serde_json::from_str(place.read("other.progress").lines().next().unwrap()).unwrap();
    // Release 0.1.14 has written this digest. Its first round had 256 calls of each room.
    identity["calls"] = "c312ae80ce90e6d6394e505dbc0eb1d6 wide".into();
    identity["import"] = "earlier".into();
    place.write("calls.progress", format!("{identity}\n{{\"rounds\":1}}\n"));
    let file = place.write("calls", [line("list/a", 1).repeat(300), line("list/b", 1).repeat(300)].concat());

    node.ask(&["import", &file]).ended_with(0).says(&["only within each room", "has finished 512"]);
    let client = Client::new([&node.at]).unwrap();
    assert_eq!(["list/a", "list/b"].map(|room| numbers(&client, room).len()), [44, 44]);
}

#[test]
fn a_mistake_is_refused_before_any_call() {
    let place = TestDir::new("import-mistakes");
    let app = place.write("app.js", LISTS);
    let tokens = place.write("tokens", "read 0123456789abcdef\nperform fedcba9876543210");
    let node = Node::start(&app, &["--token-file", &tokens]);
    let first = json!({"room": "list/a", "method": "add", "args": [1]});
    let import =
        |text: &str, at: &Node, tokens: &str| at.ask(&["import", &place.write("calls", text), "--token-file", tokens]);
    for (second, cause) in [
        (json!({"room": "list/a", "method": "ad"}), "\"ad\""),
        (json!({"method": "add"}), "no `room`"),
        (json!({"room": "list/a", "method": "add", "args": ["x".repeat(8 << 20)]}), "at most"),
    ] {
        import(&format!("{first}\n{second}"), &node, &tokens).ended_with(2).says(&[
            "line 2",
            cause,
            "nothing was imported",
        ]);
    }
    let reader = place.write("reader", "0123456789abcdef");
    import(&first.to_string(), &node, &reader).ended_with(2).says(&["0 of 1 calls done", "not sent: lines 1\n"]);
    import(&first.to_string(), &node, &tokens).ended_with(0);
    import(&format!("{first}\n{first}"), &node, &tokens).ended_with(2).says(&["other lines", "delete it"]);
    import(&first.to_string(), &Node::start(&app, &["--token-file", &tokens]), &tokens)
        .ended_with(2)
        .says(&["another cluster"]);
    node.ask(&["import", &place.path("calls"), "--progress", &app, "--token-file", &tokens])
        .ended_with(2)
        .says(&["not a progress file"]);
    assert_eq!(numbers(&Client::new([&node.at]).unwrap().token("0123456789abcdef"), "list/a"), [1]);
}

mod full {
    use super::*;

    #[test]
    fn an_import_survives_signals_and_the_loss_of_its_leader() {
        let place = TestDir::new("import-faults");
        let [a, b, c] = free();
        let app = place.write("app.js", LISTS);
        let file = place.write("calls", lines());
        let peers = format!("a={a},b={b},c={c}");
        let start =
            |id| Node::run(&app, &["--id", id, "--peers", &peers, "--data", &place.path(id), "--rooms-awake", "4"]);
        let mut nodes = Vec::from(["a", "b", "c"].map(|id| (id, start(id))));
        let at = Vec::from_iter(nodes.iter().map(|(_, node)| node.at.clone()));
        let client = Client::new(&at).unwrap();
        let at = at.join(",");
        let progress = format!("{file}.progress");
        let import = ["import", &file, "--at", &at];
        within(|| client.state(true));

        for signal in ["-KILL", "-INT", "-KILL"] {
            let mut running = under_way(&import, &progress);
            running.signal(signal);
            running.signal("-CONT");
            running.end();
        }
        // A step that was being written.
        std::fs::write(&progress, std::fs::read_to_string(&progress).unwrap() + r#"{"rounds":99"#).unwrap();
        let mut running = under_way(&import, &progress);
        let leader =
            within(|| client.status().map_err(|error| error.to_string())?.leader.ok_or("no leader".to_owned()));
        nodes.retain(|(id, _)| *id != leader);
        running.signal("-CONT");
        assert_eq!(running.end(), Some(3));

        let again =
            conflux(&import, "").ended_with(3).says(&["2940 of 2970 calls done, 30 rejected", "has finished 2970"]);
        assert_eq!(lines_with(&again.answers(), "rejected"), Vec::from_iter((100..=CALLS).step_by(100)));
        assert_imported(&client);
    }

    #[test]
    fn large_calls_with_large_answers_are_imported() {
        let place = TestDir::new("import-large");
        let node = Node::start(&place.write("app.js", LISTS), &[]);
        let line = format!("{}\n", json!({"room": "list/a", "method": "add", "args": ["x".repeat(1_000_000)]}));
        node.ask(&["import", &place.write("calls", line.repeat(16))]).ended_with(0).says(&["16 of 16 calls done"]);
    }
}

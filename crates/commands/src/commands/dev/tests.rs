//! Tests that run `dev` sessions on scripted input.

use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

use super::*;
use crate::container::factory::SharedFactory;
use crate::container::test_container::Words;
use crate::input::reader::Lines;

/// Runs a session and returns its output and exit status.
async fn served(size: usize, options: NodeOptions, text: &str) -> Result<(Vec<Value>, Exit), Refusal> {
    let factory = SharedFactory::new(Words::default(), "words".into());
    let cluster = Cluster::open(Box::new(factory), Ground::new(size, options), size).await?;
    cluster.founded().await;
    let (mut reader, output) = tokio::io::duplex(1 << 24);
    let session = Session::new(cluster, Printer::new(output, DEADLINE, false), None);
    let (sender, lines) = mpsc::channel(1);
    let feed = async move {
        for line in Lines::new(text.as_bytes()) {
            if sender.send(line).await.is_err() {
                return;
            }
        }
    };
    let interrupt = Interrupt::listen();
    let (exit, ()) = tokio::join!(serve(session, lines, None, None, &interrupt), feed);
    let mut printed = String::new();
    reader.read_to_string(&mut printed).await.expect("answers are UTF-8");
    Ok((printed.lines().map(|line| serde_json::from_str(line).expect("answers are JSON")).collect(), exit))
}

async fn answers(text: &str) -> (Vec<Value>, Exit) {
    served(3, NodeOptions::default(), text).await.expect("nodes open")
}

fn appended(index: u64, word: &str) -> Value {
    json!({"method": "append", "index": index, "action": {"type": "APPEND", "word": word}})
}

#[tokio::test(start_paused = true)]
async fn answers_come_in_the_order_of_the_lines() {
    let text = "clear\nappend \"foo\"\n\n# a comment\n@b append \"bar\"\n";
    for size in [2, 5] {
        let options = NodeOptions { seed: Some(7), ..NodeOptions::default() };
        let (answers, exit) = served(size, options, text).await.expect("nodes open");
        let nothing = json!({"method": "clear", "index": 0, "action": null});
        assert_eq!((answers, exit), (vec![nothing, appended(1, "foo"), appended(2, "bar")], Exit::Good));
    }
}

#[tokio::test(start_paused = true)]
async fn bad_lines_are_numbered_and_input_continues() {
    let text = "append foo\nappend \"a\"\nappendd \"b\"\n@z append \"c\"\n:stat\n:at 9\nappend 1\n";
    let (answers, exit) = answers(text).await;
    assert_eq!((answers.len(), exit), (7, Exit::BadLines));
    assert_eq!(answers[1], appended(1, "a"));
    for (line, error) in [
        (1, "append: argument 1 is not JSON at column 8: "),
        (3, "there is no call named \"appendd\"; did you mean append?"),
        (4, "there is no node \"z\"; the nodes are a, b, c"),
        (5, "there is no command \":stat\"; did you mean :state or :status?"),
        (6, "index 9 has not been reached; node a is at 1"),
        (7, "append: "),
    ] {
        let answer = &answers[line - 1];
        assert_eq!(answer["line"], line);
        assert!(answer["error"].as_str().is_some_and(|message| message.starts_with(error)), "{answer}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejection_is_an_answer_and_a_failure_is_not() {
    let long = format!("append \"{}\"\n", "x".repeat(81));
    assert_eq!(answers(&long).await, (vec![json!({"method": "append", "rejected": "too long"})], Exit::Good));
    let (failed, exit) = answers("crash").await;
    assert!(failed[0]["failed"].as_str().is_some_and(|failure| failure.contains("a bug")), "{failed:?}");
    assert_eq!(exit, Exit::BadLines);
}

#[tokio::test(start_paused = true)]
async fn commands_see_the_results_of_earlier_lines() {
    let text = "append \"a\"\nappend \"b\"\n:state\n:at 1\n:at 0\n:diff 1 2\n:diff 2 2\n:log 1\n:log\n:provisional\n\
                @c append \"c\"\n@c :state\n:help\n:outcome nonsense\n";
    let (mut answers, exit) = answers(text).await;
    assert_eq!(exit, Exit::BadLines, "of an id that was never used nothing is known");
    assert_eq!(answers.pop().expect("it is answered")["outcome"], "nonsense");
    assert!(answers.pop().expect("it is answered")["commands"].is_array());
    let time = answers[7]["log"][0]["time_ms"].clone();
    let logged = json!({"index": 2, "action": {"type": "APPEND", "word": "b"}, "origin": "a", "time_ms": time});
    assert_eq!(answers[8]["log"][1], logged);
    answers.remove(8);
    assert_eq!(
        answers[2..],
        [
            json!({"state": ["a", "b"], "index": 2}),
            json!({"state": ["a"], "index": 1}),
            json!({"state": [], "index": 0}),
            json!({"from": 1, "to": 2, "changed": ["state[1]"]}),
            json!({"from": 2, "to": 2, "changed": []}),
            json!({"log": [logged]}),
            json!({"provisional": ["a", "b"]}),
            appended(3, "c"),
            json!({"state": ["a", "b", "c"], "index": 3}),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn nodes_can_be_stopped_and_started() {
    let text = ":kill a\nappend \"x\"\n:log\n@a append \"y\"\n:kill a\n:status\n:restart a --wiped\nappend \"z\"\n\
                :restart b\n";
    let (answers, exit) = answers(text).await;
    assert_eq!(exit, Exit::BadLines);
    assert_eq!(answers[0], json!({"killed": "a"}));
    assert_eq!(answers[2]["log"][0]["origin"], "b");
    assert_eq!(answers[3], json!({"line": 4, "error": "node \"a\" is down; `:restart a` restarts it"}));
    assert_eq!(answers[4], json!({"line": 5, "error": "node \"a\" is already down"}));
    assert_eq!(answers[5]["status"][0], json!({"id": "a", "role": "down"}));
    assert_eq!(answers[5]["status"][1]["id"], "b");
    assert_eq!(answers[6], json!({"restarted": "a", "wiped": true}));
    assert_eq!(answers[8], json!({"restarted": "b", "wiped": false, "was_up": true}));
}

#[tokio::test(start_paused = true)]
async fn a_majority_continues_and_a_minority_times_out() {
    let text = ":partition a b|c\nappend \"one\"\n@c append \"lost\"\n:partition q\n:heal\n@c append \"two\"\n";
    let (answers, exit) = answers(text).await;
    assert_eq!(exit, Exit::BadLines);
    assert_eq!(answers[0], json!({"partition": [["a", "b"], ["c"]]}));
    assert_eq!(answers[1], appended(1, "one"));
    assert!(answers[2].get("unknown").or(answers[2].get("never_proposed")).is_some(), "{}", answers[2]);
    assert!(answers[3]["error"].as_str().is_some_and(|error| error.contains("there is no node \"q\"")));
    assert_eq!(answers[4], json!({"healed": true}));
    assert_eq!(answers[5]["method"], "append");
}

#[tokio::test(start_paused = true)]
async fn partition_groups_are_printed_and_cannot_overlap() {
    let (answers, exit) = answers(":partition a\n:partition a b | b c\n:partition a|b|c\n").await;
    assert_eq!(answers[0], json!({"partition": [["a"], ["b", "c"]]}));
    assert_eq!(answers[1], json!({"line": 2, "error": "node \"b\" is named twice; a node can be in only one group"}));
    assert_eq!(answers[2], json!({"partition": [["a"], ["b"], ["c"]]}));
    assert_eq!(exit, Exit::BadLines);
}

#[tokio::test(start_paused = true)]
async fn a_call_to_a_wiped_majority_reports_its_wait() {
    let text = ":kill a\n:kill b\n:restart a --wiped\n:restart b --wiped\n:status\nappend \"b\"\n";
    let (answers, _) = answers(text).await;
    let reason = "to rejoin as a new node, which requires a majority of the cluster to be up";
    assert!(answers[4].to_string().contains(&format!("waits {reason}")), "{}", answers[4]);
    assert!(answers[5].to_string().contains(&format!("node a waited {reason}")), "{}", answers[5]);
}

#[tokio::test(start_paused = true)]
async fn an_unknown_method_is_reported_before_bad_arguments() {
    let (answers, _) = answers("apend foo\napend \"a\"\"b\"\nappend foo\n").await;
    let unknown = "there is no call named \"apend\"; did you mean append?";
    assert_eq!(answers[..2], [1, 2].map(|line| json!({"line": line, "error": unknown})));
    assert!(answers[2].to_string().contains("argument 1 is not JSON"), "{}", answers[2]);
}

#[tokio::test(start_paused = true)]
async fn names_that_are_long_are_shortened() {
    let long = "x".repeat(1 << 20);
    let text = format!("{long}\n@{long} append \"a\"\n:kill {long}\n:{long}\n{long} foo\n:partition {long}\n");
    let (answers, _) = answers(&text).await;
    assert_eq!(answers.len(), 6);
    assert!(answers.iter().all(|answer| answer.to_string().len() < 300), "{answers:?}");
}

#[tokio::test(start_paused = true)]
async fn quit_and_exit_stop_reading_input() {
    for quit in [":quit", ":exit"] {
        // The lines after it would be errors if they were read.
        assert_eq!(answers(&format!("append \"a\"\n{quit}\nnonsense\nnonsense\n")).await.1, Exit::Good);
    }
}

#[tokio::test(start_paused = true)]
async fn lines_report_when_no_node_is_running() {
    let options = NodeOptions::default();
    let (answers, exit) = served(1, options, ":kill a\nappend \"x\"\n:state\n").await.expect("it opens");
    assert_eq!(answers[1], json!({"line": 2, "error": "no node is up; `:restart a` restarts one"}));
    assert_eq!((answers.len(), exit), (3, Exit::BadLines));
}

#[tokio::test(start_paused = true)]
async fn a_diverged_node_sets_the_exit_status() {
    assert_eq!(answers("hidden\nnonsense\n").await.1, Exit::Diverged);
}

// Disks run on their own threads, which the simulated clock does not wait for.
#[tokio::test]
async fn a_restart_resumes_from_the_data_directory() {
    let place = tempfile::tempdir().expect("there is a directory for temporary files");
    let run = async |text: &str| {
        served(3, NodeOptions { data: Some(place.path().to_owned()), ..NodeOptions::default() }, text).await
    };
    let (answers, _) = run("append \"one\"\nappend \"two\"\n").await.expect("nodes open");
    assert_eq!(answers, [appended(1, "one"), appended(2, "two")]);
    // The second run wipes a node. It rejoins as a new node and is still a member in the third run.
    let text = "@b append \"three\"\n:restart c --wiped\n@c append \"four\"\n";
    let (answers, _) = run(text).await.expect("all nodes were closed");
    assert_eq!((&answers[0], &answers[2]), (&appended(3, "three"), &appended(4, "four")));
    let (answers, exit) = run("@c append \"five\"\n@c :state\n").await.expect("all nodes were closed");
    assert_eq!(answers[1]["state"], json!(["one", "two", "three", "four", "five"]));
    assert_eq!(exit, Exit::Good);
    // A damaged disk is reported, and the cluster does not open.
    let disk = place.path().join("a/disk");
    let bytes = std::fs::read(&disk).expect("it is there");
    std::fs::write(&disk, &bytes[1..]).expect("it can be written");
    let refusal = run("").await.expect_err("it is damaged").to_string();
    assert!(refusal.contains("a/disk is damaged at byte 0"), "{refusal}");
}

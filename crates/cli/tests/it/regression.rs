//! Tests of generating regression tests from incidents, and of running them.

use std::fs;

use crate::common::{Node, Ran, TestDir, conflux};

/// Words, of which some are wrong.
const WORDS: &str = "
export const initialState = { words: [] }
export const methods = { append: (_, word) => ({ type: 'APPEND', word }) }
export const reduce = (state, { word }) => ({ words: [...state.words, word] })
export const invariant = (state) => !state.words.includes('bad') || 'there is a bad word'
";

const TEST: &str = "tests/monday.replay.jsonl";

/// A directory with a script in it, what a node that ran it held, and tests.
struct Case(TestDir);

impl Case {
    /// A node appends words; a snapshot is taken where one of them is empty.
    fn new(name: &str, words: &[&str]) -> Case {
        let case = Case(TestDir::new(name));
        let node = Node::start(&case.script("app", WORDS), &[]);
        for word in words {
            match *word {
                "" => node.ask(&["snapshot"]).ended_with(0),
                word => node.ask(&["perform", "append", &format!("\"{word}\"")]).ended_with(0),
            };
        }
        node.ask(&["incident", "-o", &case.0.path("monday.incident")]).ended_with(0);
        case
    }

    fn script(&self, name: &str, text: &str) -> String {
        self.0.write(&format!("{name}.js"), text)
    }

    /// Makes a test with this script.
    fn write(&self, script: &str, flags: &[&str]) -> Ran {
        let app = self.0.path(&format!("{script}.js"));
        let arguments = ["replay", &self.0.path("monday.incident"), &app, "--test", &self.0.path("tests")];
        conflux(&[&arguments, flags].concat(), "")
    }

    fn check(&self, script: &str) -> Ran {
        conflux(&["check", &self.0.path(&format!("{script}.js")), &self.0.path(TEST)], "")
    }

    /// Checks a new script, which has something else in place of a part of the first one.
    fn check_with(&self, script: &str, from: &str, to: &str) -> Ran {
        self.script(script, &WORDS.replace(from, to));
        self.check(script)
    }
}

#[test]
fn a_test_of_an_incident_passes_until_the_reducer_is_changed() {
    let case = Case::new("regression", &["one", "", "two", "three"]);
    let expected = ["monday.incident\n", "monday.replay.jsonl: 2 actions after index 1\n", "now: conflux check "];
    let ran = case.write("app", &[]).ended_with(0).prints(&expected);
    assert!(!ran.stderr.contains("warning"), "{}", ran.stderr);
    #[cfg(unix)]
    for file in ["tests/monday.incident", TEST] {
        let found = fs::metadata(case.0.path(file)).expect("it was written");
        let mode = std::os::unix::fs::PermissionsExt::mode(&found.permissions());
        assert_eq!(mode & 0o777, 0o600, "{file} is for its owner only");
    }
    let text = case.0.read(TEST);
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].starts_with(r#"{"replay":"monday.incident","index":1,"digest":""#), "{text}");
    assert!(lines[2].starts_with(r#"{"index":3,"action":{"type":"APPEND","word":"three"},"digest":""#), "{text}");
    assert!(lines[2].ends_with(r#","state":{"words":["one","two","three"]}}"#), "{text}");

    // It needs nothing but what is beside it.
    fs::remove_file(case.0.path("monday.incident")).expect("it is there");
    case.check("app").ended_with(0).prints(&["monday.replay.jsonl: 2 actions, all as expected\n"]);
    // What methods do is not its business, nor is a class of words that did not come.
    case.check_with("methods", "append: (_, word)", "append: (_, word, more)").ended_with(0);
    case.check_with("four", "word]", "word === 'four' ? 'FOUR' : word]").ended_with(0);

    let expected =
        r#"monday.replay.jsonl:2: at index 2 {"type":"APPEND","word":"two"}: state.words[1] is "TWO", expected "two""#;
    let expected = [expected, "if that is intended: delete ", "monday.incident ... --test "];
    case.check_with("loud", "word]", "word.toUpperCase()]").ended_with(1).prints(&expected);
    let expected = r#"monday.replay.jsonl:3: at index 3 {"type":"APPEND","word":"three"}: the reducer fails: "#;
    let ran = case.check_with("picky", "({ words", "word === 'three' ? no() : ({ words").ended_with(1);
    ran.prints(&[expected, "picky.js:4"]);
    let expected =
        "at index 2 {\"type\":\"APPEND\",\"word\":\"two\"}: the invariant does not hold: there is a bad word";
    case.check_with("strict", "'bad'", "'two'").ended_with(1).prints(&[expected]);
    // The state that it begins with is one that the script of that day saved.
    let expected = "jsonl:1: at index 1, where the replay begins: state.all is [], expected nothing";
    case.check_with("renamed", "words", "all").ended_with(1).prints(&[expected]);

    // Lines and tests are checked together.
    let lines = case.0.write("lines.txt", "append \"four\"\n");
    conflux(&["check", &case.0.path("app.js"), &lines, &case.0.path(TEST)], "")
        .ended_with(0)
        .prints(&["methods: append\n1 actions, ", "2 actions, all as expected\n"]);
}

#[test]
fn a_recorded_failure_fails_its_test_until_fixed() {
    let case = Case::new("regression-broken", &["one", "bad", "two"]);
    let expected = r#"at index 2 {"type":"APPEND","word":"bad"} breaks the invariant: there is a bad word"#;
    case.write("app", &[]).ended_with(1).says(&[expected, "records no expected states from that action on"]);
    case.check("app").ended_with(1).prints(&["jsonl:3: at index 2 ", "the invariant does not hold"]);
    let fixed = "...state.words, word === 'bad' ? '***' : word";
    case.check_with("mended", "...state.words, word", fixed).ended_with(0);
    // Now that it is right, it is to stay so.
    fs::remove_file(case.0.path(TEST)).expect("it was written");
    let ran =
        case.write("mended", &[]).ended_with(0).says(&["warning: ", "mended.js is not the code that the node ran"]);
    assert!(!ran.stdout.contains("monday.incident\n"), "it was there: {}", ran.stdout);
    case.check("mended").ended_with(0);
    let expected = r####"state.words[1] is "###", expected "***""####;
    let worse = fixed.replace("***", "###");
    case.check_with("worse", "...state.words, word", &worse).ended_with(1).prints(&[expected]);
}

#[test]
fn part_of_an_incident_can_become_a_test() {
    let case = Case::new("regression-part", &["one", "two", "three"]);
    let expected = "--to 4 is not in the incident: it covers indexes 0 to 3; --uncommitted";
    case.write("app", &["--to", "4"]).ended_with(2).says(&[expected]);
    assert!(!case.0.0.join("tests").exists());
    case.write("app", &["--to", "2"]).ended_with(0);
    case.check("app").ended_with(0).prints(&["2 actions, all as expected"]);
    // By hand: what a state has to be, without a digest.
    let edit = |from: &str, to: &str| {
        let text = case.0.read(TEST);
        let digest = text.lines().nth(2).and_then(|line| line.split_once(r#""digest":""#)).map(|(_, rest)| &rest[..32]);
        let text = digest.map_or(text.clone(), |digest| text.replace(&format!(r#""digest":"{digest}","#), ""));
        assert!(text.contains(from), "{text}");
        case.0.write(TEST, text.replace(from, to));
    };
    edit(r#"["one","two"]"#, r#"["one","zwei"]"#);
    case.check("app").ended_with(1).prints(&[r#"state.words[1] is "two", expected "zwei""#]);
    edit(r#"["one","zwei"]"#, r#"["one","two"]"#);
    case.check("app").ended_with(0);
    edit(r#""word":"two"}"#, r#""word":"zwei"}"#);
    let expected = r#"{"type":"APPEND","word":"zwei"}: the incident has a different action at this index: {"type":"APPEND","word":"two"}"#;
    case.check("app").ended_with(1).prints(&[expected]);
}

#[test]
fn invalid_tests_and_overwrites_are_refused() {
    let case = Case::new("regression-refused", &["one", "two", ""]);
    let expected =
        "monday.incident: the incident contains no action after its snapshot at index 2, so there is nothing to test: ";
    case.write("app", &[]).ended_with(2).says(&[expected]);
    assert!(!case.0.0.join("tests").exists());
    case.write("app", &["--state"]).refused_with(&["cannot be used with"]);

    let case = Case::new("regression-refused", &["one"]);
    case.write("app", &[]).ended_with(0);
    let expected = "already exists and is never overwritten; delete it";
    case.write("app", &[]).refused_with(&["monday.replay.jsonl: ", expected]);
    let test = case.0.read(TEST);
    fs::remove_file(case.0.path(TEST)).expect("it was written");
    let kept = case.0.write("tests/monday.incident", "mine");
    let expected = "monday.incident: already exists with other contents and is never overwritten";
    case.write("app", &[]).refused_with(&[expected]);
    assert_eq!(case.0.read("tests/monday.incident"), "mine");

    let refused = |text: &str, part: &str| {
        case.0.write(TEST, text);
        case.check("app").refused_with(&[part]);
    };
    refused(&test, "monday.incident: this is not a conflux incident file");
    fs::remove_file(&kept).expect("it was written");
    refused(&test, "tests/monday.incident: No such file");
    refused("", "monday.replay.jsonl:1: this is not a replay test");
    refused("{\"index\":1}\n", "monday.replay.jsonl:1: this is not a replay test: its first line has no \"replay\"");
    refused(&test.replace("\"action\"", "\"axtion\""), "jsonl:2: unknown key \"axtion\"");
    refused(&test.replace("\"digest\":\"", "\"digest\":\"x"), "jsonl:1: \"digest\" is invalid");
    refused(&format!("{test}{{\n"), "jsonl:3: EOF while parsing");
    // The incident of another day.
    let other = Case::new("regression-other", &["zero", "", "one"]);
    case.0.write(TEST, &test);
    fs::copy(other.0.path("monday.incident"), &kept).expect("it is written");
    let expected = ["jsonl:1: at index 0, where the replay begins: ", "belong to this test?"];
    case.check("app").ended_with(1).prints(&expected);
}

//! Tests that a closed or full standard output causes no panic and is reported correctly.

use crate::common::{TestDir, closed, conflux, conflux_into, container, full};

#[test]
fn closed_output_exits_quietly_and_full_output_is_reported() {
    let place = TestDir::new("output");
    let app = container("words.js");
    let node = ["node", &app, "--id", "a", "--cluster-size", "1", "--listen", "127.0.0.1:0", "--in-memory", "--check"];
    for (run, output) in [("closed", closed as fn() -> _), ("full", full)] {
        let init = place.path(&format!("{run}-app"));
        let tls = place.path(&format!("{run}-tls"));
        for (arguments, input, has_answers) in [
            (&["dev", &app][..], "append \"a\"\nappend \"b\"\n", true),
            (&["check", &app, "-"], "append \"a\"\nappend foo\n", true),
            (&["bench", "--callers", "1", "--performs", "100", "--nodes", "1"], "", true),
            (&["bench", "--callers", "1", "--performs", "100", "--nodes", "1", "--json"], "", true),
            (&["init", &init], "", false),
            (&["tls", "init", &tls, "--names", "a"], "", false),
            (&node, "", false),
            (&["--help"], "", false),
        ] {
            let ran = conflux_into(arguments, input, output());
            assert!(!ran.stderr.contains("panicked"), "{arguments:?}: {}", ran.stderr);
            match (run, has_answers) {
                ("full", _) => ran.ended_with(1).says(&["standard output cannot be written: "]),
                // Lines of `dev` took effect, and nobody has the answers, as nobody has what `check` and `bench` found.
                (_, true) => ran.ended_with(141),
                // The others had nothing to say that matters.
                (_, false) => ran.ended_with(0),
            };
        }
    }
    // What was announced is done.
    assert_eq!(place.names("closed-app"), ["AGENTS.md", "README.md", "app.js", "conflux.d.ts", "lines.txt"]);
}

#[test]
fn every_input_has_a_size_limit() {
    conflux(&["dev", "/dev/zero"], "").refused_with(&["/dev/zero", "must be a regular file"]);
    conflux(&["check", &container("words.js"), "/dev/zero"], "")
        .ended_with(1)
        .prints(&["the input is not a list of lines"]);
}

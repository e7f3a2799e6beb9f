//! Tests that messages use the words of their reader.

use crate::common::{Node, TestDir, conflux};

const SHOP: &str = "
    export const initialState = { items: [] }
    export const mutations = {
      list({ state }, item) { state.items.push(item) },
      spin() { for (;;); },
      later() { setTimeout(() => {}, 1) },
      setting({ state }) { state.home = process.env.HOME },
      file({ state }) { state.path = __dirname },
      reset() { initialState.items = [] },
      copy: ({ state }) => ({ ...state, items: [1] }),
      flood({ state }) { state.text = 'x'.repeat(4e6) },
    }
    export const internalMutations = { clear({ state }) { state.items = [] } }
    export const views = { now: () => Date.now() }
    export const revealing = ['gone']
";

/// Lines that fail, each with a part of its message.
const MISTAKES: [(&str, &str); 14] = [
    ("lst 1", "did you mean list?"),
    ("unheard_of", "choose one of"),
    ("as u1 clear", "is internal"),
    ("as u1", "must follow the user"),
    ("@a", "nothing follows"),
    ("list(1)", "without parentheses"),
    ("spin", "spin ran longer than"),
    ("later", "setTimeout is not defined"),
    ("setting", "process is not defined"),
    ("file", "__dirname is not defined"),
    ("reset", "is read-only"),
    ("copy", "returned a changed copy"),
    ("flood", "made a patch of"),
    (":view u1 now", "in a view"),
];

#[track_caller]
fn assert_suits_mutations(text: &str) {
    let lowercase = text.to_lowercase();
    for word in lowercase.split(|letter: char| !letter.is_alphabetic()) {
        assert!(!["method", "methods", "reduce", "reducer", "reducers", "wake"].contains(&word), "{word}: {text}");
    }
}

#[test]
fn the_author_of_mutations_reads_no_other_terms() {
    let place = TestDir::new("wording");
    let app = place.write("shop.js", SHOP);
    let lines = MISTAKES.map(|(line, _)| line).join("\n");
    let dev = conflux(&["dev", &app, "--nodes", "1"], &lines).ended_with(1).says(&["\"revealing\" names \"gone\""]);
    assert_suits_mutations(&dev.stderr);
    let answers = dev.answers();
    assert_eq!(answers.len(), MISTAKES.len(), "{}", dev.stdout);
    for (answer, (line, part)) in answers.iter().zip(MISTAKES) {
        let message = answer["failed"].as_str().or(answer["error"].as_str()).unwrap_or_default();
        assert!(message.contains(part), "{line}: {answer}");
        assert_suits_mutations(message);
    }

    let node = Node::start(&app, &[]);
    assert_suits_mutations(&node.ask(&["perform", "lst"]).says(&["did you mean list?"]).stderr);
    assert_suits_mutations(&conflux(&["check", &app], "").says(&["nothing was called"]).stderr);
}

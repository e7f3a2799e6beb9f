//! The version number of the script semantics, called the rules.

/// The version of the script semantics (the "rules") for scripts without Immer.
///
/// Increment this whenever the same script may produce different results, such as after a change to QuickJS, `libm` or
/// this crate's JavaScript. It is part of a script's identity, so nodes with different rules refuse each other instead
/// of silently diverging. `tests/fixtures/rules.txt` holds the current results, and the test below fails if one
/// changes.
///
/// Under rules 2, a reducer's writes to its state take effect. Under rules 1, they threw an error.
pub(crate) const RULES: u32 = 2;

/// The version of the script semantics for scripts that contain Immer: a reducer that returns a state sees an immutable
/// one, as in Redux. Under [`RULES`], Immer changed the state in place. A cluster keeps its version until its next
/// upgrade.
pub(crate) const IMMER_RULES: u32 = 3;

/// The version of the script semantics for scripts that export `rooms = true`. It includes [`IMMER_RULES`]. Under
/// earlier versions, that export is the script's own.
pub(crate) const ROOM_RULES: u32 = 4;

/// The version of the script semantics for scripts that export `mutations` or `internalMutations`. It includes [`ROOM_RULES`].
/// Under earlier versions, those exports are the script's own.
pub(crate) const MUTATION_RULES: u32 = 5;

/// The version of the script semantics for scripts that export `beforeMutation`. It includes [`MUTATION_RULES`]. Under earlier
/// versions, that export is the script's own.
pub(crate) const GUARD_RULES: u32 = 6;

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;
    use std::process::Command;
    use std::time::Duration;
    use std::{env, fs};

    use conflux_core::{BatchContext, Container, Context, Index, Stamps};
    use serde_json::{Value, json};

    use super::RULES;
    use crate::{Options, ScriptContainer};

    /// Expressions and their results, which depend on the engine, its tables, `libm` or the prelude. `**` appears
    /// only with integers: see `docs/reference/determinism.md`.
    const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/rules.txt");
    const SEPARATOR: &str = "  =>  ";

    /// Runs `body` as a method that returns a list of strings.
    fn run(body: &str) -> Vec<String> {
        let text = format!(
            "export const initialState = 0\nexport const reduce = s => s\nexport const methods = {{ go({{ random }}) {{ {body} }} }}"
        );
        // A busy machine could hit the default time limits.
        let hour = Duration::from_secs(3600);
        let options = Options { method_time: hour, load_time: hour, ..Options::default() };
        let container = ScriptContainer::from_sources("rules.js", [("rules.js", text.as_str())], options).unwrap();
        let stamps = Stamps { time_ms: 1_700_000_000_123, elapsed: Duration::ZERO };
        let origin = Context::for_tests().origin();
        let context = BatchContext { base: Index(0), stamps, seed: 7 }.deciding(0, Index(1), &origin);
        let method = container.method("go", vec![]).unwrap();
        let action = container.decide(&container.initial(), method, &context).unwrap().unwrap();
        serde_json::from_str(action.json()).unwrap()
    }

    /// Returns one line per expression, with its result.
    fn results(expressions: &[&str]) -> String {
        let list: Vec<String> = expressions.iter().map(|expression| format!("() => ({expression})")).collect();
        let run = run(&format!(
            "return [{}].map((f) => {{ try {{ const it = f(); return typeof it === 'object' ? JSON.stringify(it) : Object.is(it, -0) ? '-0' : \
             String(it) }} catch (error) {{ return String(error) }} }})",
            list.join(",\n")
        ));
        expressions.iter().zip(run).fold(String::new(), |mut all, (expression, result)| {
            writeln!(all, "{expression}{SEPARATOR}{}", json!(result)).unwrap();
            all
        })
    }

    #[test]
    fn results_match_the_golden_file_of_the_rules() {
        let kept = fs::read_to_string(GOLDEN).unwrap();
        let (head, golden) = kept.split_once('\n').unwrap();
        let expressions: Vec<_> = golden.lines().map(|line| line.split_once(SEPARATOR).unwrap().0).collect();
        let results = results(&expressions);
        if golden == results && head == format!("rules {RULES}") {
            return;
        }
        if env::var_os("CONFLUX_WRITE_RULES").is_some() {
            assert_ne!(head, format!("rules {RULES}"), "results changed: raise RULES in src/rules.rs first");
            return fs::write(GOLDEN, format!("rules {RULES}\n{results}")).unwrap();
        }
        let changed: Vec<_> = results.lines().filter(|line| !golden.lines().any(|kept| kept == *line)).collect();
        panic!(
            "scripts come to other results than by {head:?}; nodes that differ in that must refuse each other.\n\
             If it is meant: raise RULES in src/rules.rs, and run this test with CONFLUX_WRITE_RULES=1.\n{}",
            changed.join("\n")
        );
    }

    /// Generates ordinary and unusual date strings from the tokens that the engine recognizes.
    const DATES: &str = r"
        const parts = ['1', '01', '2020', '2020-01-01', '-', '/', '+', '00', ' ', ' ', ' ', 'Jan', 'January', 'x', 'T10:00', '10:00', ':30',
          '.5', 'Z', ' Z', 'GMT', ' GMT', ' UTC', 'EST', '+0200', '-0200', '+02:00', ' PM', 'AM', '(', ')', ' (x)', '\0', ',', 'Wed', 'é', ' '.repeat(60)]
        const all = []
        for (let i = 0; i < 20000; i++) {
          let text = ''
          for (let n = 1 + Math.floor(random() * 7); n > 0; n--) text += parts[Math.floor(random() * parts.length)]
          const time = Date.parse(text)
          if (!Number.isNaN(time)) all.push(JSON.stringify(text) + ' ' + time)
        }
        return [...all, String(new Date(2020, 6, 1)), new Date(0).toLocaleString(), String(new Date('2020-07-01T00:00').getHours())]";

    #[test]
    fn no_result_depends_on_the_time_zone() {
        const ZONE: &str = "CONFLUX_TEST_ZONE";
        let here = run(DATES);
        assert!(here.len() > 500, "{}", here.len());
        if let Some(file) = env::var_os(ZONE) {
            return fs::write(file, json!(here).to_string()).unwrap();
        }
        for (nth, zone) in ["XXX-9", "YYY3:30"].into_iter().enumerate() {
            let file = env::temp_dir().join(format!("conflux-zone-{}-{nth}", std::process::id()));
            let name = format!("{}::no_result_depends_on_the_time_zone", module_path!().split_once("::").unwrap().1);
            let mut test = Command::new(env::current_exe().unwrap());
            let done = test.args(["--exact", &name]).env("TZ", zone).env(ZONE, &file).output().unwrap();
            assert!(done.status.success(), "{done:?}");
            let there: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
            fs::remove_file(&file).unwrap();
            let there: Vec<String> = serde_json::from_value(there).unwrap();
            let differ: Vec<_> = there.iter().filter(|line| !here.contains(line)).take(20).collect();
            assert_eq!(there, here, "{differ:#?}");
        }
    }
}

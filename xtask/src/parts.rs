//! Runs a long command, `full` or `soak`, whose parts can be selected.

use std::fmt::Write as _;
use std::path::Path;
use std::time::SystemTime;

use crate::steps::{Failure, Steps};
use crate::{tools, workspace};

/// A year.
const MINUTES_MAX: f64 = 525_600.0;

/// A command that consists of parts.
pub(crate) struct Suite {
    pub(crate) name: &'static str,
    /// The help before the list of parts.
    pub(crate) purpose: &'static str,
    /// The help after that list.
    pub(crate) usage: &'static str,
    pub(crate) parts: &'static [Part],
    /// The default of `--minutes`, or `None` if the amount of work is fixed.
    pub(crate) minutes: Option<f64>,
}

pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) work: fn(&Path, &Options) -> Result<(), Failure>,
}

pub(crate) struct Options {
    /// For how long seeds are run.
    pub(crate) minutes: f64,
    pub(crate) first_seed: u64,
    /// The parts to run, in order.
    parts: Vec<&'static Part>,
}

impl Suite {
    pub(crate) fn help(&self) -> String {
        let mut help = format!("{} All parts run, even if one fails:\n\n", self.purpose);
        for Part { name, about, .. } in self.parts {
            let _ = writeln!(help, "  {name:<14} {about}");
        }
        help + "\n" + self.usage
    }

    pub(crate) fn parse(&self, words: &[&str]) -> Result<Options, String> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let mut options = Options {
            minutes: self.minutes.unwrap_or_default(),
            first_seed: now.as_secs() * 1000,
            parts: self.parts.iter().collect(),
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
            match *word {
                "--minutes" if self.minutes.is_some() => options.minutes = minutes(value()?)?,
                "--only" => {
                    options.parts = value()?.split(',').map(|name| self.part(name)).collect::<Result<_, _>>()?
                }
                "--from" => {
                    let seed = value()?;
                    options.first_seed = seed.parse().map_err(|_| format!("--from must be a seed; got {seed:?}"))?;
                }
                other => return Err(format!("there is no option {other:?}")),
            }
        }
        Ok(options)
    }

    fn part(&self, name: &str) -> Result<&'static Part, String> {
        let names = Vec::from_iter(self.parts.iter().map(|part| part.name)).join(", ");
        let found = self.parts.iter().find(|part| part.name == name);
        found.ok_or_else(|| format!("--only accepts {names}; got {name:?}"))
    }

    /// Returns the names of the parts that `--only` has excluded.
    fn left_out(&self, options: &Options) -> Vec<&'static str> {
        let is_selected = |name: &str| options.parts.iter().any(|part| part.name == name);
        self.parts.iter().map(|part| part.name).filter(|name| !is_selected(name)).collect()
    }

    /// Runs the selected parts, even if one fails, and returns whether all passed.
    pub(crate) fn run(&self, root: &Path, options: &Options) -> bool {
        let mut steps = Steps::new(root, 2 + options.parts.len(), true);
        steps.step("set-up", tools::set_up);
        steps.step("build", workspace::build);
        for Part { name, work, .. } in &options.parts {
            steps.step(name, |root| work(root, options));
        }
        let has_passed = steps.finish();
        let left_out = self.left_out(options);
        if !left_out.is_empty() {
            println!("not run, because of --only: {}", left_out.join(", "));
        }
        has_passed
    }
}

fn minutes(text: &str) -> Result<f64, String> {
    let minutes = text.parse().ok().filter(|minutes: &f64| *minutes > 0.0 && *minutes <= MINUTES_MAX);
    minutes.ok_or_else(|| format!("--minutes must be above 0, and at most {MINUTES_MAX}; got {text:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUITE: Suite = Suite {
        name: "suite",
        purpose: "",
        usage: "",
        parts: &[
            Part { name: "one", about: "", work: |_, _| Ok(()) },
            Part { name: "two", about: "", work: |_, _| Ok(()) },
        ],
        minutes: None,
    };

    #[test]
    fn the_parts_that_only_excludes_are_named() {
        let left_out = |words: &[&str]| SUITE.parse(words).map(|options| SUITE.left_out(&options));
        assert_eq!(left_out(&[]), Ok(vec![]));
        assert_eq!(left_out(&["--only", "two"]), Ok(vec!["one"]));
        assert_eq!(left_out(&["--only", "all"]), Err(r#"--only accepts one, two; got "all""#.into()));
    }

    #[test]
    fn a_suite_of_fixed_work_refuses_minutes() {
        assert_eq!(SUITE.parse(&["--minutes", "1"]).err().as_deref(), Some(r#"there is no option "--minutes""#));
    }
}

//! The table that says what each route does with each finding. `docs/reference/upgrades.md` shows it.

use self::Verdict::{Confirm, Ignore, Print, Refuse};

/// A way in which a state meets new code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// `conflux upgrade`, and its dry run.
    Command,
    /// All voters were restarted with a new script.
    Restart,
    /// An edit under `conflux dev --watch`.
    Edit,
    /// A restore or a recovery with `--changed`.
    Changed,
    /// An import of rooms that other code has written.
    Import,
}

/// The consequence of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// The route does not look for it.
    Ignore,
    /// The route reports it, and continues.
    Print,
    /// The route stops, unless it is forced.
    Confirm,
    /// The route stops.
    Refuse,
}

macro_rules! topics {
    ($($topic:ident $verdicts:tt $description:literal,)*) => {
        /// A class of findings, and a row of the table.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Topic {
            $(#[doc = $description] $topic,)*
        }

        /// Each topic, with its verdicts in the order of [`Route`], and its description.
        const TABLE: &[(Topic, [Verdict; 5], &str)] = &[$((Topic::$topic, $verdicts, $description),)*];
    };
}

topics! {
    // topic            command  restart edit    changed  import
    Impossible         [Refuse,  Refuse, Refuse, Refuse,  Refuse]  "`migrate` fails, a room has no kind, or sleeping rooms cannot be converted.",
    LowerVersion       [Refuse,  Refuse, Refuse, Refuse,  Refuse]  "A `version` falls.",
    DuplicateValue     [Refuse,  Refuse, Refuse, Refuse,  Refuse]  "Two rows would share a [unique value](#unique-values).",
    NoWayBack          [Refuse,  Refuse, Refuse, Ignore,  Ignore]  "The code has run before an upgrade that converted the state.",
    OtherApplication   [Refuse,  Refuse, Refuse, Print,   Ignore]  "The code has no function in common with the earlier code, or turns rooms on or off.",
    IgnoredVersion     [Confirm, Refuse, Print,  Confirm, Ignore]  "The code has a new `version`, but no `migrate`.",
    SkippedMigration   [Confirm, Refuse, Print,  Confirm, Confirm] "`migrate` would change the state, but would not get the version that it waits for.",
    RepeatedMigration  [Confirm, Refuse, Print,  Confirm, Confirm] "`migrate` would convert a state twice. Without kinds, that includes the next upgrade.",
    LostValues         [Confirm, Refuse, Print,  Confirm, Confirm] "`migrate` removes values, or `sortRoom` drops rooms.",
    RenamedKey         [Confirm, Refuse, Print,  Confirm, Confirm] "A key of `initialState` has another name, and its data stays under the old one.",
    ChangedType        [Confirm, Refuse, Print,  Confirm, Confirm] "A part of the state would have another type than the code expects.",
    MissingField       [Confirm, Refuse, Print,  Confirm, Confirm] "The state would lack a new nested field of `initialState`, or a new required field of its type.",
    EmptiedTable       [Confirm, Refuse, Print,  Confirm, Confirm] "A table would lose all its rows, or a column all its values.",
    BrokenInvariant    [Confirm, Refuse, Print,  Confirm, Refuse]  "The invariant would fail.",
    FailingAgenda      [Confirm, Refuse, Print,  Confirm, Refuse]  "`ended`, or the code that lists timers, effects or present users, would fail.",
    LostWork           [Confirm, Refuse, Print,  Confirm, Ignore]  "A timer, an open effect or a job would vanish.",
    LostMutation       [Confirm, Refuse, Print,  Confirm, Refuse]  "A timer, an open effect or a job names a removed mutation, or a job loses its table or index.",
    MovedParameter     [Confirm, Refuse, Print,  Confirm, Print]   "A parameter has moved to another position.",
    FailingView        [Confirm, Refuse, Print,  Print,   Ignore]  "A view would fail.",
    ChangedView        [Confirm, Refuse, Ignore, Print,   Ignore]  "A view is removed, or its result loses a field or changes a type.",
    RemovedFunction    [Confirm, Refuse, Ignore, Print,   Ignore]  "A mutation or a method is removed, except by a rollback.",
    BrokenContract     [Confirm, Refuse, Ignore, Print,   Ignore]  "The contract would break old pages.",
    IgnoredActions     [Confirm, Refuse, Ignore, Ignore,  Ignore]  "A reducer would ignore a type of recent action.",
    RejectedCalls      [Confirm, Refuse, Ignore, Ignore,  Ignore]  "Calls that `--audit` has recorded as accepted would be rejected.",
    Untried            [Confirm, Refuse, Ignore, Print,   Ignore]  "An error has kept sleeping rooms, actions or calls from being tried.",
    Irreversible       [Print,   Refuse, Ignore, Ignore,  Ignore]  "The upgrade converts the state, so the earlier code cannot continue with it.",
    RebuiltTable       [Print,   Ignore, Ignore, Ignore,  Ignore]  "A table is built beforehand, because it is new or its declaration changes.",
}

impl Route {
    /// Returns what this route does with the findings of a topic.
    #[must_use]
    pub fn verdict(self, topic: Topic) -> Verdict {
        let (_, verdicts, _) = TABLE[topic as usize];
        verdicts[self as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_shows_the_table() {
        let word = |verdict| match verdict {
            Ignore => "",
            Print => "prints",
            Confirm => "`--force`",
            Refuse => "refuses",
        };
        let rows = TABLE.iter().map(|(_, verdicts, text)| format!("| {text} | {} |\n", verdicts.map(word).join(" | ")));
        let rows = String::from_iter(rows);
        assert!(include_str!("../../../../docs/reference/upgrades.md").contains(&rows), "the page must have:\n{rows}");
    }
}

//! Compares the contracts of two scripts.
//!
//! A *contract* lists the shapes of the arguments and results of everything that a page can call. `conflux contract` derives
//! it from a container's TypeScript types, and the bundler puts it into the script. `docs/reference/contracts.md` has the rules.

mod shape;
mod state;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use self::shape::{Shape, Side};
pub(super) use self::state::{Mismatch, StateTypes, type_name};

/// The version of the format that this release reads.
const FORMAT: u32 = 1;

/// A report names at most this many breaks. One changed type can occur in every function.
const BREAKS_MAX: usize = 100;

/// The name that stands for all functions of a table whose type does not list them.
const ANY_NAME: &str = "*";

const UNCHECKED: &str = "the types of arguments and results";

const DROPPED: &str = "the running script has a contract, but the new one has none, or one that is older than its files: run \
    `npx conflux contract APP.ts`, and try again";

#[derive(Deserialize)]
struct Contract {
    format: u32,
    calls: Functions,
    views: Functions,
    signals: Functions,
    /// The type of the state, by `kind/` or by the empty name. The contracts of 0.1.14 lack it.
    #[serde(default)]
    states: BTreeMap<String, Shape>,
}

/// Functions by name. With kinds of room, a name is `kind/name`.
type Functions = BTreeMap<String, Function>;

#[derive(Deserialize)]
struct Function {
    args: Shape,
    value: Shape,
}

/// The result of comparing two contracts.
#[derive(Debug, Default)]
pub(crate) struct ContractFindings {
    /// The changes that would break an old page, or a call that waits on a device.
    pub(crate) breaks: Vec<String>,
    /// Descriptions of what was not compared.
    pub(crate) skipped: Vec<String>,
    /// The views whose values were compared completely, in every kind of room that has them.
    pub(crate) typed_views: BTreeSet<String>,
}

impl ContractFindings {
    pub(super) fn skipping(reason: &str) -> ContractFindings {
        ContractFindings { skipped: vec![format!("{UNCHECKED}, because {reason}")], ..ContractFindings::default() }
    }
}

impl Contract {
    fn parse(text: &str) -> Option<Contract> {
        conflux_core::plain_json::from_str(text).ok().filter(|contract: &Contract| contract.format == FORMAT)
    }

    /// Returns each table, with the noun for its functions.
    fn tables(&self) -> [(&'static str, &Functions); 3] {
        [("call", &self.calls), ("view", &self.views), ("signal", &self.signals)]
    }
}

impl Function {
    fn is_typed(&self) -> bool {
        !self.args.has_any() && !self.value.has_any()
    }

    /// Lists the changes from this function to `new` that an old page would notice.
    fn breaks(&self, new: &Function) -> Vec<String> {
        let mut breaks = shape::misfits(&self.args, &new.args, "args", Side::Argument);
        // A page has no use for the result of a function that returns nothing.
        if !self.value.is_absent() {
            breaks.extend(shape::misfits(&new.value, &self.value, "value", Side::Value));
        }
        breaks
    }
}

/// Compares the contract of the running script with that of a new one. Both are JSON.
pub(crate) fn compare(running: Option<&str>, new: Option<&str>) -> ContractFindings {
    match (running, new) {
        (None, None) => ContractFindings::skipping("the script has no contract: see `npx conflux contract --help`"),
        (None, Some(_)) => ContractFindings::skipping("the running script has no contract"),
        (Some(_), None) => ContractFindings { breaks: vec![DROPPED.into()], ..ContractFindings::default() },
        (Some(running), Some(new)) => match Contract::parse(running).zip(Contract::parse(new)) {
            Some((running, new)) => compare_parsed(&running, &new),
            None => ContractFindings::skipping("a contract is damaged, or from a later release of conflux"),
        },
    }
}

/// Returns the types of the states that differ between two contracts, by kind.
pub(super) fn state_types(running: Option<&str>, new: Option<&str>) -> BTreeMap<Option<String>, StateTypes> {
    let [mut earlier, later] =
        [running, new].map(|text| text.and_then(Contract::parse).map(|it| it.states).unwrap_or_default());
    let mut changed = BTreeMap::new();
    for (prefix, next) in later {
        let earlier = earlier.remove(&prefix);
        if earlier.as_ref() != Some(&next) {
            changed.insert(prefix.strip_suffix('/').map(str::to_owned), StateTypes { earlier, next });
        }
    }
    changed
}

fn compare_parsed(running: &Contract, new: &Contract) -> ContractFindings {
    let mut breaks = Vec::new();
    let mut untyped = BTreeSet::new();
    for ((noun, old_table), (_, new_table)) in running.tables().into_iter().zip(new.tables()) {
        for (name, old) in old_table {
            let Some(new) = new_table.get(name).or_else(|| new_table.get(&any_name_beside(name))) else {
                if own_name(name) == ANY_NAME {
                    // The table has gained its types, so its old functions are not known.
                    untyped.insert(name.as_str());
                } else {
                    breaks.push(format!("the {noun} {name} would break old pages: it is gone"));
                }
                continue;
            };
            let changes = old.breaks(new).into_iter();
            breaks.extend(changes.map(|change| format!("the {noun} {name} would break old pages: {change}")));
            if !old.is_typed() || !new.is_typed() {
                untyped.insert(name);
            }
        }
    }
    if breaks.len() > BREAKS_MAX {
        let unnamed = breaks.split_off(BREAKS_MAX).len();
        breaks.push(format!("{unnamed} further changes would break old pages"));
    }

    let mut skipped = Vec::new();
    if !untyped.is_empty() {
        let names = Vec::from_iter(untyped).join(", ");
        skipped.push(format!("the parts of these functions that have no type, or a recursive one: {names}"));
    }
    ContractFindings { breaks, skipped, typed_views: typed_views(running, new) }
}

/// Returns the names of the views whose values are completely typed in both contracts, without their kinds.
fn typed_views(running: &Contract, new: &Contract) -> BTreeSet<String> {
    let names_with = |has_any: bool| {
        let views = running.views.iter().chain(&new.views);
        BTreeSet::from_iter(views.filter(|(_, view)| view.value.has_any() == has_any).map(|(name, _)| own_name(name)))
    };
    let untyped = names_with(true);
    if untyped.contains(ANY_NAME) {
        return BTreeSet::new();
    }
    names_with(false).difference(&untyped).map(|name| (*name).to_owned()).collect()
}

/// Returns a name without its kind.
fn own_name(name: &str) -> &str {
    name.split_once('/').map_or(name, |(_, own)| own)
}

/// Returns [`ANY_NAME`] with the kind of `name`.
fn any_name_beside(name: &str) -> String {
    let kind = &name[..name.len() - own_name(name).len()];
    format!("{kind}{ANY_NAME}")
}

/// Fuzzing hook: compares two contracts, of which the first must not break itself.
pub fn fuzz_contracts(running: &str, new: &str) {
    compare(Some(running), Some(new));
    let state = conflux_core::plain_json::from_str(running).unwrap_or_default();
    for types in state_types(Some(running), Some(new)).values() {
        types.new_required_fields();
        types.new_mismatches(&state, &state);
    }
    assert_eq!(compare(Some(running), Some(running)).breaks, Vec::<String>::new());
}

//! Compares what two versions of the code declare. These checks need no state.

use conflux_core::Container;
use conflux_core::addressing::{kinds, methods_beyond};
use conflux_core::conversion::Conversion;
use conflux_core::sleep::has_mutations;

use crate::fit::finding::Finding;

/// Returns the author's word for the functions that callers perform.
fn noun_of(container: &impl Container) -> &'static str {
    if has_mutations(container) { "mutation" } else { "method" }
}

/// Fails if the new code has none of the earlier code's functions, which suggests a different application.
pub(crate) fn check_application<C: Container>(conversion: Conversion<'_, C>) -> Result<(), Finding> {
    let names = conversion.before.methods();
    if !names.is_empty() && !conversion.next.methods().iter().any(|name| names.contains(name)) {
        return Err(Finding::OtherApplication { noun: noun_of(conversion.before), names });
    }
    Ok(())
}

/// A rollback is exempt, because it must be quick, and removes only what the last deploys have added.
pub(super) fn removed_functions<C: Container>(conversion: Conversion<'_, C>) -> Option<Finding> {
    let names = methods_beyond(conversion.before, conversion.next);
    let is_loss = !names.is_empty() && !conversion.is_rollback;
    is_loss.then(|| Finding::RemovedFunctions { noun: noun_of(conversion.before), names })
}

pub(super) fn ignored_version<C: Container>(conversion: Conversion<'_, C>) -> Option<Finding> {
    let Conversion { before, next, is_rollback, .. } = conversion;
    let declared = next.runtime().ignored_version()?;
    let is_new = !is_rollback && kinds(next).is_empty() && before.runtime().ignored_version() != Some(declared);
    is_new.then(|| Finding::IgnoredVersion { declared, recorded: next.version() })
}

/// Returns the first moved parameter of each function.
pub(super) fn moved_parameters<C: Container>(conversion: Conversion<'_, C>) -> Vec<Finding> {
    let later = conversion.next.parameters();
    let first_moved = |(function, earlier): (String, Vec<Option<String>>)| {
        let later = later.get(&function)?;
        earlier.into_iter().enumerate().find_map(|(from, name)| {
            let parameter = name?;
            let to = later.iter().position(|name| name.as_ref() == Some(&parameter))?;
            (to != from).then(|| Finding::MovedParameter {
                function: function.clone(),
                parameter,
                from: from + 1,
                to: to + 1,
            })
        })
    };
    conversion.before.parameters().into_iter().filter_map(first_moved).collect()
}

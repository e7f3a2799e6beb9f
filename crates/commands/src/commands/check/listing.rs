//! Lists a container's public methods, internal methods and views.

use conflux_core::{Container, Payload, Random};

use crate::container::factory::view_names;

/// How many random calls are generated, at most, to find one that calls a given Rust method.
const SAMPLES: u64 = 2_000;

/// Returns the lines that list the container's methods and views, such as `views: mine, all`. Methods are split into
/// public and internal only if there are views, because end users cannot connect otherwise.
pub(super) fn of<C: Container>(container: &C) -> Vec<String> {
    let line = |what: &str, names: &[String]| match names {
        [] => format!("{what}: none"),
        names => format!("{what}: {}", names.join(", ")),
    };
    let views = view_names(container);
    if views.is_empty() {
        return vec![line("methods", &container.methods())];
    }
    let users = container.users();
    let (mut public, mut internal, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
    for name in container.methods() {
        match call_of(container, &name).map(|method| users.allows(&method).is_ok()) {
            Some(true) => public.push(name),
            Some(false) => internal.push(name),
            None => unknown.push(name),
        }
    }
    let mut lines = vec![line("methods", &public), line("internal methods", &internal)];
    if !unknown.is_empty() {
        lines.push(line("methods that may be public or internal (no arguments could be generated)", &unknown));
    }
    lines.push(line("views", &views));
    lines
}

/// Returns an example call of the method `name`, because access rules apply to calls and not to names. Tries empty
/// arguments, then random ones; returns `None` if neither works.
fn call_of<C: Container>(container: &C, name: &str) -> Option<C::Method> {
    container.method(name, Vec::new()).ok().or_else(|| {
        let mut samples = (0..SAMPLES).filter_map(|seed| <C::Method as Payload>::sample(&mut Random::new(seed)).ok());
        samples.find(|method| method.to_json().is_ok_and(|json| json.get(name).is_some()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::test_container::Words;

    #[test]
    fn a_rust_method_with_arguments_is_classified() {
        assert_eq!(
            of(&Words::default()),
            ["methods: append", "internal methods: clear, crash, hidden", "views: count"]
        );
    }
}

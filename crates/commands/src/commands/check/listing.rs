//! Lists a container's public methods, internal methods and views.

use conflux_core::addressing::{kinds, method_in};
use conflux_core::{Container, Payload, Random, RoomKind, RoomName};

use crate::container::factory::{call_noun, view_names};

/// How many random calls are generated, at most, to find one that calls a given Rust method.
const SAMPLES: u64 = 2_000;

/// Returns the lines that list the container's methods and views, such as `views: mine, all`. Methods are split into
/// public and internal only if the container has views, because end users cannot connect otherwise.
pub(super) fn of<C: Container>(container: &C) -> Vec<String> {
    let of_kind = |kind: &RoomKind| {
        let lines = lines(container, Some(&kind.room("r1")), kind.methods.clone(), &kind.views);
        Vec::from_iter(lines.iter().map(|line| format!("kind {}: {line}", kind.name)))
    };
    match kinds(container) {
        [] => lines(container, None, container.methods(), &view_names(container)),
        kinds => kinds.iter().flat_map(of_kind).collect(),
    }
}

/// `room` is one of the kind that has these methods and views, if there are kinds.
fn lines<C: Container>(container: &C, room: Option<&RoomName>, methods: Vec<String>, views: &[String]) -> Vec<String> {
    let line = |what: &str, names: &[String]| match names {
        [] => format!("{what}: none"),
        names => format!("{what}: {}", names.join(", ")),
    };
    let nouns = format!("{}s", call_noun(container));
    if views.is_empty() && kinds(container).iter().all(|kind| kind.views.is_empty()) {
        return vec![line(&nouns, &methods)];
    }
    let users = container.users();
    let mut public = Vec::new();
    let mut internal = Vec::new();
    let mut unknown = Vec::new();
    for name in methods {
        match call_of(container, room, &name).map(|method| users.allows(&method).is_ok()) {
            Some(true) => public.push(name),
            Some(false) => internal.push(name),
            None => unknown.push(name),
        }
    }
    let mut lines = vec![line(&nouns, &public), line(&format!("internal {nouns}"), &internal)];
    if !unknown.is_empty() {
        lines.push(line("calls that may be public or internal (no arguments could be generated)", &unknown));
    }
    lines.push(line("views", views));
    lines
}

/// Returns an example call of the method `name`, because access rules apply to calls and not to names. Tries empty
/// arguments, then random ones; returns `None` if neither works.
fn call_of<C: Container>(container: &C, room: Option<&RoomName>, name: &str) -> Option<C::Method> {
    if let Some((rooms, room)) = container.rooms().zip(room) {
        let is_it = |method: &C::Method| {
            rooms.room_of_method(method).is_some_and(|it| it.kind() == room.kind())
                && method.call_name().as_deref() == Some(name)
        };
        let mut samples =
            (0..SAMPLES).filter_map(|seed| conflux_core::container::sampled(container, &mut Random::new(seed)).ok()?);
        return method_in(container, Some(room), name, Vec::new()).ok().or_else(|| samples.find(is_it));
    }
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

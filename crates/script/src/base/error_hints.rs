//! Adds conflux-specific hints to the JavaScript engine's error messages.

/// Browser and Node.js globals that a container lacks, each with a reason or an alternative. They are absent rather
/// than throwing, so that feature detection in libraries works.
const ABSENT: &[(&str, &str)] = &[
    ("AbortController", ASYNC),
    ("AbortSignal", ASYNC),
    ("Atomics", "nothing runs beside a container"),
    ("Buffer", "it belongs to Node.js; state and actions are JSON"),
    ("EventSource", FETCH),
    ("FinalizationRegistry", COLLECTED),
    ("Intl", "for time zones, import 'conflux/zones'; for languages, store the plain value, and format it in the page"),
    ("SharedArrayBuffer", "nothing runs beside a container"),
    ("TextDecoder", BUNDLED),
    ("TextEncoder", BUNDLED),
    ("URL", BUNDLED),
    ("URLSearchParams", BUNDLED),
    ("WeakRef", COLLECTED),
    ("WebSocket", FETCH),
    ("Worker", "nothing runs beside a container"),
    ("XMLHttpRequest", FETCH),
    ("__dirname", FILES),
    ("__filename", FILES),
    ("clearInterval", ASYNC),
    ("clearTimeout", ASYNC),
    ("crypto", "it would differ between nodes; the context has `random` and `uuid`"),
    ("document", "a container runs inside a node, not in a browser"),
    ("exports", COMMONJS),
    ("fetch", FETCH),
    ("localStorage", "what is to be kept goes into the state"),
    ("module", COMMONJS),
    ("process", "it belongs to Node.js and would differ between nodes; pass what is needed as arguments of the call"),
    ("queueMicrotask", ASYNC),
    ("requestAnimationFrame", ASYNC),
    ("require", COMMONJS),
    ("sessionStorage", "what is to be kept goes into the state"),
    ("setImmediate", ASYNC),
    ("setInterval", ASYNC),
    ("setTimeout", ASYNC),
    ("window", "a container runs inside a node, not in a browser"),
];

const ASYNC: &str = "a container's functions are synchronous, nothing runs after they return; to act later, call \
                     `schedule` in a mutation";
const FETCH: &str = "a container cannot ask the outside world: fetch first, then perform with the result, or \
                     request an effect";
pub(crate) const BUNDLED: &str = "the npm package adds it to a script that uses it: run `npx conflux`";
const COLLECTED: &str = "when it lets go of a value differs between nodes; hold the value itself";
const COMMONJS: &str = "this file is an ES module: use import and export";
const FILES: &str = "a container cannot read files; pass what is needed as arguments of the call";

const FROZEN: &str = "this code cannot change the state, or the value is not part of it. Actions, initialState, globals and `this` are \
                      frozen: store a structuredClone of a value that is to change";

/// Returns the names of the browser and Node.js globals that scripts must not see, to delete from the global object.
pub(crate) fn absent() -> impl Iterator<Item = &'static str> {
    ABSENT.iter().map(|(name, _)| *name)
}

pub(crate) fn explain(message: &str) -> String {
    match explanation(message) {
        Some(more) => format!("{message} ({more})"),
        None => message.to_owned(),
    }
}

fn explanation(message: &str) -> Option<&'static str> {
    if let Some(before) = message.strip_suffix(" is not defined") {
        let name = before.rsplit([' ', '\'']).find(|part| !part.is_empty())?;
        return ABSENT.iter().find(|(absent, _)| *absent == name).map(|(_, why)| *why);
    }
    let frozen = [
        "is read-only",
        "object is not extensible",
        "read only property",
        "could not delete property",
        "no setter for property",
        "Cannot assign to read only",
    ];
    if message.contains("TypeError") && frozen.iter().any(|part| message.contains(part)) && !message.contains("frozen")
    {
        return Some(FROZEN);
    }
    message
        .contains("Maximum call stack size exceeded")
        .then_some("it recursed too deep for the stack that scripts have")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_messages_are_explained() {
        assert!(explain("append: ReferenceError: setTimeout is not defined").contains("synchronous"));
        assert!(explain("append: ReferenceError: 'fetch' is not defined").contains("fetch first"));
        assert!(explain("reduce: TypeError: 'x' is read-only").contains("this code cannot change the state"));
        assert_eq!(explain("x is not defined"), "x is not defined");
        assert!(absent().is_sorted());
    }
}

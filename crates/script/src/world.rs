//! The prelude, called `world` in the code: this crate's JavaScript, which each heap evaluates before any user
//! code.

/// The source of one function that takes the `host` object and returns the functions that Rust calls. The files
/// share one scope, and are ordered by the dependencies of their `const`s.
pub(crate) const TEXT: &str = concat!(
    "(function (host) {\n'use strict';\n",
    include_str!("world/standard.js"),
    include_str!("world/turn.js"),
    include_str!("world/values.js"),
    include_str!("world/drafts.js"),
    include_str!("world/spread.js"),
    include_str!("world/complaint.js"),
    include_str!("world/failure.js"),
    include_str!("world/batch.js"),
    include_str!("world/container.js"),
    include_str!("world/modules.js"),
    include_str!("world/math.js"),
    include_str!("world/date.js"),
    include_str!("world/clone.js"),
    include_str!("world/console.js"),
    include_str!("world/frozen.js"),
    "return { holds, nextWake, invent, adopt, notInitial, run, trace, methods, methodContext, exported, plainThis, reduce, clock,\n",
    "  returned, threw, broke, unsettled, changeIsLost, draftState, plainList, shift, unshift, splice,\n",
    "  slice, concat, whereAmI, keep, seal, sealText, get plain() { return plain; }, get migrate() { return migrator; } };\n",
    "})",
);

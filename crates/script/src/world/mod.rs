//! The prelude, called `world` in the code: this crate's JavaScript, which each heap evaluates before any user
//! code.

pub(crate) mod math;
pub(crate) mod memory;
pub(crate) mod watchdog;

/// The source of one function that takes the `host` object and returns the functions that Rust calls. The files
/// share one scope, and are ordered by the dependencies of their `const`s.
pub(crate) const TEXT: &str = concat!(
    "(function (host) {\n'use strict';\n",
    include_str!("standard.js"),
    "const rules = ((module) => {\n",
    include_str!("../exports.js"),
    "return module.exports;\n})({});\n",
    include_str!(concat!(env!("OUT_DIR"), "/json-rules.js")),
    "const { MESSAGES, MESSAGE_MAX: MESSAGE_LENGTH_MAX, boundedJson, causesText, resultProblem, thrownObjectText } = ((module) => {\n",
    include_str!("../call-rules.js"),
    "return module.exports;\n})({});\n",
    "const scheduling = ((module) => {\n",
    include_str!("../schedule.js"),
    "return module.exports;\n})({});\n",
    "const printing = ((module) => {\n",
    include_str!("../inspect.js"),
    "return module.exports;\n})({});\n",
    include_str!("turn.js"),
    include_str!("values.js"),
    include_str!("drafts.js"),
    include_str!("spread.js"),
    include_str!("complaint.js"),
    include_str!("failure.js"),
    include_str!("reach.js"),
    include_str!("lookups.js"),
    include_str!("batch.js"),
    include_str!("mutations.js"),
    include_str!("guard.js"),
    include_str!("container.js"),
    include_str!("users.js"),
    include_str!("hooks.js"),
    include_str!("kinds.js"),
    include_str!("modules.js"),
    include_str!("math.js"),
    include_str!("date.js"),
    include_str!("locale.js"),
    include_str!("clone.js"),
    include_str!("console.js"),
    include_str!("frozen.js"),
    "return { holds, holdsForAll, lentRooms, consult, listEffects, invent, copyContext, runView, viewReturned, viewIsEndless, viewThrew, runDisguise,\n",
    "  get wasUserRead() { return wasUserRead; }, adopt, notInitial, run, trace, get methods() { return methods; }, select, sortRoom,\n",
    "  get viewFunctions() { return viewFunctions; }, methodContext, exported, plainThis, reduce, clock,\n",
    "  refusals, mistakes, requests, mutationContext, startJob, jobRefused, updateSchedule, mutationReturned, mutationLeft, checkResult, problemOf,\n",
    "  MESSAGES, DRAFT_ERRORS, noteBounds, runGuard, fingerprintOf, setFingerprint,\n",
    "  failed, returned, threw, broke, unsettled, changeIsLost, draftState, plainList, shift, unshift, splice,\n",
    "  slice, concat, whereAmI, keep, seal, sealText, get plain() { return plain; }, get migrate() { return migrator; } };\n",
    "})",
);

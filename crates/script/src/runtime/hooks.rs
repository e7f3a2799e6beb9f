//! Calls the exports through which a state asks the leader for work: `wake`, `effects`, `present` and `ended`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conflux_core::laps::{self, Lap};
use conflux_core::reason::Reason;
use conflux_core::{Agenda, Bookmark, Failure, Payload, RoomName, Wake};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::base::agenda::presence;
use crate::base::call::Method;
use crate::runtime::exports::{Cut, Hook, ScriptKind, failure, placed};
use crate::runtime::shared_heap::SharedHeap;
use crate::tree::Tree;

impl SharedHeap {
    /// Returns the agenda of one room's state. Unless `is_whole` is set, it has only the timer and the jobs.
    pub(crate) fn agenda(
        &self,
        state: &Tree,
        room: Option<&RoomName>,
        is_whole: bool,
        since: Option<&Option<Bookmark>>,
    ) -> Agenda<Method> {
        let wake = laps::run(Lap::Wake, || self.next_wake(state, room));
        let jobs = self.script.jobs(state, room);
        if !is_whole {
            return Agenda { wake, jobs, ..Agenda::default() };
        }
        let kind = self.script.kind(room);
        let mut effects = laps::run(Lap::Effects, || self.effects(state, room, since));
        let present = |json: &str| Ok(presence(parse(Hook::Present, json)?, room));
        let presence = laps::run(Lap::Present, || self.consult(kind, Hook::Present, state, present));
        let ended = laps::run(Lap::Ended, || self.consult(kind, Hook::Ended, state, |_| Ok(())));
        if !matches!(ended, Ok(Some(()))) {
            effects.listing.failed_timer = self.stranded(kind, state).or_else(|| self.script.failed_timer(state));
        }
        Agenda { wake, presence, jobs, is_ended: ended.map(|ended| ended.is_some()), ..effects }
    }

    /// Returns how often the limit of time or memory has stopped a hook.
    pub(crate) fn hook_stop_count(&self) -> usize {
        self.hook_stops.load(Ordering::Relaxed)
    }

    /// Returns the failure of a hook that was stopped.
    pub(super) fn hook_failure(&self, hook: Hook, cut: Cut) -> Failure {
        if cut.reason() == Some(Reason::Limit) {
            self.hook_stops.fetch_add(1, Ordering::Relaxed);
        }
        cut.into_failure(hook.name(), &self.options)
    }

    /// Returns a failure if an upgrade has added `wake` or `effects` to a room that still has timers or effects of mutations.
    fn stranded(&self, kind: &ScriptKind, state: &Tree) -> Option<Failure> {
        let is_stranded = |(hook, part): &(Hook, &str)| {
            kind.has_hooks[*hook as usize] && self.script.scheduled(state, part).is_some_and(|all| all.len() > 0)
        };
        let (hook, _) = [(Hook::Wake, "timers"), (Hook::Effects, "effects")].into_iter().find(is_stranded)?;
        Some(self.failure(hook.name(), "strands"))
    }

    /// Returns the next wake-up time of one room's state, and the call to make then.
    pub(crate) fn next_wake(&self, state: &Tree, room: Option<&RoomName>) -> Result<Option<Wake<Method>>, Failure> {
        #[derive(serde::Deserialize)]
        struct Written {
            at: f64,
            #[serde(rename = "isWall")]
            is_wall: bool,
            method: String,
            args: Vec<Value>,
        }
        let kind = self.script.kind(room);
        if !kind.has_hooks[Hook::Wake as usize] {
            // An ended room runs no scheduled calls. A failure of `ended` is reported with the whole agenda.
            let is_ended = || matches!(self.consult(kind, Hook::Ended, state, |_| Ok(())), Ok(Some(())));
            return Ok(self.script.next_timer(state, room).filter(|_| !is_ended()));
        }
        self.consult(kind, Hook::Wake, state, |json| {
            let Written { at, is_wall, method, args } = parse(Hook::Wake, json)?;
            let method = Method::from_call(&method, args)
                .map_err(|error| Failure { message: format!("wake returned {error}"), at: None })?
                .with_room(room);
            // The prelude rejects numbers that are out of range.
            #[expect(clippy::cast_sign_loss, reason = "it is not negative")]
            let time_ms = at.ceil() as u64;
            let at = Duration::from_secs_f64(at / 1_000.0);
            Ok(if is_wall { Wake::at_time(time_ms, method) } else { Wake { at, method } })
        })
    }

    /// Returns whether one room's state lists the effect `id`.
    pub(crate) fn lists_effect(&self, kind: &ScriptKind, state: &Tree, id: &str) -> Result<bool, Failure> {
        if !kind.has_hooks[Hook::Effects as usize] {
            return Ok(self.script.scheduled(state, "effects").is_some_and(|effects| effects.field(id).is_some()));
        }
        Ok(self.consult_about(kind, Hook::Effects, state, Some(id), |_| Ok(()))?.is_some())
    }

    /// Calls a hook within the limits of a method, and reads its JSON. Returns `None` if the script lacks the hook, or
    /// the hook asks for nothing.
    fn consult<T>(
        &self,
        kind: &ScriptKind,
        hook: Hook,
        state: &Tree,
        read: impl FnOnce(&str) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        self.consult_about(kind, hook, state, None, read)
    }

    fn consult_about<T>(
        &self,
        kind: &ScriptKind,
        hook: Hook,
        state: &Tree,
        id: Option<&str>,
        read: impl FnOnce(&str) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        if !kind.has_hooks[hook as usize] {
            return Ok(None);
        }
        let returned = self.enter().consult(kind, hook, state, id).map_err(|cut| self.hook_failure(hook, cut));
        let answer = returned.and_then(|returned| match returned.strip_prefix('S') {
            Some(json) => read(json).map(Some),
            None if returned.is_empty() => Ok(None),
            None => Err(failure(&returned)),
        });
        answer.map_err(|failure| placed(failure, &kind.hook_places[hook as usize]))
    }
}

fn parse<T: DeserializeOwned>(hook: Hook, json: &str) -> Result<T, Failure> {
    conflux_core::plain_json::from_str(json).map_err(|error| Failure {
        message: format!("{} returned a value that cannot be read: {error}", hook.name()),
        at: None,
    })
}

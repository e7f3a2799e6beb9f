//! The container of the stories. Each room is a lock that expires unless its holder renews it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::lookups::AwakeRooms;
use conflux_core::runtime::{Derived, Judgement, Runtime, RuntimeRef, Submission};
use conflux_core::tables::Replacements;
use conflux_core::{
    Agenda, Agendas, BatchContext, Bookmark, Container, Context, Decided, Digest, Job, JobProgress, PayloadError,
    Reject, RoomName, Shape, StepRefusal, Table, Wake,
};
use serde::{Deserialize, Serialize};

/// The time for which a lock is granted.
pub(super) const LEASE: Duration = Duration::from_secs(3600);

pub(super) struct Locks;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Lock {
    /// The cluster time at which the lock expires, if it is held.
    until: Option<Duration>,
    /// The rooms that the lock's job has yet to read.
    tour: VecDeque<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Method {
    Take,
    /// Takes the lock only if the lock of another room is held.
    TakeBehind(String),
    Renew,
    Expire,
    BeginTour(Vec<String>),
    /// Reads the next room of the tour.
    Inspect,
    /// Passes over that room, because the leader has refused its step.
    Skip,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Taken,
    Renewed,
    Expired,
    Began(Vec<String>),
    Inspected(String),
    Skipped(String),
}

impl Container for Locks {
    type State = Lock;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> Lock {
        Lock::default()
    }

    fn decide(&self, lock: &Lock, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        let is_held = lock.until.is_some();
        match method {
            Method::Take | Method::TakeBehind(_) if is_held => Err("it is held".into()),
            Method::TakeBehind(other) if context.read::<Lock>(&other).until.is_none() => {
                Err("the other is free".into())
            }
            Method::Take | Method::TakeBehind(_) => Ok(Some(Action::Taken)),
            Method::Renew if is_held => Ok(Some(Action::Renewed)),
            Method::Renew => Err("it is free".into()),
            Method::Expire => Ok(Some(Action::Expired)),
            Method::BeginTour(rooms) => Ok(Some(Action::Began(rooms))),
            Method::Inspect => {
                let Some(next) = lock.tour.front() else { return Ok(None) };
                let _ = context.read::<Lock>(next);
                Ok(Some(Action::Inspected(next.clone())))
            }
            Method::Skip => Ok(lock.tour.front().cloned().map(Action::Skipped)),
        }
    }

    fn reduce(&self, lock: &mut Lock, action: &Action, context: &Context<'_>) {
        match action {
            Action::Taken | Action::Renewed => lock.until = Some(context.elapsed() + LEASE),
            Action::Expired => lock.until = None,
            Action::Began(rooms) => lock.tour = rooms.iter().cloned().collect(),
            Action::Inspected(_) | Action::Skipped(_) => drop(lock.tour.pop_front()),
        }
    }

    fn wake(&self, lock: &Lock) -> Option<Wake<Method>> {
        Some(Wake { at: lock.until?, method: Method::Expire })
    }

    fn runtime(&self) -> RuntimeRef<'_, Self> {
        RuntimeRef::Own(self)
    }
}

/// Only scripts have `each`, so a lock adds the job of its tour by itself.
impl Agendas<Lock, Method> for Locks {
    fn agendas(
        &self,
        lock: &Lock,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<Method>> {
        let mut agendas = Derived(self).agendas(lock, rooms, is_whole, since);
        if !lock.tour.is_empty() {
            let step = |_: usize, refusal: Option<&StepRefusal>| {
                if refusal.is_some() { Method::Skip } else { Method::Inspect }
            };
            agendas[0].jobs.push(Job {
                progress: JobProgress { id: "tour".into(), ..JobProgress::default() },
                due_ms: Some(0),
                is_finishing: false,
                calls_max: lock.tour.len(),
                method: Arc::new(step),
            });
        }
        agendas
    }

    fn is_effect_open(&self, _: &Lock, _: &Method, _: &Arc<str>) -> bool {
        false
    }
}

impl Runtime<Self> for Locks {
    fn decide_calls(&self, lock: &mut Lock, batch: &BatchContext, calls: Vec<Submission<Method>>) -> Decided<Self> {
        Derived(self).decide_calls(lock, batch, calls)
    }

    fn judge(&self, lock: &Lock, method: Method, context: &Context<'_>) -> Judgement<Self> {
        Derived(self).judge(lock, method, context)
    }

    fn fingerprint(&self, method: &Method) -> Result<Digest, PayloadError> {
        Derived(self).fingerprint(method)
    }

    fn shape(&self) -> Shape {
        Derived(self).shape()
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<Self> {
        Derived(self).for_history(version, code)
    }

    fn ignored_version(&self) -> Option<u32> {
        None
    }

    fn has_mutations(&self) -> bool {
        false
    }

    fn rows(&self, earlier: Option<&Lock>, lock: &Lock, rooms: &[Option<RoomName>], tables: &[&Table]) -> Replacements {
        Derived(self).rows(earlier, lock, rooms, tables)
    }

    fn awake_rooms(&self, _: &Lock) -> Option<Arc<dyn AwakeRooms>> {
        None
    }
}

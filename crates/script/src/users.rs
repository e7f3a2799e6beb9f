//! Exposes a script to end users: which methods they may call, and the views that compute what each user may see.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use conflux_core::reason::Reason;
use conflux_core::runtime::{Reader, Reads, ViewValue};
use conflux_core::{Caller, Failure, Random, RoomName, Users, ViewError, Viewer};
use serde_json::Value;

use crate::base::argument;
use crate::base::call::Method;
use crate::base::error::ScriptError;
use crate::base::failure_log;
use crate::base::options::Options;
use crate::runtime::exports::{Script, ScriptKind, failure, placed};
use crate::runtime::host::{HeapPurpose, Streams};
use crate::runtime::shared_heap::SharedHeap;
use crate::runtime::view::Viewed;
use crate::source::Sources;
use crate::state::ScriptState;
use crate::tree;
use crate::tree::reads::ReadSet;

/// A second heap for the script's views, so that they do not delay methods and reducers. It is loaded on first use.
struct ViewHeap {
    sources: Arc<Sources>,
    options: Options,
    engine: OnceLock<SharedHeap>,
    /// Set once the development check has reported a view that is not a function of its inputs.
    has_warned: AtomicBool,
}

/// The reads of one run of a view.
struct ViewRunReads {
    /// Identifies the script. After an upgrade, every view runs again.
    heap: Weak<ViewHeap>,
    reads: ReadSet,
    other_reads: Vec<(RoomName, ReadSet)>,
    /// Only the development check keeps this.
    repeat: Option<Box<Repeat>>,
}

/// The inputs and the result of a run.
struct Repeat {
    nth: usize,
    caller: Caller,
    arguments: Vec<Value>,
    result: Result<String, ViewError>,
}

/// Builds the access rules for end users from the script's exports: its public methods, views and `disguise`.
pub(crate) fn of_script(script: &Script, sources: &Arc<Sources>, options: &Options) -> Users<ScriptState, Method> {
    let heap = Arc::new(ViewHeap {
        sources: sources.clone(),
        options: options.clone(),
        engine: OnceLock::new(),
        has_warned: false.into(),
    });
    let users = match script.has_kinds() {
        true => Users::of_kinds(
            &script.named_kinds,
            script.kinds.iter().map(|kind| of_kind(kind, &heap)).collect(),
            Method::room,
        ),
        false => of_kind(&script.kinds[0], &heap),
    };
    users.with_contract(sources.contract())
}

fn of_kind(kind: &ScriptKind, heap: &Arc<ViewHeap>) -> Users<ScriptState, Method> {
    let is_among = |names: Vec<String>| move |method: &Method| names.iter().any(|name| name == method.name());
    let mut users =
        Users::new(is_among(kind.methods[..kind.public_count].to_vec())).revealing(is_among(kind.revealing.clone()));
    for (nth, (reader, name)) in kind.readers.iter().enumerate() {
        let heap = heap.clone();
        users = users.reader(*reader, name, move |state, viewer, arguments| heap.view(nth, state, viewer, arguments));
        if *reader == Reader::View && kind.view_lengths[nth] == 0 {
            users = users.without_arguments(name);
        }
    }
    for (name, select) in &kind.declared.selects {
        users = users.with_sql(name, select.clone());
    }
    if kind.has_guard {
        users = users.with_guard();
    }
    if kind.has_disguise {
        let heap = heap.clone();
        let nth = kind.nth;
        users = users.try_disguise(move |states, viewer, random| heap.disguise(nth, states, viewer.peek(), random));
    }
    let heap = heap.clone();
    users.skipping(move |state, room, reads| heap.is_unchanged(state, room, reads))
}

impl ViewHeap {
    /// Returns the heap for views, loading it on first use. A failed load is retried next time, because loading can
    /// exceed its time limit on a busy machine.
    fn engine(&self) -> Result<&SharedHeap, ScriptError> {
        if let Some(engine) = self.engine.get() {
            return Ok(engine);
        }
        let engine =
            SharedHeap::load(&Arc::new(self.sources.copy()), &self.options, &str::to_owned, HeapPurpose::Node)?;
        Ok(self.engine.get_or_init(|| engine))
    }

    /// Returns whether `state` still has everything that a run has read.
    fn is_unchanged(self: &Arc<Self>, state: &ScriptState, room: Option<&RoomName>, reads: &Reads) -> bool {
        let run = reads.downcast_ref::<ViewRunReads>().filter(|run| run.heap.as_ptr() == Arc::as_ptr(self));
        let Some((run, engine)) = run.zip(self.engine.get()) else { return false };
        run.reads.holds_for(engine.script.state_of(state.tree(), room))
            && run
                .other_reads
                .iter()
                .all(|(room, reads)| reads.holds_for(engine.script.state_of(state.tree(), Some(room))))
            && run.repeat.as_ref().is_none_or(|repeat| self.has_same_result(engine, state, room, repeat))
    }

    /// Runs a view that could be skipped, and warns if its result has changed nevertheless.
    fn has_same_result(
        self: &Arc<Self>,
        engine: &SharedHeap,
        state: &ScriptState,
        room: Option<&RoomName>,
        repeat: &Repeat,
    ) -> bool {
        let kind = engine.script.kind(room);
        let heap = self.clone();
        let nth = repeat.nth;
        let (reader, name) = &kind.readers[repeat.nth];
        let fresh = Users::<_, Method>::none()
            .reader(Reader::View, name, move |state, viewer, arguments| heap.view(nth, state, viewer, arguments));
        let fresh = fresh.run_in(room, name, state, &repeat.caller, &repeat.arguments).value;
        let is_same = fresh == repeat.result;
        // A failure may be due to the time limit.
        if !is_same && !matches!(fresh, Err(ViewError::Failed(_))) && !self.has_warned.swap(true, Ordering::Relaxed) {
            let place = kind.view_places[nth].as_deref().unwrap_or(self.sources.entry());
            tracing::error!(
                "the {reader} {name} ({place}) has another result, although nothing that it read has changed. In production its pages \
                 would keep the old one. Does it use a variable of the module?"
            );
        }
        is_same
    }

    fn view(
        self: &Arc<Self>,
        nth: usize,
        state: &ScriptState,
        viewer: &Viewer<'_>,
        arguments: &[Value],
    ) -> Result<ViewValue, ViewError> {
        let engine = self.engine().map_err(|error| {
            viewer.record_reason(matches!(error, ScriptError::Limit { .. }).then_some(Reason::Limit));
            ViewError::failed(error.to_string())
        })?;
        let room = viewer.room_or_stand_in();
        let kind = engine.script.kind(room);
        let (reader, name) = &kind.readers[nth];
        let place = &kind.view_places[nth];
        // A script without rooms does get one inside `Rooms`.
        if room.is_none() {
            engine.script.check_room(None).map_err(ViewError::Failed)?;
        }
        argument::check(name, arguments).map_err(|error| ViewError::failed(error.to_string()))?;
        let text =
            (!arguments.is_empty()).then(|| serde_json::to_string(arguments).expect("JSON can be written to memory"));
        failure_log::begin();
        let result = engine.enter().view(kind, nth, state.tree(), viewer, text.as_deref());
        // A view that was stopped may have read the user, too.
        if !matches!(result, Ok(Viewed { was_user_read: false, .. })) {
            let _ = viewer.caller();
        }
        let failed = |reason, failure| {
            viewer.record_reason(reason);
            let failure = placed(failure, place);
            failure_log::report(&failure, engine.reporter());
            ViewError::Failed(failure)
        };
        let viewed = result.map_err(|cut| {
            failed(cut.reason(), cut.into_failure(format!("the {reader} {name}").trim_end(), &self.options))
        })?;
        let value = viewed.value.map_err(|line| match line.strip_prefix('R').map(conflux_core::plain_json::from_str) {
            Some(Ok(rejection)) => ViewError::Rejected(rejection),
            _ => failed(Reason::in_json(line.trim_start_matches('F')), failure(&line)),
        });
        if let Some(reads) = viewed.reads {
            let repeat = self.options.check.then(|| {
                let result = value.clone().map(ViewValue::into_json);
                Box::new(Repeat { nth, caller: viewer.peek().clone(), arguments: arguments.into(), result })
            });
            viewer.record(Arc::new(ViewRunReads {
                heap: Arc::downgrade(self),
                reads,
                other_reads: viewed.other_reads,
                repeat,
            }));
        }
        value
    }

    /// Disguises the rooms of the `nth` kind.
    fn disguise(
        &self,
        nth: Option<usize>,
        [state, real]: [&ScriptState; 2],
        caller: &Caller,
        random: &mut Random,
    ) -> Result<ScriptState, Failure> {
        let engine = self.engine().map_err(|error| Failure { message: error.to_string(), at: None })?;
        let disguised = engine.script.try_map(state.tree(), |room, own| {
            let kind = engine.script.kind_named(room);
            if kind.nth != nth {
                return Ok(own.clone());
            }
            let mut heap = engine.enter();
            heap.randomness.set(Streams::One(Random::new(random.next_u64())));
            let room = room.and_then(|room| RoomName::new(room).ok());
            // No function can read the timers and effects, so the disguised state needs none.
            let own = engine.script.visible(own).to_json();
            let text = heap.disguise(kind, room.as_ref(), &String::from_utf8_lossy(&own), real.tree(), caller);
            let text = text.map_err(|cut| cut.into_failure("disguise", &self.options))?;
            let json = text.strip_prefix('S').ok_or_else(|| failure(&text))?;
            tree::read(json).map_err(|error| Failure { message: error.to_string(), at: None })
        });
        disguised.map(ScriptState::new)
    }
}

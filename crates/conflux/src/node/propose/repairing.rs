//! Proposes the marks of other tasks, and follows those that hold, release or put rooms.

use conflux_core::sleep::Transition;
use conflux_core::{Container, RoomName, agendas_since};
use tokio::sync::oneshot;

use crate::message::PutRooms;
use crate::node::mailbox::marks::Mark;
use crate::node::propose::leadership::Leadership;
use crate::node::propose::sleep::first_timers;
use crate::node::propose::term::Term;
use crate::node::propose::trials::is_awake;
use crate::node::scheduler::Receipt;
use crate::stop::Stop;

impl<C: Container> Term<C> {
    /// Proposes a batch for `mark`. `done` is notified once it is applied.
    pub(super) async fn propose_mark(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        mark: Mark,
        done: Option<oneshot::Sender<()>>,
    ) -> Result<(), Stop> {
        if let Some(put) = &mark.put {
            return self.propose_put(leadership, put, done).await;
        }
        let scope = mark.hold.as_ref().map(|hold| hold.scope.clone());
        leadership.mark(mark, done).await?;

        // A held room has no plan, so its timers, effects and presence stop or begin when it is asked again.
        let store = leadership.store();
        if let Some((scope, rooms)) = scope.zip(store.container().rooms()) {
            let affected = rooms.names(store.state()).into_iter().filter(|room| scope.contains(room));
            affected.for_each(|room| self.planner.touch(Some(room)));
            self.sleep.timers = first_timers();
            self.planner.visited.extend(leadership.proposer.attendance.visited());
            self.look_ahead(leadership);
        }
        Ok(())
    }

    /// Proposes the rooms of an import. If that is not possible, `done` is dropped, and the importing node asks again.
    async fn propose_put(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        put: &PutRooms,
        done: Option<oneshot::Sender<()>>,
    ) -> Result<(), Stop> {
        let store = leadership.store();
        if put.check(store.holds(), store.code()).is_err() || store.container().rooms().is_none() {
            return Ok(());
        }
        let all = store.all_rooms();
        let mut transitions = Vec::new();
        for (room, state) in &put.rooms {
            let Ok(stored) = all.row(room) else { return Ok(()) };
            let replaced = stored.and_then(|stored| stored.row);
            transitions.push((room.clone(), Transition::Put { state: state.clone(), replaced }));
        }
        // The copy would make the batch copy the changes of all sleeping rooms.
        drop(all);

        match leadership.propose_transitions(&transitions, Receipt::of_operator, done).await? {
            Ok(()) => transitions.iter().for_each(|(room, transition)| self.follow_put(leadership, room, transition)),
            Err(error) => tracing::warn!("the rooms of an import cannot be put: {error}"),
        }
        Ok(())
    }

    fn follow_put(&mut self, leadership: &Leadership<'_, C>, room: &RoomName, transition: &Transition) {
        self.planner.touch(Some(room.clone()));
        self.list_put_jobs(leadership, room);
        self.sleep.scans.note_wake(room);
        // A read of the room, and its size, describe the state that was replaced.
        self.scheduler.rooms_mut().leave(room);
        if let Some(state) = transition.loaded() {
            self.scheduler.enter(room, true, leadership.proposer.node.now());
            self.scheduler.rooms_mut().change(room, || state.len());
        }
    }

    /// Ends the jobs that a put has dropped. Nobody asks the room after its release if the import has removed it, or if it sleeps.
    fn list_put_jobs(&mut self, leadership: &Leadership<'_, C>, room: &RoomName) {
        if !self.planner.jobs.has_room(room) {
            return;
        }
        let store = leadership.store();
        let now = leadership.now();
        let mut jobs = Vec::new();
        if is_awake(store, room) {
            let asked = (&[Some(room.clone())][..], false);
            let agendas = agendas_since(&**store.container(), store.state(), asked, &[], now.stamps.elapsed);
            jobs.extend(agendas.into_iter().flat_map(|agenda| agenda.jobs));
        }
        self.planner.jobs.update(room, jobs, leadership.handed_in, now);
        self.planner.jobs.pause(room, now);
    }
}

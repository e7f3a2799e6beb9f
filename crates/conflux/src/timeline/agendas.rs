//! Lists the timers, open effects and present users of a state.

use std::sync::Arc;

use conflux_core::sleep::AllRooms;
use conflux_core::{
    Agenda, Container, Effect, InvalidEffect, Payload, RoomError, RoomName, RoomPage, Stamps, Wake, agendas,
};
use serde_json::Value;

use crate::node::effects::{EffectAttempts, UNKNOWN_KIND};
use crate::timeline::answer::{Agendas, OpenEffect, RoomAgenda, TimelineError, Timer};
use crate::timeline::past::{Past, Point};
use crate::timeline::query::{AgendaQuery, check_limit};
use crate::timeline::room_search::{FoundRooms, by_name, by_timer, due_in_ms};
use crate::timeline::states::Resolved;

/// The maximum number of effects, and of users, that are listed for one room.
const LISTED_MAX: usize = 100;

impl<C: Container> Past<C> {
    pub(super) fn agendas(&mut self, query: &AgendaQuery) -> Result<Agendas, TimelineError> {
        let limit = check_limit(query.limit, 1000)?;
        let Resolved { point: Point { index, container, state, stamps }, room, .. } = self.resolve(&query.at)?;
        let is_live =
            query.at.what_if.is_empty() && (query.at.index.is_none() || index == self.local.published.index());
        let now = self.local.store().all_rooms();
        let unreadable = |error: RoomError| TimelineError::Failed(error.to_string());
        let is_listed = is_live && room.is_none() && now.sleeping.count() > 0;
        let (index, container, state) =
            if is_listed { (now.index, now.container.clone(), now.state.clone()) } else { (index, container, state) };
        let sleeping = if is_listed { now.sleeping.clone() } else { Arc::default() };
        let searched = AllRooms { index, container: container.clone(), state: state.clone(), sleeping, sweep: None };
        let found = match (container.rooms(), room) {
            (None, _) => None,
            (Some(access), Some(room)) => {
                let names = Vec::from_iter(access.contains(&state, &room).then_some(room));
                Some(FoundRooms::from(RoomPage::of(index, names, (&query.prefix, &query.after, limit))))
            }
            (Some(_), None) if query.by_timer => by_timer(&searched, query, limit, stamps).map_err(unreadable)?,
            (Some(_), None) => by_name(&searched, query, limit).map_err(unreadable)?,
        };
        let room_count = found.as_ref().map(|found| found.page.count);
        let more = found.as_ref().is_some_and(|found| found.page.more);
        let next = found.as_ref().and_then(|found| found.next.as_ref()).map(ToString::to_string);
        let mut rooms = found.map_or(vec![None], |found| found.page.rooms.into_iter().map(Some).collect());
        rooms.truncate(limit);
        let progress = if is_live { self.core.effects.progress(&rooms) } else { EffectAttempts::new() };
        let is_asleep = |room: &Option<RoomName>| is_live && room.as_ref().is_some_and(|room| !now.is_awake(room));
        let mut listed = Vec::with_capacity(rooms.len());
        while let rest @ [first, ..] = &rooms[listed.len()..] {
            let (rest, state) = match is_listed && is_asleep(first) {
                true => (&rest[..1], now.state_with(first.as_ref()).map_err(unreadable)?),
                false => {
                    (&rest[..rest.iter().skip(1).position(is_asleep).map_or(rest.len(), |at| at + 1)], state.clone())
                }
            };
            // The container may stop after a slow room.
            let some = agendas(&*container, &state, (rest, true), stamps.elapsed);
            if some.is_empty() {
                return Err(TimelineError::Failed("the container has stopped".into()));
            }
            let describe =
                |(room, agenda)| RoomAgenda { asleep: is_asleep(room), ..describe(room, agenda, stamps, &progress) };
            listed.extend(rest.iter().zip(some).map(describe));
        }
        let methods = container.methods();
        let views = container.users().views_and_selects().map(Into::into).collect();
        let kinds = conflux_core::addressing::kinds(&*container).to_vec();
        Ok(Agendas { index, room_count, agendas: listed, more, next, methods, views, kinds, history: self.reach() })
    }
}

fn describe<M: Payload + 'static>(
    room: &Option<RoomName>,
    agenda: Agenda<M>,
    now: Stamps,
    progress: &EffectAttempts,
) -> RoomAgenda {
    let failure = agenda.failure().map(ToString::to_string);
    let timer = |wake: Wake<M>| {
        let (method, args) = wake.method.to_call().unwrap_or_default();
        Timer { method, args, due_in_ms: due_in_ms(&wake, now) }
    };
    let progress_of = |effect: &Effect<M>| progress.get(&(room.clone(), effect.id.clone()));
    let mut effects = agenda.effects.unwrap_or_default();
    effects.sort_by_cached_key(|effect| progress_of(effect).is_none_or(|(_, problem)| problem.is_none()));
    let effect = |effect: &Effect<M>| {
        let (attempts, problem) = progress_of(effect).cloned().unzip();
        let args =
            conflux_core::plain_json::from_str(&effect.arguments).unwrap_or_else(|_| effect.arguments.as_str().into());
        OpenEffect {
            id: effect.id.to_string(),
            kind: effect.kind.to_string(),
            args,
            attempts,
            problem: problem.flatten(),
        }
    };
    let invalid = |InvalidEffect { id, kind, failure }: &InvalidEffect| OpenEffect {
        id: id.to_string(),
        kind: kind.as_deref().unwrap_or(UNKNOWN_KIND).into(),
        args: Value::Null,
        attempts: None,
        problem: Some(failure.to_string()),
    };
    let invalid = agenda.listing.invalid.iter().map(invalid);
    let present = agenda.presence.ok().flatten().map(|presence| presence.users);
    RoomAgenda {
        room: room.as_deref().map(Into::into),
        timer: agenda.wake.ok().flatten().map(timer),
        effect_count: invalid.len() + effects.len(),
        effects: invalid.chain(effects.iter().map(effect)).take(LISTED_MAX).collect(),
        present_count: present.as_ref().map_or(0, Vec::len),
        present: present.map(|users| users.into_iter().take(LISTED_MAX).collect()),
        ended: room.is_some() && agenda.is_ended == Ok(true),
        asleep: false,
        failure,
    }
}

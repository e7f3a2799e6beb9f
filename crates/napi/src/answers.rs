//! Parses the decisions and agendas that JavaScript writes. Each line is one letter for its kind, followed by JSON.

use std::time::Duration;

use conflux::failure_notes::{self, FailureNote};
use conflux::laps::{self, Lap};
use conflux::{Agenda, Decision, Failure, Listing, Payload, PayloadError, Reject, RoomName, Wake};
use conflux_script::agenda::{EffectReader, presence};
use conflux_script::{Action, Method};

pub(crate) fn failure(json: &str) -> Failure {
    serde_json::from_str(json)
        .unwrap_or_else(|error| Failure { message: format!("a failure cannot be read: {error}"), at: None })
}

/// Passes the stack in the JSON of a failure to the node. `nth` is the position of the call, or 0 for a view.
pub(crate) fn note_failure(nth: usize, function: Option<String>, json: &str) {
    #[derive(serde::Deserialize)]
    struct Written {
        stack: Option<String>,
    }
    let stack = serde_json::from_str::<Written>(json).ok().and_then(|written| written.stack);
    failure_notes::add(FailureNote { nth, failure: failure(json), function, room: None, stack, is_rejection: false });
}

/// Parses the decision of a call in `room`, as `replica.js` writes it.
pub(crate) fn decision(line: &str, room: Option<&RoomName>) -> Decision<Action, Reject> {
    let failed = |message: String| Decision::Failed(Failure { message, at: None });
    let (kind, json) = line.split_at_checked(1).unwrap_or(("", ""));
    match (kind, room) {
        ("A" | "M", _) => match action(line) {
            Ok(action) => Decision::Action(room.into_iter().fold(action, Action::in_room)),
            Err(error) => failed(format!("the action cannot be read back as it was written: {error}")),
        },
        ("P", Some(room)) => match parts(json) {
            Ok(parts) => Decision::Action(Action::of_parts(room, parts)),
            Err(error) => failed(format!("the action cannot be read back as it was written: {error}")),
        },
        ("X", Some(room)) => Decision::Action(Action::removal(room)),
        ("N", _) => Decision::Nothing,
        ("R", _) => match serde_json::from_str(json) {
            Ok(rejection) => Decision::Rejected(rejection),
            Err(error) => failed(format!("the rejection cannot be read back as it was written: {error}")),
        },
        ("F", _) => Decision::Failed(failure(json)),
        _ => failed(format!("no decision begins like {:?}", line.get(..20).unwrap_or(line))),
    }
}

/// Parses an action without parts. Its JSON follows `M` if a mutation has made it, and otherwise `A`.
fn action(line: &str) -> Result<Action, PayloadError> {
    match line.split_at_checked(1) {
        Some(("M", json)) => Action::of_mutation(json.as_bytes()),
        other => Action::decode(other.unwrap_or_default().1.as_bytes()),
    }
}

/// Parses the parts of an action: an array of pairs, each a room and the line of its action.
fn parts(json: &str) -> Result<Vec<Action>, PayloadError> {
    let part =
        |(room, text): (String, String)| Ok(action(&text)?.in_room(&RoomName::new(&room).map_err(PayloadError::new)?));
    serde_json::from_str::<Vec<_>>(json).map_err(PayloadError::new)?.into_iter().map(part).collect()
}

/// Reports the times of `laps`, which JavaScript writes as microseconds, separated by spaces.
pub(crate) fn record_laps(laps: impl IntoIterator<Item = Lap>, times: &str) {
    for (lap, micros) in laps.into_iter().zip(times.split_whitespace()) {
        laps::record(lap, Duration::from_micros(micros.parse().unwrap_or_default()));
    }
}

/// Parses the next six lines as the agenda of `room`, as `agenda.js` writes it. An empty or missing line asks for
/// nothing.
pub(crate) fn agenda<'a>(
    lines: &mut impl Iterator<Item = &'a str>,
    room: Option<&RoomName>,
    internal: &[String],
) -> Agenda<Method> {
    let mut part = || match lines.next().and_then(|line| line.split_at_checked(1)) {
        Some(("F", json)) => Err(failure(json)),
        part => Ok(part),
    };
    let unreadable = |name: &str| Failure { message: format!("the result of {name} cannot be read"), at: None };
    let wake = |(clock, text): (&str, &str)| wake(clock, text, room).ok_or_else(|| unreadable("wake"));
    let present = |(_, json): (&str, &str)| match serde_json::from_str(json) {
        Ok(users) => Ok(presence(users, room)),
        Err(_) => Err(unreadable("present")),
    };
    let wake = part().and_then(|part| part.map(wake).transpose());
    let mut reader = EffectReader::new(internal, room);
    let listed = part().and_then(|part| part.map_or(Ok(()), |(_, json)| reader.read_list(json)));
    let presence = part().and_then(|part| part.map(present).transpose());
    let is_ended = part().map(|part| part.is_some());
    let listing = Listing { failed_timer: part().err(), ..Listing::default() };
    record_laps([Lap::Wake, Lap::Effects, Lap::Present, Lap::Ended], lines.next().unwrap_or_default());
    Agenda { wake, presence, is_ended, ..reader.into_agenda(listed.map(|()| listing)) }
}

/// Parses a time in milliseconds and a call. The `clock` is `T` for the wall clock.
fn wake(clock: &str, text: &str, room: Option<&RoomName>) -> Option<Wake<Method>> {
    let (at, call) = text.split_once(' ')?;
    let at = at.parse().ok()?;
    let method = Method::decode(call.as_bytes()).ok()?;
    let method = room.into_iter().fold(method, Method::in_room);
    Some(if clock == "T" { Wake::at_time(at, method) } else { Wake { at: Duration::from_millis(at), method } })
}

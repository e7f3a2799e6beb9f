//! The timers and effects of mutations, which a room's state keeps under one key. `schedule.js` describes its value.

use conflux_core::mutation::SCHEDULE;

use super::{Name, Tree};

impl Tree {
    /// Returns a property of an object.
    pub(crate) fn field(&self, name: &str) -> Option<&Tree> {
        self.get(Name::new(name.as_bytes()))
    }

    /// Returns a string, unless it has a lone surrogate.
    pub(crate) fn as_str(&self) -> Option<&str> {
        std::str::from_utf8(self.as_text()?).ok()
    }

    /// Returns the timers and effects of a room's state, if it has any.
    pub(crate) fn schedule(&self) -> Option<&Tree> {
        self.field(SCHEDULE)
    }

    /// Returns a room's state as the script's functions see it.
    pub(crate) fn without_schedule(&self) -> Tree {
        let mut state = self.clone();
        state.take_schedule();
        state
    }

    /// Removes the timers and effects from a room's state, and returns them.
    pub(crate) fn take_schedule(&mut self) -> Option<Tree> {
        let schedule = self.schedule()?.clone();
        self.remove(Name::new(SCHEDULE.as_bytes()));
        Some(schedule)
    }

    /// Gives the timers and effects back to the state that one of the script's functions has made.
    pub(crate) fn restore_schedule(&mut self, schedule: Option<Tree>) -> Result<(), ScheduleError> {
        match schedule {
            _ if self.schedule().is_some() => return Err(ScheduleError::Reserved),
            Some(_) if !self.is_object() => return Err(ScheduleError::NotAnObject),
            Some(schedule) => self.put(Name::new(SCHEDULE.as_bytes()), schedule),
            None => {}
        }
        Ok(())
    }
}

/// The reason that a state cannot keep timers and effects.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ScheduleError {
    /// The script has set their key.
    Reserved,
    NotAnObject,
}

impl ScheduleError {
    /// Returns the name of the message in `call-rules.js`.
    pub(crate) fn message_name(self) -> &'static str {
        match self {
            ScheduleError::Reserved => "reservedKey",
            ScheduleError::NotAnObject => "losesSchedule",
        }
    }
}

//! The options that limit a container's rooms.

use std::num::NonZeroUsize;

use clap::Args;
use conflux::NodeBuilder;
use conflux_core::Container;

use crate::ui::exit::Refusal;

/// The room options of `dev` and `node`. An option that is not given keeps the library's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct RoomLimits {
    /// The number of rooms at which users can create no more [default: 100000]
    #[arg(long, value_name = "N")]
    pub(crate) rooms_max: Option<usize>,
    /// The size of a room's JSON, in bytes, above which users' calls in that room fail [default: 1048576]
    #[arg(long, value_name = "N")]
    pub(crate) room_bytes_max: Option<NonZeroUsize>,
}

impl RoomLimits {
    /// Fails if a limit is given although the container `name` has no rooms.
    pub(crate) fn check(&self, name: &str, has_rooms: bool) -> Result<(), Refusal> {
        let option = match (self.rooms_max, self.room_bytes_max) {
            (Some(_), _) if !has_rooms => "--rooms-max",
            (_, Some(_)) if !has_rooms => "--room-bytes-max",
            _ => return Ok(()),
        };
        Err(Refusal::new(format!(
            "{option} requires a container with rooms, and {name} has none: add `export const rooms = true`, or in \
             Rust use `Rooms::new`"
        )))
    }

    /// Applies these options to a node's builder.
    pub(crate) fn give<C: Container>(&self, mut builder: NodeBuilder<C>) -> NodeBuilder<C> {
        if let Some(count) = self.rooms_max {
            builder = builder.rooms_max(count);
        }
        match self.room_bytes_max {
            Some(bytes) => builder.room_bytes_max(bytes.get()),
            None => builder,
        }
    }
}

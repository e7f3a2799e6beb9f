//! The error for a run that cannot take place. A run that breaks a promise has a violation instead.

use std::{fmt, io};

use conflux::Failure;

/// The reason that a seed cannot be run.
#[derive(Debug)]
pub(crate) enum SeedError {
    /// The user's function that makes the container returned this message.
    MakeContainer(String),
    /// The container's tables or selects are invalid, with the message of `conflux::tables::check`.
    InvalidTables(String),
    /// The simulation has users, and the container admits none.
    UsersWithoutViews,
    /// The limit of rooms that are awake is zero.
    NoRoomAwake,
    /// Rooms are to sleep, and the container has none.
    SleepWithoutRooms,
    /// The async runtime cannot be created.
    Runtime(io::Error),
    /// The temporary directory for the nodes' tables cannot be created.
    TablesDirectory(io::Error),
    /// The container panicked during the leak check.
    ContainerPanicked { seed: u64, failure: Failure },
    /// The run's main task panicked with this message.
    RunPanicked { seed: u64, message: String },
    /// The generator of calls failed with this message.
    Sampling { seed: u64, message: String },
}

impl fmt::Display for SeedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SeedError::MakeContainer(message) | SeedError::InvalidTables(message) => f.write_str(message),
            SeedError::UsersWithoutViews => {
                f.write_str("the container has no views, so it admits no users: add a view, or give no users or claims")
            }
            SeedError::NoRoomAwake => f.write_str("at least one room must be awake"),
            SeedError::SleepWithoutRooms => f.write_str("no room can sleep, because the container has no rooms"),
            SeedError::Runtime(error) => write!(f, "cannot create the async runtime: {error}"),
            SeedError::TablesDirectory(error) => write!(f, "cannot create a directory for the tables: {error}"),
            SeedError::ContainerPanicked { seed, failure } => write!(f, "seed {seed}: {failure}"),
            SeedError::RunPanicked { seed, message } => {
                write!(f, "seed {seed}: a bug in the simulation, or in node code that it calls: {message}")
            }
            SeedError::Sampling { seed, message } => write!(f, "seed {seed}: no call could be generated: {message}"),
        }
    }
}

impl std::error::Error for SeedError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            SeedError::Runtime(error) | SeedError::TablesDirectory(error) => Some(error),
            SeedError::ContainerPanicked { failure, .. } => Some(failure),
            _ => None,
        }
    }
}

//! The options that name a set of rooms.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use clap::Args;
use conflux_core::{RoomName, RoomScope};

use crate::args::values::path;
use crate::ui::exit::Refusal;

/// Some rooms, by prefix or by name.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScopeOptions {
    /// The rooms whose names start with this text; may be repeated
    #[arg(long = "prefix", value_name = "TEXT")]
    prefixes: Vec<String>,
    /// The rooms that this file names, one per line
    #[arg(long, value_name = "FILE", value_parser = path())]
    rooms: Option<PathBuf>,
}

impl ScopeOptions {
    pub(crate) fn new(prefixes: Vec<String>, rooms: Option<PathBuf>) -> ScopeOptions {
        ScopeOptions { prefixes, rooms }
    }

    /// Returns the scope, or `None` if no option names one.
    pub(crate) fn read(&self) -> Result<Option<RoomScope>, Refusal> {
        let rooms = self.rooms.as_deref().map(read_names).transpose()?.unwrap_or_default();
        let scope = RoomScope::new(self.prefixes.clone(), rooms);
        if let Some(problem) = scope.problem() {
            return Err(Refusal::new(problem));
        }
        Ok((!scope.is_empty()).then_some(scope))
    }
}

fn read_names(file: &Path) -> Result<Vec<RoomName>, Refusal> {
    let unreadable = |error| Refusal::of_file(file, &error);
    let mut names = Vec::new();
    for (position, line) in BufReader::new(std::fs::File::open(file).map_err(unreadable)?).lines().enumerate() {
        let line = line.map_err(unreadable)?;
        let name = line.trim_start_matches('\u{feff}');
        if !name.is_empty() {
            let invalid = |error| Refusal::new(format!("{}, line {}: {error}", file.display(), position + 1));
            names.push(RoomName::new(name).map_err(invalid)?);
        }
    }
    if names.is_empty() {
        return Err(Refusal::new(format!("{} names no room: write one name on each line", file.display())));
    }
    Ok(names)
}

//! The flags for the table of a node's settings.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, value_parser};
use conflux::settings::{Needs, SETTINGS, Setting, Settings};

use crate::ui::exit::Refusal;

/// The settings that were given to `dev` or `node`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SettingFlags(pub(crate) Settings);

impl SettingFlags {
    /// Fails if a setting of rooms is given although the container `name` has none.
    pub(crate) fn check(&self, name: &str, has_rooms: bool) -> Result<(), Refusal> {
        let is_useless = |it: &&Setting| it.needs == Needs::Rooms && !has_rooms && self.0.given(it.name).is_some();
        let Some(Setting { flag, .. }) = SETTINGS.iter().find(is_useless) else { return Ok(()) };
        Err(Refusal::new(format!(
            "--{flag} requires a container with rooms, and {name} has none: add `export const rooms = true`, or in \
             Rust use `Rooms::new`"
        )))
    }
}

impl Args for SettingFlags {
    fn augment_args(command: Command) -> Command {
        command.args(SETTINGS.iter().map(|Setting { name, flag, value_name, help, default, min, .. }| {
            let default = default.map(|value| format!(" [default: {value}]")).unwrap_or_default();
            let help = format!("{}{default}", help.trim().trim_end_matches('.'));
            Arg::new(name).long(flag).value_name(value_name).value_parser(value_parser!(u64).range(*min..)).help(help)
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(SettingFlags(SETTINGS.iter().map(|it| (it.name, matches.get_one(it.name).copied())).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0 = Self::from_arg_matches(matches)?.0.or(std::mem::take(&mut self.0));
        Ok(())
    }
}

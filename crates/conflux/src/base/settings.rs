//! The options of a node that are whole numbers. Each is declared once, in [`node_settings`](crate::node_settings).
//!
//! The builder's methods, the flags, the keys of `conflux.toml` and the options inside Node all follow from that table.

/// Invokes the macro `$then` with the table of settings. A comment is also the help of the flag. A setting without a default is
/// off unless it is given.
#[doc(hidden)]
#[macro_export]
macro_rules! node_settings {
    ($then:ident) => {
        $then! {
            /// The number of rooms at which users can create no more. The leader's setting applies.
            rooms_max: usize = 100_000, flag "rooms-max" "N", min 0, needs Rooms;
            /// The number of rooms above which the least recently called ones sleep on disk.
            /// The leader's setting applies.
            rooms_awake: usize, flag "rooms-awake" "N", min 1, needs Rooms;
            /// The size of a room's JSON, in bytes, above which users' calls in that room fail. The leader measures rooms in
            /// the background, so a room can grow somewhat larger.
            room_bytes_max: usize = 67_108_864, flag "room-bytes-max" "N", min 1, needs Rooms;
            /// The maximum number of effects of each kind that run at once.
            effects_running_max: usize = 64, flag "effects-running" "N", min 1, needs Effects;
            /// Lets a restored or recovered cluster run effects and write its continuous backup, if it has the generation that `restore` or
            /// `recover` reported. Otherwise both wait, so that a copy of production data sends no mail and replaces no backup.
            release_effects: u64, flag "release-effects" "GENERATION", min 0, needs Effects;
        }
    };
}

/// The feature of a container without which a setting has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// The container must have rooms.
    Rooms,
    /// The container must have effects.
    Effects,
}

/// The declaration of one setting.
#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    /// The name of the builder's method. Inside Node it is in camel case.
    pub name: &'static str,
    /// The name of the flag without its dashes, and of the key in `conflux.toml`.
    pub flag: &'static str,
    /// The placeholder for the flag's value.
    pub value_name: &'static str,
    /// The description, with a space in front.
    pub help: &'static str,
    /// The value if none is given.
    pub default: Option<u64>,
    /// The lowest valid value.
    pub min: u64,
    /// The feature that the setting belongs to.
    pub needs: Needs,
}

macro_rules! declare {
    ($($(#[doc = $help:literal])+ $name:ident: $type:ty $(= $default:literal)?, flag $flag:literal $value:literal, min $min:literal, needs $needs:ident;)+) => {
        /// All settings.
        pub const SETTINGS: &[Setting] = &[$(Setting {
            name: stringify!($name),
            flag: $flag,
            value_name: $value,
            help: concat!($($help),+),
            default: declare!(@default $($default)?),
            min: $min,
            needs: Needs::$needs,
        }),+];

        impl Settings {
            $(declare!(@read $name: $type $(= $default)?);)+
        }
    };
    (@default) => { None };
    (@default $default:literal) => { Some($default) };
    (@read $name:ident: $type:ty) => {
        /// Returns the value of this setting, if it was given.
        #[must_use]
        pub fn $name(&self) -> Option<$type> {
            self.given(stringify!($name)).map(|value| value.try_into().unwrap_or(<$type>::MAX))
        }
    };
    (@read $name:ident: $type:ty = $default:literal) => {
        /// Returns the value of this setting, or its default.
        #[must_use]
        pub fn $name(&self) -> $type {
            self.given(stringify!($name)).map_or($default, |value| value.try_into().unwrap_or(<$type>::MAX))
        }
    };
}

node_settings!(declare);

/// The values that were given for settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(std::collections::BTreeMap<&'static str, u64>);

impl Settings {
    /// Returns the value that was given for the setting `name`.
    #[must_use]
    pub fn given(&self, name: &str) -> Option<u64> {
        self.0.get(name).copied()
    }

    /// Gives the setting `name` a value.
    pub fn set(&mut self, name: &'static str, value: u64) {
        self.0.insert(name, value);
    }

    /// Takes each missing value from `others`.
    #[must_use]
    pub fn or(self, mut others: Settings) -> Settings {
        others.0.extend(self.0);
        others
    }
}

/// Collects the value that was given for each setting, if any.
impl FromIterator<(&'static str, Option<u64>)> for Settings {
    fn from_iter<I: IntoIterator<Item = (&'static str, Option<u64>)>>(values: I) -> Settings {
        Settings(values.into_iter().filter_map(|(name, value)| Some((name, value?))).collect())
    }
}

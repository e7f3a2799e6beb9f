//! Options and value parsers that several commands share.

pub(crate) mod disk;
pub(crate) mod effects;
pub(crate) mod history;
pub(crate) mod keep;
pub(crate) mod paths;
pub(crate) mod scope;
pub(crate) mod settings;
pub(crate) mod timing;
pub(crate) mod usage;
pub(crate) mod users;
pub(crate) mod values;

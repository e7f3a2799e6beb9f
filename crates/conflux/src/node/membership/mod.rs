//! Founds a cluster, and changes its members.

pub(crate) mod founding;
pub(crate) mod join_queue;
pub(crate) mod peers;
pub(crate) mod reconfigure;
pub(crate) mod restart_check;

//! Handles ports in use. A start needs its ports, but `--check` may run next to the node that it checks.

use crate::ui::output::tell;

/// How to handle a port that is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ports {
    /// Fail.
    Needed,
    /// Warn, and continue on another port.
    MayBeTaken,
}

impl Ports {
    /// Binds `HOST:PORT`. If the port is in use and that is allowed, binds another port on the same host and also
    /// returns the original address.
    pub(super) async fn bind<T, E>(
        self,
        address: &str,
        bind: impl AsyncFn(String) -> Result<T, E>,
        in_use: impl Fn(&E) -> bool,
    ) -> Result<(T, Option<String>), E> {
        match (bind(address.to_owned()).await, address.rsplit_once(':')) {
            (Err(error), Some((host, _))) if self == Ports::MayBeTaken && in_use(&error) => {
                tell!("warning: {address} is in use: by this node, if it runs, or by another program");
                Ok((bind(format!("{host}:0")).await?, Some(address.to_owned())))
            }
            (bound, _) => Ok((bound?, None)),
        }
    }
}

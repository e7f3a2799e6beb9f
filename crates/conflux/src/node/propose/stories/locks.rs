//! The container of the stories. Each room is a lock that expires unless its holder renews it.

use std::time::Duration;

use conflux_core::{Container, Context, Reject, Wake};
use serde::{Deserialize, Serialize};

/// The time for which a lock is granted.
pub(super) const LEASE: Duration = Duration::from_secs(3600);

pub(super) struct Locks;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Lock {
    /// The cluster time at which the lock expires, if it is held.
    until: Option<Duration>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Method {
    Take,
    /// Takes the lock only if the lock of another room is held.
    TakeBehind(String),
    Renew,
    Expire,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Taken,
    Renewed,
    Expired,
}

impl Container for Locks {
    type State = Lock;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> Lock {
        Lock::default()
    }

    fn decide(&self, lock: &Lock, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        let is_held = lock.until.is_some();
        match method {
            Method::Take | Method::TakeBehind(_) if is_held => Err("it is held".into()),
            Method::TakeBehind(other) if context.read::<Lock>(&other).until.is_none() => {
                Err("the other is free".into())
            }
            Method::Take | Method::TakeBehind(_) => Ok(Some(Action::Taken)),
            Method::Renew if is_held => Ok(Some(Action::Renewed)),
            Method::Renew => Err("it is free".into()),
            Method::Expire => Ok(Some(Action::Expired)),
        }
    }

    fn reduce(&self, lock: &mut Lock, action: &Action, context: &Context<'_>) {
        lock.until = match action {
            Action::Taken | Action::Renewed => Some(context.elapsed() + LEASE),
            Action::Expired => None,
        };
    }

    fn wake(&self, lock: &Lock) -> Option<Wake<Method>> {
        Some(Wake { at: lock.until?, method: Method::Expire })
    }
}

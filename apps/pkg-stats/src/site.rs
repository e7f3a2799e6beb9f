//! The container: the replicated state and the methods that change it.

use conflux::{Container, Context, Reject};
use serde::{Deserialize, Serialize};

use crate::cache::{Cache, SEARCH_PAUSE};
use crate::facts::Found;
use crate::key::Key;
use crate::lists::Lists;
use crate::moment::Moment;
use crate::views::Views;

/// The upper limit for a pause that a server requests.
const PAUSE_MS_MAX: u64 = 60 * 60 * 1000;

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Method {
    /// Claims these keys for fetching.
    Claim(Vec<String>),
    /// Stores fetched data. `claim` is the index of the claim.
    Keep {
        claim: u64,
        found: Vec<(String, Found)>,
    },
    /// Confirms that the cached data is unchanged.
    Confirm {
        claim: u64,
        keys: Vec<String>,
    },
    /// Records a failed fetch. `pause_ms` is the pause that the server requested.
    Fail {
        claim: u64,
        keys: Vec<String>,
        why: String,
        pause_ms: u64,
    },
    /// Adds view counts per package and a number of searches.
    Count {
        views: Vec<(String, u32)>,
        searches: u32,
    },
    /// Adds a package to a list, creating the list if necessary.
    Watch {
        list: String,
        package: String,
    },
    Unwatch {
        list: String,
        package: String,
    },
    /// Records that a list was viewed.
    Use(String),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Claimed(Vec<String>),
    Kept(Vec<(String, Found)>),
    Confirmed(Vec<String>),
    Failed { keys: Vec<String>, why: String, pause_ms: u64 },
    Counted { views: Vec<(String, u32)>, searches: u32 },
    Watched { list: String, package: String },
    Unwatched { list: String, package: String },
    Used(String),
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) cache: Cache,
    pub(crate) views: Views,
    pub(crate) lists: Lists,
}

pub(crate) struct Site;

impl Container for Site {
    type State = State;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, state: &State, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        let cache = &state.cache;
        let now = Moment::from(context);
        Ok(match method {
            Method::Claim(mut keys) => {
                let may_count = cache.may_count(now);
                keys.retain(|key| {
                    key.parse().is_ok_and(|key: Key| cache.may_fetch(&key, now) && (may_count || !key.is_downloads()))
                });
                (!keys.is_empty()).then_some(Action::Claimed(keys))
            }
            Method::Keep { claim, mut found } => {
                found.retain(|(key, _)| cache.is_wanted(claim, key));
                (!found.is_empty()).then_some(Action::Kept(found))
            }
            Method::Confirm { claim, mut keys } => {
                keys.retain(|key| cache.is_wanted(claim, key));
                (!keys.is_empty()).then_some(Action::Confirmed(keys))
            }
            Method::Fail { claim, mut keys, why, pause_ms } => {
                keys.retain(|key| cache.is_wanted(claim, key));
                if pause_ms > 0 && keys.iter().any(|key| key.parse().is_ok_and(|key: Key| key.is_search())) {
                    keys = vec![SEARCH_PAUSE.into()];
                }
                (!keys.is_empty()).then_some(Action::Failed { keys, why, pause_ms: pause_ms.min(PAUSE_MS_MAX) })
            }
            Method::Count { views, searches } => {
                (!views.is_empty() || searches > 0).then_some(Action::Counted { views, searches })
            }
            Method::Watch { list, package } => {
                let is_new = state.lists.may_watch(&list, &package, now.day())?;
                is_new.then_some(Action::Watched { list, package })
            }
            Method::Unwatch { list, package } => {
                state.lists.get(&list).contains(&package).then_some(Action::Unwatched { list, package })
            }
            Method::Use(list) => state.lists.is_unused_today(&list, now.day()).then_some(Action::Used(list)),
        })
    }

    fn reduce(&self, state: &mut State, action: &Action, context: &Context<'_>) {
        let cache = &mut state.cache;
        let now = Moment::from(context);
        match action {
            Action::Claimed(keys) => {
                for key in keys.iter() {
                    cache.claim(key, context.index().0, now);
                }
            }
            Action::Kept(found) => {
                for (key, found) in found.iter() {
                    cache.keep(key, Some(found), now);
                }
            }
            Action::Confirmed(keys) => {
                for key in keys.iter() {
                    cache.keep(key, None, now);
                }
            }
            Action::Failed { keys, why, pause_ms } => cache.fail(keys, why, *pause_ms, now),
            Action::Counted { views, searches } => state.views.add(now.day(), views, *searches),
            Action::Watched { list, package } => state.lists.watch(list, package, now.day()),
            Action::Unwatched { list, package } => state.lists.unwatch(list, package, now.day()),
            Action::Used(list) => state.lists.note_use(list, now.day()),
        }
    }

    /// Clones of the state share their data.
    fn copies_at_once(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use conflux::Index;

    use super::*;

    #[test]
    fn storing_a_result_requires_its_claim() {
        let context = Context::for_tests().with_index(Index(7)).with_time_ms(1_700_000_000_000);
        let decided = |state: &State, method| Site.decide(state, method, &context).expect("nothing is refused");
        let mut state = Site.initial();
        let keys = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let claimed = decided(&state, Method::Claim(keys(&["package:react", "nonsense"]))).expect("one can be fetched");
        assert!(matches!(&claimed, Action::Claimed(claimed) if *claimed == ["package:react"]));
        Site.reduce(&mut state, &claimed, &context);
        assert!(decided(&state, Method::Claim(keys(&["package:react"]))).is_none());
        let keep = |claim, key: &str| Method::Keep { claim, found: vec![(key.into(), Found::Nothing)] };
        assert!(
            decided(&state, keep(7, "package:redux")).is_none() && decided(&state, keep(8, "package:react")).is_none()
        );
        let kept = decided(&state, keep(7, "package:react")).expect("it is wanted");
        Site.reduce(&mut state, &kept, &context);
        assert!(decided(&state, keep(7, "package:react")).is_none());
    }
}

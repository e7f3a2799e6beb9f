//! A benchmark container whose state is a table of rows and can be large.

use conflux::{Container, Context, Never};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// How many bytes a row has, about, where it is written.
pub(crate) const ROW_BYTES: usize = 100;

/// What a table can be.
pub(crate) trait Rows:
    Clone + Default + Extend<(u64, String)> + Send + Sync + Serialize + DeserializeOwned + 'static
{
}

impl<R> Rows for R where
    R: Clone + Default + Extend<(u64, String)> + Send + Sync + Serialize + DeserializeOwned + 'static
{
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Method {
    /// Puts a row.
    Put(u64),
    /// Puts so many rows from a key on, by one action.
    Fill(u64, u64),
}

/// A table, in whatever rows are kept.
pub(crate) struct Table<R>(std::marker::PhantomData<fn() -> R>);

impl<R> Table<R> {
    pub(crate) fn new() -> Self {
        Table(std::marker::PhantomData)
    }
}

impl<R: Rows> Container for Table<R> {
    type State = R;
    type Method = Method;
    type Action = Method;
    type Rejection = Never;

    fn initial(&self) -> R {
        R::default()
    }

    fn decide(&self, _: &R, method: Method, _: &Context<'_>) -> Result<Option<Method>, Never> {
        Ok(Some(method))
    }

    fn reduce(&self, rows: &mut R, action: &Method, _: &Context<'_>) {
        let (from, count) = match *action {
            Method::Put(key) => (key, 1),
            Method::Fill(from, count) => (from, count),
        };
        rows.extend((from..from + count).map(|key| (key, format!("{key:0>ROW_BYTES$}"))));
    }
}

//! Implements `find` and `count`, through which a call searches the rows of all rooms. `lookups.js` checks their arguments.

use std::sync::Arc;

use conflux_core::lookups::{FIND_BYTES_MAX, FoundRow, LookupError, Seeker};
use conflux_core::reach::NEEDS_ROOMS;
use conflux_core::{Lookup, Table, plain_json};
use rquickjs::{Ctx, Object};

use crate::base::barrier;
use crate::draft::types::Drafts;
use crate::runtime::reach::Reaching;
use crate::world::watchdog::ScriptWatchdog;

/// The reason why a script's lookup has no result.
#[derive(Debug, thiserror::Error)]
enum SearchError {
    #[error("{NEEDS_ROOMS}, so its state has all rows: search the state instead")]
    NoRooms,
    #[error("it works only while its mutation or method runs; a view searches with a select")]
    OutsideCall,
    #[error("its arguments cannot be read: {0}")]
    Unreadable(#[from] serde_json::Error),
    #[error(transparent)]
    Lookup(#[from] LookupError),
}

impl SearchError {
    /// Returns whether the error ends the call even if the script catches it. Such an error depends on the node, and not on the state.
    fn ends_call(&self) -> bool {
        matches!(
            self,
            SearchError::Lookup(LookupError::NotReady { .. } | LookupError::NoReader | LookupError::Failed(_))
        )
    }
}

/// The result of a lookup.
struct Found {
    row_count: usize,
    json: String,
}

type Search = fn(&Seeker, &[Table], &Lookup) -> Result<Found, SearchError>;

fn find(seeker: &Seeker, tables: &[Table], lookup: &Lookup) -> Result<Found, SearchError> {
    let rows = seeker.find(tables, lookup)?;
    Ok(Found { row_count: rows.len(), json: json_of(rows)? })
}

fn count(seeker: &Seeker, tables: &[Table], lookup: &Lookup) -> Result<Found, SearchError> {
    let row_count = seeker.count(tables, lookup)?;
    Ok(Found { row_count, json: row_count.to_string() })
}

/// The reader has limited only the texts of the rows, to which JSON adds the names and escapes.
fn json_of(rows: Vec<FoundRow>) -> Result<String, LookupError> {
    let mut json = String::from("[");
    for (nth, row) in rows.into_iter().enumerate() {
        if nth > 0 {
            json.push(',');
        }
        json.push_str(&serde_json::to_string(&row).expect("JSON can be written to memory"));
        if json.len() >= FIND_BYTES_MAX {
            return Err(LookupError::LargeRows);
        }
    }
    json.push(']');
    Ok(json)
}

/// Returns whether a JSON text may have an object such as `{"gte": 1}`. Its keys may also be written with escapes.
pub(super) fn may_have_bounds(json: &str) -> bool {
    ["\"gt", "\"lt", "\\u"].into_iter().any(|start| json.contains(start))
}

/// The parts of a heap that its lookups need.
#[derive(Clone)]
pub(super) struct Lookups {
    pub(super) reaching: Arc<Reaching>,
    pub(super) watch: Arc<ScriptWatchdog>,
    pub(super) drafts: Arc<Drafts>,
}

impl Lookups {
    /// Adds `find` and `count` to the `host` object. Both return `{ json, mayHaveBounds }` or `{ problem, endsCall }`, because an
    /// exception from Rust has only a short message.
    pub(super) fn add_to<'js>(&self, host: &Object<'js>) -> rquickjs::Result<()> {
        let searches: [(&str, Search); 2] = [("find", find), ("count", count)];
        for (name, search) in searches {
            let lookups = self.clone();
            let answer = move |ctx: Ctx<'js>, table: String, conditions: String, options: String| {
                let found = lookups.run(search, &table, &conditions, &options);
                lookups.answer(&ctx, found)
            };
            host.set(name, barrier::function(host.ctx(), answer)?)?;
        }
        Ok(())
    }

    fn run(&self, search: Search, table: &str, conditions: &str, options: &str) -> Result<Found, SearchError> {
        let script = self.reaching.script().ok_or(SearchError::NoRooms)?;
        let seeker = self.reaching.seeker().ok_or(SearchError::OutsideCall)?;
        let options: serde_json::Value = plain_json::from_str(options)?;
        let lookup = Lookup::parse(table, plain_json::from_str(conditions)?, &options).map_err(LookupError::from)?;
        let found = self.watch.time_lookup(|| search(&seeker, &script.tables, &lookup));
        self.watch.count_rows(match &found {
            Ok(found) => found.row_count,
            Err(SearchError::Lookup(LookupError::TooManyRows { rows_max, .. })) => *rows_max,
            Err(_) => 0,
        });
        found
    }

    fn answer<'js>(&self, ctx: &Ctx<'js>, found: Result<Found, SearchError>) -> rquickjs::Result<Object<'js>> {
        // The engine checks the limits only after thousands of steps, which could be as many lookups.
        self.drafts.check_limits(ctx)?;
        let answer = Object::new(ctx.clone())?;
        match found {
            Ok(found) => {
                answer.set("mayHaveBounds", may_have_bounds(&found.json))?;
                answer.set("json", found.json)?;
            }
            Err(error) => {
                answer.set("problem", error.to_string())?;
                answer.set("endsCall", error.ends_call())?;
            }
        }
        Ok(answer)
    }
}

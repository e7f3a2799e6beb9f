//! Compares the nodes' tables with a fresh build from the history's state.

use std::time::Duration;

use conflux::{Container, Node};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::base::display::cut;
use crate::base::names::name;
use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::cluster::World;
use crate::subject::observed::Observed;

/// A healthy node has built its tables within this time.
const BUILT_WITHIN: Duration = Duration::from_secs(10);

fn sorted(rows: Vec<Vec<Value>>) -> Vec<String> {
    let mut rows = Vec::from_iter(rows.into_iter().map(|row| Value::from(row).to_string()));
    rows.sort();
    rows
}

impl World {
    /// Checks all tables of a healthy node.
    pub(crate) async fn check_tables(&self, node: usize, opened: &Node<Observed>) -> Checked {
        let tables = self.known().history.store().container().tables();
        let by = Instant::now() + BUILT_WITHIN;
        for table in tables {
            let sql = format!(r#"select * from "{}""#, table.name);
            let subject = format!("the table {} of {}", table.name, name(node));
            let found = loop {
                match opened.sql(&sql, Default::default()).await {
                    Ok(found) => break found,
                    Err(_) if Instant::now() < by => sleep(Duration::from_millis(100)).await,
                    Err(error) => {
                        return Err(Wrong::new(Promise::Tables, format!("{subject} cannot be read: {error}")));
                    }
                }
            };
            let Some(built) = self.known().history.fresh_rows(found.index.0, &sql) else { continue };
            let built =
                built.map_err(|why| Wrong::new(Promise::Tables, format!("{subject} cannot be built: {why}")))?;
            let index = found.index;
            let found = sorted(found.rows);
            let built = sorted(built);
            let first = found.iter().zip(&built).take_while(|(found, built)| found == built).count();
            let [own, wanted] =
                [&found, &built].map(|rows| rows.get(first).map_or("no row".into(), |row| cut(row, 200)));
            hold!(Tables, found == built, "{subject} has {own} at {index}, where a fresh build has {wanted}")?;
            self.count("table compared");
        }
        // The node's own scan must not hide a wrong table by repairing it. Only a diverged state excuses one.
        let metrics = opened.metrics();
        let is_right = metrics.table_mismatches == 0 || metrics.parted > 0;
        hold!(Tables, is_right, "the scan of {} has found a wrong table", name(node))?;
        Ok(())
    }
}

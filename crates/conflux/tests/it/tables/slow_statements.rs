//! Tests that an operator's slow statement delays no other reader, and ends with its caller.

use std::time::Duration;

use conflux::{Disk, FileDisk, MemoryDisk, Rooms};
use futures_util::future::select_all;
use serde_json::{Map, json};
use tokio::time::timeout;

use super::{Board, Method, Model, builder, change, rows};

const ENDLESS: &str = "with recursive up(n) as (select 1 union all select n from up) select count(*) from up";

/// Well below the time limit of a statement, which would end the slow ones, too.
const PATIENCE: Duration = Duration::from_secs(20);

async fn slow_statements_give_way(disk: impl Disk) {
    let node = builder(Rooms::new(Board(1)), disk).open().await.unwrap();
    let mut model = Model::new();
    rows(&node, "select 1").await;

    let write_and_read = async {
        for id in 1..=5 {
            change(&node, &mut model, "a", Method::Put(id, "w0".into())).await;
            assert_eq!(rows(&node, "select count(*) from items").await, [[json!(id)]]);
        }
    };
    tokio::select! {
        biased;
        result = node.sql(ENDLESS, Map::new()) => panic!("the others have waited for the statement: {result:?}"),
        () = write_and_read => {}
    }

    // Four statements take all places, so the next one runs only if they end with their callers.
    let abandoned = select_all((0..4).map(|_| Box::pin(node.sql(ENDLESS, Map::new()))));
    assert!(timeout(Duration::from_millis(700), abandoned).await.is_err());
    let count = timeout(PATIENCE, rows(&node, "select count(*) from items")).await;
    assert_eq!(count.expect("the abandoned statements have ended"), [[json!(5)]]);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_statements_give_way_in_memory() {
    slow_statements_give_way(MemoryDisk::new()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_statements_give_way_on_a_file() {
    let directory = tempfile::tempdir().unwrap();
    slow_statements_give_way(FileDisk::new(directory.path())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_statement_in_memory_sees_rows_and_search() {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).open().await.unwrap();
    change(&node, &mut Model::new(), "a", Method::Put(7, "w0".into())).await;
    // These are more steps than a select may take, however fast the machine is.
    let sql = "with recursive up(n) as (select 1 union all select n + 1 from up where n < 1500000)
        select (select count(*) from up), (select id from items), (select count(*) from items_text(words('w0', 'a')))";
    assert_eq!(rows(&node, sql).await, [[json!(1_500_000), json!(7), json!(1)]]);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_interrupts_a_slow_statement_in_memory() {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).open().await.unwrap();
    let mut model = Model::new();
    // A purge may come before the statement has moved to its duplicate, so purges follow each other.
    let purge_forever = async {
        for id in 1.. {
            change(&node, &mut model, "a", Method::Put(id, "w0".into())).await;
            assert_eq!(node.purge().await.unwrap().members[0].pending, None);
        }
    };
    tokio::select! {
        biased;
        result = node.sql(ENDLESS, Map::new()) => {
            let error = result.unwrap_err().to_string();
            assert!(error.contains("a purge has interrupted"), "{error}");
        }
        () = purge_forever => {}
    }
    assert_eq!(node.purge().await.unwrap().members[0].pending, None);
    node.close().await;
}

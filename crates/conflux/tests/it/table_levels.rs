//! Tests parts and `RoomId` in Rust, and that a deploy of such declarations waits for the format level.

use conflux::level::LEADER_LEVEL_MIN;
use conflux::{
    After, Caller, ColumnType, Container, Context, InRoom, MemoryChannel, MemoryDisk, NewEdition, Node, NodeBuilder,
    Reject, Rooms, Select, SqlPart, Table, Users,
};
use conflux_testkit::within_async;
use serde_json::{Map, json};

use crate::common::table::room;
use crate::common::{runs, wait_for_notice};

/// A list of prices. The previous release can load only the declarations of `Plain`.
#[derive(Clone, Copy, PartialEq)]
enum Shop {
    Plain,
    WithRoomId,
    WithParts,
    WithUnique,
}

impl Container for Shop {
    type State = Vec<u64>;
    type Method = u64;
    type Action = u64;
    type Rejection = Reject;

    fn initial(&self) -> Vec<u64> {
        Vec::new()
    }

    fn decide(&self, _: &Vec<u64>, price: u64, _: &Context<'_>) -> Result<Option<u64>, Reject> {
        Ok(Some(price))
    }

    fn reduce(&self, prices: &mut Vec<u64>, price: &u64, _: &Context<'_>) {
        prices.push(*price);
    }

    fn version(&self) -> u32 {
        if *self == Shop::Plain { 1 } else { 2 }
    }

    fn tables(&self) -> Vec<Table> {
        let seller = if *self == Shop::WithRoomId { ColumnType::RoomId } else { ColumnType::Text };
        let prices = Table::new("prices", "$position").column("value", ColumnType::Integer).column("seller", seller);
        vec![if *self == Shop::WithUnique { prices.unique(["value"], "That price is taken.") } else { prices }]
    }

    fn users(&self) -> Users<Vec<u64>, u64> {
        let users = Users::new(|_| true);
        if *self != Shop::WithParts {
            return users;
        }
        let parts = [SqlPart::Always("select value from prices"), SqlPart::Optional("max", "where value <= :max")];
        let select = Select::from_parts(&parts).unwrap();
        users.select("prices", select, |_, _, (max,): (Option<u64>,)| Ok(json!({"max": max})))
    }
}

fn builder<C: Container>(container: C, disk: &MemoryDisk) -> NodeBuilder<C> {
    Node::builder(container, "a").cluster_size(1).channel(MemoryChannel::new()).disk(disk.clone())
}

/// Restarts a node at the previous level with `next`, and raises the level once the deploy waits for that.
async fn deployed(next: Shop, subject: &str) -> Node<impl Container + use<>> {
    let disk = MemoryDisk::new();
    let node = builder(Rooms::new(Shop::Plain), &disk).first_format_level(LEADER_LEVEL_MIN).open().await.unwrap();
    for price in [5, 9] {
        node.perform(InRoom::new(&room("shop/anna"), price)).await.unwrap();
    }
    let sellers = async || node.sql("select distinct seller from prices", Map::new()).await;
    assert_eq!(within_async(sellers).await.rows, [[json!(null)]]);
    node.close().await;

    let versions = After::new(Shop::Plain, next, |prices: Vec<u64>| prices).unwrap();
    let node = builder(Rooms::new(versions), &disk).open().await.unwrap();
    let refusal = format!("{subject} needs format level 8");
    wait_for_notice(&node, &refusal).await;
    let refused = node.upgrade(NewEdition::started_with()).await.unwrap_err().to_string();
    assert!(refused.contains(&refusal), "{refused}");
    assert_eq!(node.container().version(), 1);

    node.raise_format_level().await.unwrap();
    runs(&node, 2).await;
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_text_column_becomes_a_room_id_at_level_8() {
    let node = deployed(Shop::WithRoomId, "the type `roomId` in the table \"prices\"").await;
    let sellers = async || node.sql("select distinct seller from prices", Map::new()).await;
    assert_eq!(within_async(sellers).await.rows, [[json!("anna")]]);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_select_with_parts_runs_at_level_8() {
    let node = deployed(Shop::WithParts, "the list of parts in the select \"prices\"").await;
    let shop = room("shop/anna");
    let ben = Caller::new("ben").unwrap();
    let cheap = within_async(async || node.query(Some(&shop), "prices", &ben, &[json!(5)]).await).await;
    assert_eq!(cheap, json!([{"value": 5}]));
    let all = node.query(Some(&shop), "prices", &ben, &[json!(null)]).await.unwrap();
    assert_eq!(all, json!([{"value": 5}, {"value": 9}]));
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deploy_of_unique_columns_waits_for_level_8() {
    let node = deployed(Shop::WithUnique, "`unique` in the table \"prices\"").await;
    assert_eq!(node.container().version(), 2);
    node.close().await;
}

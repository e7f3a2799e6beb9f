//! Holds rooms, puts them back from an export, and sets the time back, at random moments.

use std::io::{Cursor, Read};
use std::sync::Arc;
use std::time::Duration;

use conflux::repair::{HoldChange, HoldStep, ImportOptions, JsonRepairs, read_source};
use conflux::{Digest, Node, Random, RoomScope};
use tokio::time::sleep;

use crate::base::random::pick;
use crate::base::violation::hold;
use crate::cluster::World;
use crate::subject::observed::Observed;
use crate::trace::lane::TraceLane;

/// The id of this task's random number stream.
const DRAWN_AS: u64 = 6_000_000;

/// A request that was given up may still take effect for this long after the faults.
const LATE_MAX: Duration = Duration::from_secs(3);

struct Repairer {
    world: Arc<World>,
    random: Random,
}

/// Repairs until the faults end, and then releases all holds.
pub(crate) async fn repair_all(world: Arc<World>) {
    // The rooms of an export from before an upgrade would not come back as they were.
    if !world.subject.has_repairs || world.has_editions() {
        return;
    }
    let mut repairer = Repairer { random: world.random(DRAWN_AS), world };
    for round in 0.. {
        repairer.pause(2000).await;
        if !repairer.world.is_going() {
            break;
        }
        // No late request of an earlier round has this scope.
        let scope = RoomScope::new([format!("r{}", repairer.random.below(4)), format!("round{round}")], []);
        match repairer.random.below(4) {
            0 => repairer.reset_time().await,
            1 => repairer.hold(&scope).await,
            _ => repairer.put_back(&scope).await,
        };
        repairer.pause(1500).await;
        repairer.release_all().await;
    }
    sleep(LATE_MAX).await;
    repairer.release_all().await;
}

/// Returns the lines of an export without the last one, which describes it.
fn rooms_in(export: &str) -> Vec<&str> {
    let mut lines = Vec::from_iter(export.lines());
    lines.pop();
    lines.sort_unstable();
    lines
}

/// Each step returns `None` if it has failed, or may have. The operator then gives up the repair.
impl Repairer {
    async fn pause(&mut self, ms_max: u64) {
        sleep(Duration::from_millis(self.random.below(ms_max))).await;
    }

    /// Takes a step at a random node.
    async fn step<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
        &mut self,
        what: &str,
        work: impl FnOnce(Node<Observed>) -> F,
    ) -> Option<T> {
        let open = self.world.open_nodes();
        if open.is_empty() {
            return None;
        }
        let at = pick(&mut self.random, &open);
        let (node, _) = self.world.node(at)?;
        self.world.log_line(TraceLane::Node(at), format_args!("{what}"));
        self.world.process(at).spawn(work(node)).await.ok()?
    }

    async fn reset_time(&mut self) -> Option<()> {
        let reset = self.step("sets the time back", async |node| node.reset_time().await.ok()).await?;
        if reset.ahead_ms > 0 {
            self.world.count("time set back");
        }
        Some(())
    }

    async fn change_hold(&mut self, change: HoldChange) -> Option<()> {
        let what = format!("changes a hold: {change:?}");
        self.step(&what, async |node| JsonRepairs::change_hold(&node, change).await.ok()).await.map(drop)
    }

    async fn hold(&mut self, scope: &RoomScope) -> Option<()> {
        self.change_hold(HoldChange { scope: scope.clone(), import: None, step: HoldStep::Begin }).await?;
        self.world.count("rooms held");
        Some(())
    }

    async fn release_all(&mut self) {
        loop {
            let Some(hold) = self.world.known().history.store().holds().all().first().cloned() else { return };
            self.change_hold(HoldChange { scope: hold.scope, import: None, step: HoldStep::Release }).await;
            self.pause(100).await;
        }
    }

    async fn export(&mut self, scope: &RoomScope) -> Option<String> {
        let scope = scope.clone();
        let export = async move |node: Node<Observed>| {
            node.linearizable_index().await.ok()?;
            let mut text = String::new();
            node.export_rooms(scope).await.ok()?.read_to_string(&mut text).ok()?;
            Some(text)
        };
        self.step("exports rooms", export).await
    }

    /// Exports the rooms, and later takes the steps of `conflux import` under a hold. Checks that they are then as in the export.
    async fn put_back(&mut self, scope: &RoomScope) -> Option<()> {
        let file = self.export(scope).await?;
        self.pause(3000).await;
        self.hold(scope).await?;
        let source = read_source(file.as_bytes()).expect("a node has written it");
        let input =
            || (ImportOptions { source: source.clone(), release_effects: true }, Box::new(Cursor::new(file.clone())));

        let (options, lines) = input();
        let plan = self.step("plans an import", async |node| node.plan_import(options, lines).await.ok()).await?;
        let import = Digest(u128::from_str_radix(&plan.tested_on, 16).expect("a digest is hexadecimal"));
        self.change_hold(HoldChange { scope: scope.clone(), import: Some(import), step: HoldStep::Begin }).await?;
        let (options, lines) = input();
        let put = async move |node: Node<Observed>| node.put_rooms(options, import, lines).await.ok();
        let count = self.step("puts rooms", put).await?;
        self.world.known().tally.add_times("room put back", count);

        let after = self.export(scope).await?;
        let is_equal = rooms_in(&after) == rooms_in(&file);
        self.world.check(hold!(Rooms, is_equal, "an import of\n{file}has left the rooms\n{after}"));
        Some(())
    }
}

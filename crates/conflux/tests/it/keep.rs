//! The continuous backup over hours and days. The simulation tests it under faults.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use conflux::keep::{BackupPoint, Bucket, BucketError, ContinuousBackup, KeepError, Keys, PastState};
use conflux::timeline::LogQuery;
use conflux::{BaseRequest, Index, MemoryChannel, MemoryDisk, Node, NodeBuilder, Recovery};
use tokio::time::{Instant, sleep};

use crate::common::{Words, append, close, leading, open_each, wait_for_notice};

/// A node reports each trouble within this time.
const MINUTE: Duration = Duration::from_secs(60);

/// A restored cluster has taken over a quiet backup within this time.
const TAKEOVER: Duration = Duration::from_secs(15);

const START_MS: u64 = 1_000_000_000_000;

#[derive(Default)]
struct Contents {
    objects: BTreeMap<String, Vec<u8>>,
    is_down: bool,
    /// Uploads fail if their names end with this.
    refused: Option<&'static str>,
    lists_nothing: bool,
    is_unsorted: bool,
    /// Uploads fail if the objects would exceed this size.
    quota: Option<usize>,
    /// Downloads of parts fail, or return other bytes than were uploaded.
    refuses_parts: bool,
    damages_parts: bool,
    /// The deleted objects of a bucket with versioning.
    hidden: Option<BTreeMap<String, Vec<u8>>>,
    is_locked: bool,
    requests: usize,
    uploads: usize,
}

#[derive(Clone)]
struct Site {
    contents: Arc<Mutex<Contents>>,
    begun: Instant,
    /// The error of the nodes' clocks.
    error_ms: Arc<AtomicI64>,
}

impl Site {
    fn new() -> Site {
        Site { contents: Arc::default(), begun: Instant::now(), error_ms: Arc::default() }
    }

    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap()
    }

    fn request<T>(&self, work: impl FnOnce(&mut BTreeMap<String, Vec<u8>>) -> T) -> Result<T, BucketError> {
        let mut contents = self.contents();
        contents.requests += 1;
        if contents.is_down { Err(BucketError("it is down".into())) } else { Ok(work(&mut contents.objects)) }
    }

    fn names(&self, folder: &str) -> Vec<String> {
        self.contents().objects.keys().filter(|name| name.starts_with(folder)).cloned().collect()
    }

    fn size(&self) -> usize {
        self.contents().objects.values().map(Vec::len).sum()
    }

    /// Restores the latest state, and starts it with the flag that releases its effects.
    async fn released_copy(&self) -> Node<Words> {
        let disk = MemoryDisk::new();
        let restored = Recovery::new(Words, "a").restore_past(&disk, &self.read(None).unwrap()).unwrap();
        self.builder("a", &disk).release_effects(restored.generation).open().await.unwrap()
    }

    fn now_ms(&self) -> u64 {
        START_MS + self.begun.elapsed().as_millis() as u64
    }

    /// Each letter stands for a key.
    fn backup(&self, keys: &str) -> ContinuousBackup {
        let keys: String = keys.chars().map(|letter| letter.to_string().repeat(32) + "\n").collect();
        let site = self.clone();
        ContinuousBackup::new(self.clone(), Keys::parse(&keys).unwrap()).reader_clock(move || site.now_ms())
    }

    fn builder(&self, name: &str, disk: &MemoryDisk) -> NodeBuilder<Words> {
        let site = self.clone();
        let builder = Node::builder(Words, name).cluster_size(1).channel(MemoryChannel::new()).disk(disk.clone());
        // Slow heartbeats keep an hour short.
        let builder = builder.heartbeat_interval(Duration::from_millis(200));
        let builder = builder.election_timeout(Duration::from_secs(1), Duration::from_secs(2));
        builder
            .wall_clock(move || site.now_ms().saturating_add_signed(site.error_ms.load(Ordering::Relaxed)))
            .keep(self.backup("a"))
    }

    fn read(&self, time_ms: Option<u64>) -> Result<PastState<Words>, KeepError> {
        self.backup("ba").read(Arc::new(Words), time_ms, &MemoryDisk::new(), &mut |_, _| {})
    }

    fn words(&self, time_ms: Option<u64>) -> String {
        self.read(time_ms).unwrap().store().state().join(" ")
    }

    /// Appends a word, waits for its upload, and returns a time at which it was the last one.
    async fn say(&self, node: &Node<Words>, word: &str) -> u64 {
        node.perform(append(word)).await.unwrap();
        sleep(Duration::from_secs(2)).await;
        self.now_ms() - 1
    }
}

impl Bucket for Site {
    fn location(&self) -> String {
        "the bucket".into()
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        if self.contents().refused.is_some_and(|end| name.ends_with(end)) {
            return Err(BucketError("it refuses".into()));
        }
        let size = self.size() + bytes.len();
        if self.contents().quota.is_some_and(|quota| size > quota) {
            return Err(BucketError("it is full".into()));
        }
        self.contents().uploads += 1;
        let is_damaged = self.contents().damages_parts && name.starts_with("parts");
        self.request(|objects| drop(objects.insert(name.into(), bytes[usize::from(is_damaged)..].into())))
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError> {
        if self.contents().refuses_parts && name.starts_with("parts") {
            return Err(BucketError("it refuses".into()));
        }
        self.request(|objects| objects.get(name).cloned())
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<String>, BucketError> {
        let mut names = self.request(|objects| Vec::from_iter(objects.keys().cloned()))?;
        let Contents { lists_nothing, is_unsorted, .. } = *self.contents();
        names.retain(|name| !lists_nothing && name.starts_with(folder) && **name > *after);
        if is_unsorted {
            names.reverse();
        }
        Ok(names)
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        let deleted = self.request(|objects| Vec::from_iter(objects.extract_if(.., |name, _| names.contains(name))))?;
        if let Some(hidden) = &mut self.contents().hidden {
            hidden.extend(deleted);
        }
        Ok(())
    }

    fn list_hidden(&self, folder: &str, after: &str, until: Option<&str>) -> Result<Vec<String>, BucketError> {
        let contents = self.contents();
        let names = contents.hidden.iter().flat_map(BTreeMap::keys);
        let names = names.filter(|name| until.is_none_or(|until| name.as_str() <= until));
        Ok(names.filter(|name| name.starts_with(folder) && ***name > *after).cloned().collect())
    }

    fn erase_hidden(&self, names: &[String]) -> Result<(), BucketError> {
        let mut contents = self.contents();
        if contents.is_locked {
            return Err(BucketError("the versions are locked".into()));
        }
        contents.hidden.as_mut().unwrap().retain(|name, _| !names.contains(name));
        Ok(())
    }
}

fn troubles(node: &Node<Words>) -> Vec<String> {
    node.metrics().troubles.into_iter().map(|trouble| trouble.kind).collect()
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_only_reads_and_closing_uploads_the_rest() {
    let site = Site::new();
    let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    let first = site.say(&node, "one").await;
    let Contents { requests, uploads, .. } = *site.contents();
    sleep(10 * MINUTE).await;
    assert_eq!(site.contents().uploads, uploads);
    // Each of the 20 rounds has two lists, and downloads the marker, the part and the batches.
    assert!(site.contents().requests - requests <= 20 * 5 + 5);
    assert!(site.now_ms() - node.metrics().backup.unwrap().read_back_ms.unwrap() <= 31_000);
    node.perform(append("two")).await.unwrap();
    node.close().await;
    assert_eq!([site.words(Some(first)), site.words(None)], ["one", "one two"]);
    assert!(matches!(site.read(Some(START_MS - 1)), Err(KeepError::TooEarly { .. })));
}

#[tokio::test(start_paused = true)]
async fn pruning_keeps_the_whole_period_and_the_only_base() {
    let site = Site::new();
    let period = Duration::from_secs(20);
    let node = site.builder("a", &MemoryDisk::new()).keep(site.backup("a").keep_for(period)).open().await.unwrap();
    site.put("batches/of-another-program", b"").unwrap();
    let mut times = Vec::new();
    for _ in 0..50 {
        times.push(site.say(&node, "word").await);
        let oldest = times.len().saturating_sub(10);
        assert_eq!(site.read(Some(times[oldest])).unwrap().store().state().len(), oldest + 1);
        assert!(site.names("bases").len() <= 3);
    }
    sleep(10 * period).await;
    assert_eq!((site.names("bases").len(), site.names("parts").len()), (1, 1));
    assert_eq!(site.names("batches"), ["batches/of-another-program"]);
    assert_eq!(site.read(None).unwrap().store().state().len(), 50);
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn forgetting_by_age_leaves_at_least_half_of_that_age() {
    let site = Site::new();
    let age_ms = 80_000;
    let node = site.builder("a", &MemoryDisk::new()).forget_after(Duration::from_millis(age_ms)).open().await.unwrap();
    for nth in 0..120 {
        let reach = site.say(&node, "word").await - site.backup("a").earliest_ms().unwrap().unwrap();
        assert!(reach < age_ms && (nth < 40 || reach >= age_ms / 2), "{reach} ms after {nth} calls");
    }
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn only_a_released_copy_takes_over_and_its_purge_erases_the_original() {
    let site = Site::new();
    let disks = [(); 2].map(|()| MemoryDisk::new());
    let original = site.builder("a", &disks[0]).open().await.unwrap();
    let good = site.say(&original, "good").await;
    let bad = site.say(&original, "bad").await;
    original.close().await;
    let empty = site.builder("a", &disks[1]).open().await.unwrap();
    wait_for_notice(&empty, "run `conflux restore the bucket").await;
    empty.close().await;

    let generation =
        Recovery::new(Words, "a").restore_past(&disks[1], &site.read(Some(good)).unwrap()).unwrap().generation;
    let copy = site.builder("a", &disks[1]).open().await.unwrap();
    let objects = site.names("");
    site.say(&copy, "better").await;
    assert_eq!((site.names(""), troubles(&copy)), (objects, vec!["backup".into()]));
    copy.close().await;
    let copy = site.builder("a", &disks[1]).release_effects(generation).open().await.unwrap();
    sleep(TAKEOVER).await;
    site.say(&copy, "best").await;
    assert_eq!([site.words(Some(bad)), site.words(None)], ["good bad", "good better best"]);

    let original = site.builder("a", &disks[0]).open().await.unwrap();
    wait_for_notice(&original, "has replaced this one").await;
    let purge = copy.purge().await.unwrap();
    assert_eq!(
        Vec::from_iter(purge.members.iter().map(|it| (&*it.name, it.pending.is_some()))),
        [("a", false), ("the bucket", false)]
    );
    assert!(matches!(site.read(Some(bad)), Err(KeepError::TooEarly { .. })));
    assert!(
        site.names("")
            .iter()
            .all(|name| name.contains("/00000002-") || name.starts_with("series/") || name.starts_with("order/")),
        "{:?}",
        site.names("")
    );
    close([original, copy]).await;
}

#[tokio::test(start_paused = true)]
async fn an_existing_cluster_does_not_write_over_the_backup_of_another() {
    let site = Site::new();
    let disk = MemoryDisk::new();
    let first = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    site.say(&first, "first").await;
    let second = site.builder("a", &disk).keep(Site::new().backup("a")).open().await.unwrap();
    site.say(&second, "second").await;
    second.close().await;
    let second = site.builder("a", &disk).open().await.unwrap();
    wait_for_notice(&second, "Give each cluster a location of its own").await;
    assert!(second.purge().await.unwrap().members[1].pending.is_some());
    assert_eq!(site.words(None), "first");
    close([first, second]).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_key_and_a_damaged_base_lose_nothing() {
    let site = Site::new();
    let disk = MemoryDisk::new();
    let node = site.builder("a", &disk).open().await.unwrap();
    let old = site.say(&node, "old").await;
    node.close().await;
    let node = site.builder("a", &disk).keep(site.backup("ba")).open().await.unwrap();
    site.say(&node, "new").await;
    node.close().await;
    let with_new_key = |time_ms| site.backup("b").read(Arc::new(Words), time_ms, &MemoryDisk::new(), &mut |_, _| {});
    assert!(with_new_key(None).is_ok() && matches!(with_new_key(Some(old)), Err(KeepError::Key(_))));

    let part = site.names("parts").pop().unwrap();
    site.contents().objects.get_mut(&part).unwrap()[30] ^= 1;
    assert_eq!(site.words(None), "old new");
    let verified = site.backup("ba").verify(&Arc::new(Words), false, &MemoryDisk::new(), &mut |_, _| {});
    assert!(matches!(verified, Err(KeepError::Object { name, .. }) if name == part));
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_uploads_what_the_last_one_could_not() {
    let site = Site::new();
    let channel = MemoryChannel::new();
    let builder = |name: &str| site.builder(name, &MemoryDisk::new()).cluster_size(3).channel(channel.clone());
    let nodes = open_each(&["a", "b", "c"], builder).await;
    site.say(&nodes[0], "one").await;
    site.contents().is_down = true;
    let unsent = site.say(&nodes[0], "two").await;
    let leader = leading(&nodes);
    nodes[leader].close().await;
    site.contents().is_down = false;
    site.say(&nodes[(leader + 1) % 3], "three").await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!([site.words(Some(unsent)), site.words(None)], ["one two", "one two three"]);
    assert!(nodes.iter().any(|node| troubles(node) == ["member"]));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_replaced_copy_stays_replaced_after_its_bases_are_deleted() {
    let site = Site::new();
    let mut node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    let mut copies = Vec::new();
    for word in ["one", "two"] {
        site.say(&node, word).await;
        node.close().await;
        let disk = MemoryDisk::new();
        let generation = Recovery::new(Words, "a").restore_past(&disk, &site.read(None).unwrap()).unwrap().generation;
        node = site.builder("a", &disk).release_effects(generation).open().await.unwrap();
        sleep(TAKEOVER).await;
        copies.push(site.builder("a", &disk).release_effects(generation));
    }
    site.say(&node, "three").await;
    node.purge().await.unwrap();
    let replaced = copies.remove(0).open().await.unwrap();
    wait_for_notice(&replaced, "has replaced this one").await;
    assert_eq!(site.words(None), "one two three");
    close([node, replaced]).await;
}

#[tokio::test(start_paused = true)]
async fn a_long_interval_does_not_overflow_the_queue() {
    let site = Site::new();
    let backup = site.backup("a").part_bytes(1024).every(Duration::from_secs(3600));
    let node = site.builder("a", &MemoryDisk::new()).keep(backup).open().await.unwrap();
    let mut times = Vec::new();
    for _ in 0..100 {
        times.push(site.say(&node, "word").await);
    }
    node.close().await;
    assert!(times.iter().zip(1..).all(|(time, count)| site.read(Some(*time)).unwrap().store().state().len() == count));
}

#[tokio::test(start_paused = true)]
async fn a_base_that_always_fails_is_a_trouble_and_leaves_no_parts() {
    let site = Site::new();
    site.contents().refused = Some("-00000001");
    let node = site.builder("a", &MemoryDisk::new()).keep(site.backup("a").part_bytes(32)).open().await.unwrap();
    sleep(Duration::from_secs(300)).await;
    assert_eq!(troubles(&node), ["backup"]);
    assert!(site.names("parts").len() <= 1, "{:?}", site.names("parts"));
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_bucket_whose_lists_are_empty_or_unsorted_is_a_trouble() {
    for is_unsorted in [false, true] {
        let site = Site::new();
        *site.contents() = Contents { is_unsorted, lists_nothing: !is_unsorted, ..Contents::default() };
        let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
        sleep(Duration::from_secs(60)).await;
        assert_eq!((troubles(&node), site.names("bases")), (vec!["backup".into()], vec![]));
        node.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_base_that_was_deleted_is_replaced() {
    let site = Site::new();
    let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    for folder in ["parts", ""] {
        site.say(&node, "before").await;
        site.delete(&site.names(folder)).unwrap();
        sleep(MINUTE).await;
        site.say(&node, "after").await;
        assert_eq!(site.read(None).unwrap().index(), node.status().index);
    }
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn damage_is_repaired_and_stays_a_trouble_until_an_operator_takes_a_base() {
    for folder in ["bases", "parts", "batches"] {
        for is_deleted in [false, true] {
            let site = Site::new();
            let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
            site.say(&node, "one").await;
            site.say(&node, "two").await;
            sleep(MINUTE).await;
            let name = site.names(folder).pop().unwrap();
            match is_deleted {
                true => site.delete(&[name]).unwrap(),
                false => site.contents().objects.get_mut(&name).unwrap()[20] ^= 1,
            }

            sleep(MINUTE).await;
            assert_eq!(site.words(None), "one two", "{folder}");
            assert!(node.status().notice.unwrap().contains("was damaged"), "{folder}");
            assert_eq!(troubles(&node), ["backup"]);
            node.take_base(BaseRequest::Always).await.unwrap();
            assert!(troubles(&node).is_empty());
            node.close().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn any_node_can_ask_the_leader_to_look_for_damage() {
    let site = Site::new();
    let channel = MemoryChannel::new();
    let builder = |name: &str| site.builder(name, &MemoryDisk::new()).cluster_size(3).channel(channel.clone());
    let nodes = open_each(&["a", "b", "c"], builder).await;
    site.say(&nodes[0], "one").await;
    site.say(&nodes[0], "two").await;
    let follower = &nodes[(leading(&nodes) + 1) % 3];
    follower.take_base(BaseRequest::IfDamaged).await.unwrap();
    assert_eq!(site.names("bases").len(), 1);

    site.delete(&site.names("batches")).unwrap();
    follower.take_base(BaseRequest::IfDamaged).await.unwrap();
    assert_eq!((site.names("bases").len(), site.words(None)), (2, "one two".into()));
    site.contents().is_down = true;
    assert!(follower.take_base(BaseRequest::Always).await.unwrap_err().to_string().contains("it is down"));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_cannot_be_read_is_unverified() {
    let site = Site::new();
    site.contents().refuses_parts = true;
    let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    sleep(MINUTE).await;
    assert!(node.status().notice.unwrap().contains("is unverified"));
    assert_eq!(node.metrics().backup.unwrap().read_back_ms, None);
    site.contents().refuses_parts = false;
    sleep(MINUTE).await;
    assert!(troubles(&node).is_empty());
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_bucket_that_damages_every_base_is_not_flooded() {
    let site = Site::new();
    site.contents().damages_parts = true;
    let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    sleep(10 * MINUTE).await;
    assert!(node.status().notice.unwrap().contains("the latest state cannot be restored"));
    assert!((3..10).contains(&site.names("bases").len()), "{:?}", site.names("bases"));
    assert!(node.take_base(BaseRequest::Always).await.unwrap_err().to_string().contains("cannot be read back"));
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_full_bucket_is_pruned_and_the_backup_continues() {
    let site = Site::new();
    let node = site.builder("a", &MemoryDisk::new()).keep(site.backup("a").keep_for(MINUTE)).open().await.unwrap();
    while site.names("bases").len() < 2 {
        site.say(&node, "word").await;
    }
    site.contents().quota = Some(0);
    site.say(&node, "last").await;
    sleep(MINUTE / 2).await;
    assert_eq!(troubles(&node), ["backup"]);

    // The first base expires when the third is due, which does not fit beside it.
    let size = site.size();
    site.contents().quota = Some(size);
    sleep(MINUTE).await;
    assert!(troubles(&node).is_empty(), "{:?}", node.status().notice);
    assert!(site.words(None).ends_with("word last"));
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_released_copy_does_not_take_over_a_backup_that_grows() {
    let site = Site::new();
    let original = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    site.say(&original, "one").await;
    let copy = site.released_copy().await;
    site.say(&copy, "staging").await;
    site.say(&original, "two").await;
    sleep(5 * MINUTE).await;
    assert!(copy.status().notice.unwrap().contains("was still writing there"));
    assert!(copy.take_base(BaseRequest::Always).await.is_err());
    assert_eq!((site.words(None), troubles(&original)), ("one two".into(), vec![]));

    original.close().await;
    copy.take_base(BaseRequest::TakeOver).await.unwrap();
    assert_eq!((site.words(None), troubles(&copy)), ("one staging".into(), vec![]));
    copy.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_was_refused_does_not_take_over_after_a_restart() {
    let site = Site::new();
    let original = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    site.say(&original, "one").await;
    let disk = MemoryDisk::new();
    let generation = Recovery::new(Words, "a").restore_past(&disk, &site.read(None).unwrap()).unwrap().generation;
    for word in [Some("two"), None] {
        let copy = site.builder("a", &disk).release_effects(generation).open().await.unwrap();
        if let Some(word) = word {
            sleep(Duration::from_secs(2)).await;
            site.say(&original, word).await;
        }
        sleep(MINUTE).await;
        assert!(copy.status().notice.unwrap().contains("was still writing there"));
        copy.close().await;
    }
    original.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_generation_that_has_lost_its_base_is_not_mistaken_for_the_previous_one() {
    let site = Site::new();
    let original = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    let before = site.say(&original, "one").await;
    original.close().await;
    let successor = site.released_copy().await;
    sleep(TAKEOVER).await;
    site.say(&successor, "two").await;
    successor.close().await;

    site.delete(&[site.names("bases").pop().unwrap()]).unwrap();
    assert!(site.read(None).unwrap_err().to_string().contains("its base is missing"));
    assert!(site.backup("a").verify(&Arc::new(Words), true, &MemoryDisk::new(), &mut |_, _| {}).is_err());
    assert_eq!(site.words(Some(before)), "one");
}

#[tokio::test(start_paused = true)]
async fn an_ordered_base_succeeds_as_soon_as_the_bucket_has_room() {
    let site = Site::new();
    let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    site.say(&node, "one").await;
    site.contents().quota = Some(0);
    site.say(&node, "two").await;
    sleep(MINUTE).await;
    assert!(node.take_base(BaseRequest::Always).await.is_err());
    site.contents().quota = None;
    node.take_base(BaseRequest::Always).await.unwrap();
    assert_eq!((site.words(None), troubles(&node)), ("one two".into(), vec![]));
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_purge_whose_base_does_not_fit_is_a_trouble() {
    let site = Site::new();
    let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    site.say(&node, "secret").await;
    site.contents().quota = Some(0);
    assert!(node.purge().await.unwrap().members[1].pending.is_some());
    let requests = site.contents().requests;
    sleep(MINUTE).await;
    assert_eq!(troubles(&node), ["backup"]);
    assert!(site.contents().requests - requests < 500);
    site.contents().quota = None;
    sleep(MINUTE).await;
    assert!(troubles(&node).is_empty());
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_original_notices_a_takeover_and_takes_the_backup_back() {
    for delay in [TAKEOVER, MINUTE] {
        let site = Site::new();
        let original = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
        site.say(&original, "one").await;
        let copy = site.released_copy().await;
        sleep(delay).await;
        let taken_over = site.say(&copy, "staging").await;
        assert_eq!(site.words(None), "one staging");
        if delay == MINUTE {
            assert!(original.status().notice.unwrap().contains("conflux base --take-over"));
        }

        original.take_base(BaseRequest::TakeOver).await.unwrap();
        site.say(&original, "two").await;
        site.say(&copy, "more").await;
        sleep(MINUTE).await;
        assert_eq!((site.words(None), troubles(&original)), ("one two".into(), vec![]));
        assert!(copy.status().notice.unwrap().contains("this one seems to be its copy"));
        assert!(
            matches!(site.read(Some(taken_over)), Err(KeepError::Gap { .. })),
            "it must not return the copy's state"
        );
        close([original, copy]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_erases_the_versions_from_before_it_or_stays_pending() {
    let site = Site::new();
    *site.contents() = Contents { hidden: Some(BTreeMap::new()), is_locked: true, ..Contents::default() };
    let hidden = || site.contents().hidden.as_ref().unwrap().len();
    let disk = MemoryDisk::new();
    let open = async || site.builder("a", &disk).keep(site.backup("a").keep_for(MINUTE)).open().await.unwrap();
    let node = open().await;
    site.say(&node, "secret").await;
    assert!(node.purge().await.unwrap().members[1].pending.as_ref().unwrap().contains("the versions are locked"));
    site.contents().is_locked = false;
    sleep(MINUTE).await;
    assert_eq!((hidden(), troubles(&node)), (0, vec![]));

    // The versions of expired objects are left to the bucket's owner, also under the next leader.
    site.say(&node, "later").await;
    sleep(3 * MINUTE).await;
    node.close().await;
    let expired = hidden();
    let node = open().await;
    sleep(MINUTE / 2).await;
    assert!(expired > 0 && hidden() == expired);
    node.close().await;
}

mod full {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_hour_without_the_bucket_delays_no_call_and_bounds_the_queue() {
        let site = Site::new();
        let node = site.builder("a", &MemoryDisk::new()).keep(site.backup("a").part_bytes(1024)).open().await.unwrap();
        let before = site.say(&node, "before").await;
        site.contents().is_down = true;
        for _ in 0..360 {
            let begun = Instant::now();
            node.perform(append("during")).await.unwrap();
            assert!(begun.elapsed() < Duration::from_millis(5));
            assert!(node.metrics().backup.unwrap().queued_bytes <= 8 * 1024);
            sleep(Duration::from_secs(10)).await;
        }
        assert_eq!(troubles(&node), ["backup"]);
        assert!(node.metrics().backup.unwrap().lag_ms >= Some(3_600_000));
        site.contents().is_down = false;
        sleep(Duration::from_secs(40)).await;
        assert_eq!((troubles(&node).len(), node.metrics().backup.unwrap().lag_ms), (0, Some(0)));
        assert_eq!(site.read(None).unwrap().index(), node.status().index);
        let Err(KeepError::Gap { last_ms, .. }) = site.read(Some(before + 1_000_000)) else { panic!("there is a gap") };
        assert_eq!(site.words(Some(last_ms)), "before");
        let verified = site.backup("a").verify(&Arc::new(Words), true, &MemoryDisk::new(), &mut |_, _| {}).unwrap();
        assert_eq!((verified.notes.len(), verified.problems), (1, vec![]));
        node.close().await;
    }
}

impl Site {
    fn words_at(&self, index: u64) -> Result<String, KeepError> {
        let point = BackupPoint::Index(Index(index));
        let past = self.backup("a").read_at(Arc::new(Words), point, &MemoryDisk::new(), &mut |_, _| {})?;
        Ok(past.store().state().join(" "))
    }

    fn logged(&self, since: Option<BackupPoint>, until: BackupPoint) -> Result<Vec<u64>, KeepError> {
        let mut indexes = Vec::new();
        self.backup("a").log::<Words>(since, until, &LogQuery::default(), &mut |_, _| {}, &mut |call| {
            indexes.push(call.index.0);
            ControlFlow::Continue(())
        })?;
        Ok(indexes)
    }
}

#[tokio::test(start_paused = true)]
async fn every_index_is_restored_and_listed_across_bases() {
    let site = Site::new();
    let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    site.say(&node, "0").await;
    let mut times = Vec::new();
    for round in 0..3 {
        // These calls share a batch.
        let calls = Vec::from_iter((1..=4).map(|nth| node.perform(append(&(4 * round + nth).to_string())).start()));
        futures_util::future::try_join_all(calls).await.unwrap();
        sleep(Duration::from_secs(2)).await;
        times.push(BackupPoint::Time(site.now_ms() - 1));
        node.take_base(BaseRequest::Always).await.unwrap();
    }
    for index in 1..=13 {
        let words = Vec::from_iter((0..index).map(|word| word.to_string())).join(" ");
        assert_eq!(site.words_at(index), Ok(words));
        let listed = site.logged(Some(BackupPoint::Index(Index(index))), BackupPoint::Index(Index(11.max(index))));
        assert_eq!(listed, Ok(Vec::from_iter(index + 1..=11)));
    }
    assert_eq!(site.words_at(14), Err(KeepError::IndexTooLate { last: Index(13) }));
    assert_eq!(site.logged(Some(times[0]), times[1]), Ok(vec![6, 7, 8, 9]));
    assert_eq!(site.logged(Some(times[0]), BackupPoint::Latest), Ok(Vec::from_iter(6..=13)));

    let lost = site.names("batches/").into_iter().rev().nth(1).unwrap();
    site.contents().objects.remove(&lost);
    assert!(matches!(site.logged(None, BackupPoint::Latest), Err(KeepError::Gap { .. })));
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_time_near_a_wrong_clock_fails_with_its_indexes() {
    for (error_ms, resets) in [(259_200_000, false), (259_200_000, true), (-259_200_000, false)] {
        let site = Site::new();
        let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
        let before = site.say(&node, "1").await;
        sleep(MINUTE).await;
        site.error_ms.store(error_ms, Ordering::Relaxed);
        site.say(&node, "2").await;
        sleep(MINUTE).await;
        let during = site.say(&node, "3").await;
        sleep(MINUTE).await;
        site.say(&node, "4").await;
        site.error_ms.store(0, Ordering::Relaxed);
        if resets {
            node.reset_time().await.unwrap();
        }
        let after = site.say(&node, "5").await;
        site.say(&node, "6").await;

        let doubt = if error_ms > 0 { (1, 3) } else { (3, 4) };
        let doubt = KeepError::Clock { first: Index(doubt.0), last: Index(doubt.1) };
        assert_eq!(site.read(Some(during)).err(), Some(doubt.clone()));
        assert!(matches!(site.logged(None, BackupPoint::Time(during)), Err(KeepError::Clock { .. })));
        assert_eq!(site.words_at(3).unwrap(), "1 2 3");
        if error_ms > 0 {
            assert_eq!(site.words(Some(before)), "1");
        }
        if resets || error_ms < 0 {
            assert_eq!(site.words(Some(after)), "1 2 3 4 5");
        }
        node.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_after_a_reset_erases_the_bases_of_the_future() {
    let site = Site::new();
    let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    site.say(&node, "1").await;
    site.error_ms.store(259_200_000, Ordering::Relaxed);
    site.say(&node, "2").await;
    node.purge().await.unwrap();
    site.say(&node, "3").await;
    let wrong = site.names("bases/");
    site.error_ms.store(0, Ordering::Relaxed);
    node.reset_time().await.unwrap();

    let purge = node.purge().await.unwrap();
    assert!(purge.members.iter().all(|member| member.pending.is_none()), "{purge:?}");
    assert!(site.names("bases/").iter().all(|base| !wrong.contains(base)));
    assert!(matches!(site.words_at(2), Err(KeepError::IndexTooEarly { .. })));
    assert_eq!(site.words(None), "1 2 3");
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_lone_node_keeps_its_past_through_restarts_with_a_wrong_year() {
    let (site, disk) = (Site::new(), MemoryDisk::new());
    let node = site.builder("a", &disk).open().await.unwrap();
    for word in ["1", "2", "3"] {
        site.say(&node, word).await;
        node.take_base(BaseRequest::Always).await.unwrap();
    }
    node.close().await;

    site.error_ms.store(365 * 86_400_000, Ordering::Relaxed);
    for word in ["4", "5", "6"] {
        let node = site.builder("a", &disk).open().await.unwrap();
        site.say(&node, word).await;
        sleep(3 * MINUTE).await;
        node.compact().await.unwrap();
        node.close().await;
    }
    assert_eq!(site.words_at(1).unwrap(), "1");

    site.error_ms.store(0, Ordering::Relaxed);
    let node = site.builder("a", &disk).open().await.unwrap();
    node.linearizable_index().await.unwrap();
    assert_eq!(node.reset_time().await.unwrap().first_index, Some(Index(4)));
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_reset_is_followed_by_a_base_that_makes_later_times_certain() {
    let site = Site::new();
    let node = site.builder("a", &MemoryDisk::new()).open().await.unwrap();
    site.say(&node, "1").await;
    site.error_ms.store(20 * 60_000, Ordering::Relaxed);
    site.say(&node, "2").await;
    site.error_ms.store(0, Ordering::Relaxed);
    node.reset_time().await.unwrap();
    sleep(MINUTE).await;
    let after = site.say(&node, "3").await;
    site.say(&node, "4").await;
    assert_eq!(site.words(Some(after)), "1 2 3");
    node.close().await;
}

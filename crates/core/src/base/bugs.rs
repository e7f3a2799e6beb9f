//! Deliberate bugs that tests can enable, to prove that the simulation and its checkers find them. Each is a plausible
//! mistake in one place, guarded by [`is`].
//!
//! Without the `bugs` feature, [`is`] is a constant `false` and the bugs are compiled out.

#[cfg(feature = "bugs")]
use std::cell::Cell;

/// A deliberate bug that a test can enable. The parentheses name the Raft property that it violates, or the number of
/// the guarantee in `docs/internals/correctness.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// A node applies any batch regardless of its predecessor, while Raft occasionally refuses to append one, as it
    /// may. An action is then applied to a state that its method did not see (2).
    NoChainCheck,
    /// A snapshot omits the session table, so decided calls are decided again (4).
    SessionsLostInSnapshot,
    /// A node expires sessions by its own uptime, so session tables diverge (4, 1).
    SessionsExpireByLocalClock,
    /// The last action is reduced again when a node restarts from its disk (1).
    DoubleApplyAfterRestart,
    /// A leader reports rejections and no-op outcomes to its local callers before the batch is committed (5).
    RejectionBeforeItsBatch,
    /// A vote is answered before it is durable (one vote a term; election safety).
    VoteBeforeSync,
    /// Entries are acknowledged before they are durable (3; leader completeness).
    AppendBeforeSync,
    /// A vote is answered immediately, but written only after the next entries (one vote a term; election safety).
    VoteBehindLog,
    /// A truncation removes one more entry from the disk than from the log, so the next append leaves a gap (3; log
    /// matching).
    HoleAfterTruncate,
    /// A follower that receives entries again truncates its log after them (3; leader completeness).
    StaleAppendTruncates,
    /// Corruption in durable data is mistaken for a torn tail and truncated (3).
    DamageTakenForTear,
    /// A snapshot is taken without the membership (10).
    SnapshotWithoutMembership,
    /// A snapshot claims entries that were applied after its state was taken (1; state machine safety).
    SnapshotIndexAhead,
    /// A snapshot that took long to build replaces a newer one that was installed meanwhile (3).
    OlderSnapshotOverNewer,
    /// A leader answers reads without confirming its leadership (6).
    StaleRead,
    /// The provisional (not yet committed) state omits the entries that earlier leaders left in the log (8).
    ProvisionalWithoutTail,
    /// A call that may have been decided is abandoned on a leader change and resent as a new call (4).
    UnknownSentAnew,
    /// A subscriber whose next actions were discarded skips them silently, instead of receiving the whole state (7).
    GapAtSnapshot,
    /// A vote is granted regardless of the candidate's log (leader completeness; 3).
    NoUpToDateCheck,
    /// An append that was refused, or not answered, counts as acknowledged (3; quorum durability).
    StaleAcknowledgement,
    /// A follower applies entries as soon as it receives them (1, 6; state machine safety).
    ApplyBeforeCommit,
    /// A node that lost its data reuses its old identity, and votes without remembering earlier votes (10).
    IncarnationOfTheName,
    /// An idle leader does not log the elapsed time, so the next leader resumes the clock from the last batch, and
    /// timers fire late.
    IdleTimeLost,
    /// The leader runs a user's call without checking that its method is public.
    LeaderAdmitsInternal,
    /// The leader runs a browser tab's call before the tab's earlier calls.
    PageCallsOutOfOrder,
    /// A node serves a new browser tab before it has caught up with the leader, so views go back in time.
    PageWithoutCatchUp,
    /// A node without a leader keeps serving its browser tabs.
    CutOffNodeServes,
    /// A browser tab gets the answer to a call before the views that show the call's effect.
    AnswerBeforeView,
    /// The leader runs an effect that is only open in a state that is not committed yet.
    EffectBeforeCommit,
    /// The leader records the outcome of an effect that is no longer open.
    ClosedEffectRecorded,
    /// A new leader looks at a room only when it is called, so idle rooms lose their timers and effects.
    IdleRoomsForgotten,
    /// The leader removes a room that has ended but still has open effects.
    RoomEndsWithEffects,
    /// The leader ignores a gap in a node's reports of present users, so a lost report leaves a ghost.
    PresenceGapIgnored,
    /// A new leader does not wait for the reports of the nodes, so an election sends users away.
    PresenceWithoutGrace,
    /// A node asks the audience of a signal only when a page subscribes, so a removed member keeps receiving.
    AudienceAskedOnce,
    /// A node repeats earlier signals after later ones, so a cursor jumps back.
    SignalsReordered,
    /// A node does not withdraw the signals of a page that has closed.
    SignalsOutlivePage,
    /// A purge removes entries from the log, but does not rewrite the file that holds them.
    PurgeKeepsLogFile,
    /// A purge forgets request ids together with their outcomes, so a retry runs again (4).
    PurgeForgetsIds,
    /// The leader puts a room with an open effect to sleep, so the effect never ends.
    SleepWithOpenEffect,
    /// The leader takes a room that is on disk for one that does not exist, and a call creates it again.
    ColdMeansMissing,
    /// The cold store does not index timers, so a new leader does not find them.
    TimersNotIndexed,
    /// A view of a sleeping room reads the cold store without the changes since its last flush.
    ViewSkipsColdChanges,
    /// The cold store is flushed before the snapshot is durable, so a crash leaves it ahead of the state.
    FlushBeforeSnapshot,
    /// A transfer of the cold store's changes omits the deletions.
    TransferWithoutDeletions,
    /// The leader loads a room of an earlier version without converting it.
    UnconvertedLoad,
    /// The scheduler lets a call run while its room is still being read, and the call creates the room again.
    UnreadMeansMissing,
    /// The scheduler keeps the result of a read after its room has gone to sleep, and a call creates the room again.
    ReadOutlivesSleep,
    /// The leader logs an action of a sleeping room that it has only tried, without loading the room.
    TrialKeepsAction,
    /// A view does not run again when a room that it has read changes.
    ViewIgnoresReads,
    /// A shared result of a view is kept after a room that it has read has changed.
    CacheIgnoresReads,
    /// The writer of the tables does not delete the rows of removed entries.
    TableKeepsRows,
    /// After a restart, the writer of the tables misses the rooms that have ended meanwhile.
    TableForgetsEndedRooms,
    /// After a restart, the writer of the tables misses the rooms that have changed and then slept.
    TableMissesSleepers,
    /// The tables keep the rows of sleeping rooms that an upgrade has converted.
    TableMissesMigration,
    /// The tables that are prepared for an upgrade miss the rooms that change meanwhile.
    PreparationMissesChanges,
    /// The first pass of the tables after an upgrade misses the rooms that have changed just before it.
    TableMissesLastChanges,
    /// A select reads a table that is being built.
    HalfBuiltTableAnswers,
    /// The result of a select is reused after its rows have changed.
    SelectKeepsResult,
    /// A page gets an update without running its outdated selects over all rooms.
    SelectLagsUpdate,
    /// A page with selects gets the answer to a call before the tables include the call.
    AnswerBeforeTables,
    /// A purge leaves the words of deleted rows in the index for searching.
    PurgeKeepsWords,
    /// A select of one room is accepted without being compiled in the decoy.
    SelectSkipsDecoy,
    /// A search table shows a select of one room the rows of other rooms.
    SearchIgnoresScope,
    /// The score of a search depends on the number of rows in all rooms.
    ScoreCountsAllRows,
    /// Removing a row leaves its last pair of letters in the search index.
    IndexKeepsLastPair,
    /// The leak check counts a view as tested although its value was always empty.
    EmptyCountsAsTested,
    /// A view takes a sleeping room that it reads for one that does not exist.
    ViewMissesSleepers,
    /// The parts of one action draw the same random numbers.
    PartsShareRandomness,
    /// The leader keeps a run that has taken a sleeping room for one that does not exist.
    ReachMissesSleepers,
    /// The leader keeps a run that has reached a room whose timer was due.
    ReachSkipsTimers,
    /// The leader makes a call for a room after another room's call in the same batch has changed it.
    OwnCallAfterChange,
    /// A script keeps the first part of an action when the reducer of a later part is stopped.
    FirstPartStays,
    /// A node never compacts its log, which therefore grows without a bound.
    LogIsNeverCompacted,
    /// A node never repairs its damaged cold store.
    DamageStays,
    /// The leader charges a slow call to its room only, so its address can go on in other rooms.
    AddressNeverPays,
    /// A node keeps the tables of another cluster or generation.
    TableSurvivesRestore,
    /// A base of the continuous backup is marked as complete before its parts are uploaded.
    BaseCompleteEarly,
    /// A restored cluster uploads to the bucket before it is released.
    CopyUploads,
    /// An empty node founds a cluster although the bucket has a backup.
    FoundsOverBucket,
    /// A restore ends silently at a missing object.
    RestoreIgnoresGap,
    /// A purge leaves the earlier objects in the bucket.
    PurgeKeepsBucket,
    /// The changes of a mutation that has rejected its call stay in the leader's state.
    DraftSurvivesRejection,
    /// A patch appends a key that belongs in front of others.
    PatchLosesKeyOrder,
    /// A patch keeps the items that follow those that it should keep.
    KeepIsOffByOne,
    /// An ordinary action that looks like a patch is applied as one.
    MethodForgesPatch,
    /// A request id does not remember the result of its mutation.
    RepeatLosesResult,
    /// A purge leaves the results of mutations with their request ids.
    PurgeKeepsResult,
    /// The leak check does not compare the results of mutations.
    LeakCheckIgnoresResults,
    /// A container's functions see the timers and effects of its mutations.
    ScheduleIsVisible,
    /// An upgrade drops the timers and effects of mutations.
    MigrateDropsSchedule,
    /// The action of a scheduled call does not remove its timer.
    TimerOutlivesItsCall,
    /// A timer whose mutation rejects is not removed.
    RejectedTimerStays,
    /// Changed code migrates a state before it applies the patches of the earlier code.
    ChangedMigratesFirst,
    /// A bucket drops a receipt without keeping its time, so a call of that outbox runs again (4).
    DisplacementLeavesNoTrace,
    /// A receipt reports a call that it does not know as one without an effect.
    UnknownReadAsNoEffect,
    /// All receipts share one bucket, so a stranger can displace them all.
    OneBucket,
    /// The call of an outbox is refused once its receipt is displaced, although its request id would be remembered.
    FloodShortensRequestIds,
    /// A purge drops the receipts of outboxes (4).
    PurgeDropsReceipts,
    /// A call displaces a receipt that a later call of its batch needs, which stops every node.
    BucketShrinksInBatch,
    /// The time of another cluster proves that a call is undecided, so a restored cluster runs it again (4).
    ForeignTimeCounts,
    /// A node uses its own clock for stamps and tokens, although the voters agree on another time.
    OwnClockStamps,
    /// Setting the time back leaves the time of the last purge, so the next purge restores the wrong time.
    ResetLeavesPurgeTime,
    /// A snapshot omits the holds, so a leader that starts from it runs calls in the middle of an import.
    HoldsLostInSnapshot,
    /// A call may `read` a held room.
    ReachPassesHold,
    /// An import does not convert the rooms of an earlier version.
    PutSkipsMigrate,
    /// The tables overlook that a room was put, and keep its rows.
    PutKeepsRows,
    /// A snapshot omits the pieces of a large room, so a node that starts from it cannot apply the put.
    PiecesLostInSnapshot,
    /// A lookup that finds no row leaves no read, so a user's first row never appears.
    EmptyLookupIsNoRead,
    /// An equality that ignores case is recorded as if it compared bytes.
    ReadIgnoresCollation,
    /// A read omits the columns of its index, which decide the rows of a `limit` without an order.
    ReadOmitsIndexColumns,
    /// A read takes a value as it is, although SQLite converts it for the comparison.
    ReadIgnoresTypes,
    /// A changed row hits only the reads of its new values.
    OnlyNewRowHits,
    /// A row hits the reads of a text, although SQLite has stored that text as a number.
    RowHitsAsGiven,
    /// A search leaves no read.
    SearchRecordsNothing,
    /// A run with too many reads keeps the first ones, instead of widening them.
    LongReadListIsCut,
    /// The lookups of a witness count although it has given up.
    FailedWitnessCounts,
    /// A select that runs again keeps the reads of its first run.
    FirstReadsStay,
    /// A bound excludes the value of the last visited row, so a row that ties with it hits nothing.
    BoundMissesTies,
    /// A select that runs again keeps its first bound, although a removal has extended its page.
    FirstBoundStays,
    /// A scan that has reached its end keeps the bound of its last row, so a short page never grows.
    ExhaustedScanHasBound,
    /// The trial of an upgrade reports every table as unchanged.
    TrialOverlooksRows,
    /// A lookup reads only the pinned copy.
    NoOverlay,
    /// Only the first lookup of a batch brings the overlay to its call's state.
    LookupMissesOwnBatch,
    /// The overlay keeps the rows of a room that a discarded run has created.
    DiscardedRunStaysInOverlay,
    /// The overlay stays although the rows under it have moved to a later state.
    CopyIsNotPinned,
    /// The overlay drops the rows of a room that has gone to sleep.
    SleepIsRemoval,
    /// The overlay overlooks a room that has woken, changed and slept between two lookups.
    OverlayMissesTransitions,
    /// A new pinned copy overlooks the rooms that have slept since its index.
    NewPinForgetsTransitions,
    /// A lookup applies its limit before it hides the rows that the overlay replaces.
    LimitBeforeHiding,
    /// The order of a lookup ends with the room, so it depends on which rows are in the overlay.
    OrderLacksKeys,
    /// A lookup reads a table that is still being built.
    HalfBuiltTableIsSearched,
    /// A lookup reads a copy from before the fork's last upgrade.
    PinOfEarlierCode,
    /// Unique values are checked after each part of an action, so a swap is refused.
    UniqueAfterEachPart,
    /// Unique values are checked only in the room of the call.
    UniqueSkipsQueued,
    /// The trial of an upgrade does not collect the unique values of sleeping rooms.
    UniqueTrialSkipsSleepers,
    /// A room that a trial converts again keeps the unique values of its first conversion.
    UniqueTrialKeepsOldValues,
    /// An import does not check its unique values.
    ImportSkipsUnique,
    /// A lookup runs while an import holds rooms of its table's kind.
    LookupPassesImport,
    /// A job skips as many matching rooms as it has visited, instead of continuing after the last one.
    CursorIsACount,
    /// A job repeats a step whose mutation has rejected.
    RejectionBlocksJob,
    /// A job repeats a step whose mutation has failed, instead of setting its room aside.
    FailureBlocksJob,
    /// A job never returns to a room that it has set aside.
    FailedRoomIsSkipped,
    /// A further mutation in a room gets the state from before the call.
    SecondAlsoSeesOldState,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 144] = [
        Bug::NoChainCheck,
        Bug::SessionsLostInSnapshot,
        Bug::SessionsExpireByLocalClock,
        Bug::DoubleApplyAfterRestart,
        Bug::RejectionBeforeItsBatch,
        Bug::VoteBeforeSync,
        Bug::AppendBeforeSync,
        Bug::VoteBehindLog,
        Bug::HoleAfterTruncate,
        Bug::StaleAppendTruncates,
        Bug::DamageTakenForTear,
        Bug::SnapshotWithoutMembership,
        Bug::SnapshotIndexAhead,
        Bug::OlderSnapshotOverNewer,
        Bug::StaleRead,
        Bug::ProvisionalWithoutTail,
        Bug::UnknownSentAnew,
        Bug::GapAtSnapshot,
        Bug::NoUpToDateCheck,
        Bug::StaleAcknowledgement,
        Bug::ApplyBeforeCommit,
        Bug::IncarnationOfTheName,
        Bug::IdleTimeLost,
        Bug::LeaderAdmitsInternal,
        Bug::PageCallsOutOfOrder,
        Bug::PageWithoutCatchUp,
        Bug::CutOffNodeServes,
        Bug::AnswerBeforeView,
        Bug::EffectBeforeCommit,
        Bug::ClosedEffectRecorded,
        Bug::IdleRoomsForgotten,
        Bug::RoomEndsWithEffects,
        Bug::PresenceGapIgnored,
        Bug::PresenceWithoutGrace,
        Bug::AudienceAskedOnce,
        Bug::SignalsReordered,
        Bug::SignalsOutlivePage,
        Bug::PurgeKeepsLogFile,
        Bug::PurgeForgetsIds,
        Bug::SleepWithOpenEffect,
        Bug::ColdMeansMissing,
        Bug::TimersNotIndexed,
        Bug::ViewSkipsColdChanges,
        Bug::FlushBeforeSnapshot,
        Bug::TransferWithoutDeletions,
        Bug::UnconvertedLoad,
        Bug::UnreadMeansMissing,
        Bug::ReadOutlivesSleep,
        Bug::TrialKeepsAction,
        Bug::ViewIgnoresReads,
        Bug::CacheIgnoresReads,
        Bug::TableKeepsRows,
        Bug::TableForgetsEndedRooms,
        Bug::TableMissesSleepers,
        Bug::TableMissesMigration,
        Bug::PreparationMissesChanges,
        Bug::TableMissesLastChanges,
        Bug::HalfBuiltTableAnswers,
        Bug::SelectKeepsResult,
        Bug::SelectLagsUpdate,
        Bug::AnswerBeforeTables,
        Bug::PurgeKeepsWords,
        Bug::SelectSkipsDecoy,
        Bug::SearchIgnoresScope,
        Bug::ScoreCountsAllRows,
        Bug::IndexKeepsLastPair,
        Bug::EmptyCountsAsTested,
        Bug::ViewMissesSleepers,
        Bug::PartsShareRandomness,
        Bug::ReachMissesSleepers,
        Bug::ReachSkipsTimers,
        Bug::OwnCallAfterChange,
        Bug::FirstPartStays,
        Bug::LogIsNeverCompacted,
        Bug::DamageStays,
        Bug::AddressNeverPays,
        Bug::TableSurvivesRestore,
        Bug::BaseCompleteEarly,
        Bug::CopyUploads,
        Bug::FoundsOverBucket,
        Bug::RestoreIgnoresGap,
        Bug::PurgeKeepsBucket,
        Bug::DraftSurvivesRejection,
        Bug::PatchLosesKeyOrder,
        Bug::KeepIsOffByOne,
        Bug::MethodForgesPatch,
        Bug::RepeatLosesResult,
        Bug::PurgeKeepsResult,
        Bug::LeakCheckIgnoresResults,
        Bug::ScheduleIsVisible,
        Bug::MigrateDropsSchedule,
        Bug::TimerOutlivesItsCall,
        Bug::RejectedTimerStays,
        Bug::ChangedMigratesFirst,
        Bug::DisplacementLeavesNoTrace,
        Bug::UnknownReadAsNoEffect,
        Bug::OneBucket,
        Bug::FloodShortensRequestIds,
        Bug::PurgeDropsReceipts,
        Bug::BucketShrinksInBatch,
        Bug::ForeignTimeCounts,
        Bug::OwnClockStamps,
        Bug::ResetLeavesPurgeTime,
        Bug::HoldsLostInSnapshot,
        Bug::ReachPassesHold,
        Bug::PutSkipsMigrate,
        Bug::PutKeepsRows,
        Bug::PiecesLostInSnapshot,
        Bug::EmptyLookupIsNoRead,
        Bug::ReadIgnoresCollation,
        Bug::ReadOmitsIndexColumns,
        Bug::ReadIgnoresTypes,
        Bug::OnlyNewRowHits,
        Bug::RowHitsAsGiven,
        Bug::SearchRecordsNothing,
        Bug::LongReadListIsCut,
        Bug::FailedWitnessCounts,
        Bug::FirstReadsStay,
        Bug::BoundMissesTies,
        Bug::FirstBoundStays,
        Bug::ExhaustedScanHasBound,
        Bug::TrialOverlooksRows,
        Bug::NoOverlay,
        Bug::LookupMissesOwnBatch,
        Bug::DiscardedRunStaysInOverlay,
        Bug::CopyIsNotPinned,
        Bug::SleepIsRemoval,
        Bug::OverlayMissesTransitions,
        Bug::NewPinForgetsTransitions,
        Bug::LimitBeforeHiding,
        Bug::OrderLacksKeys,
        Bug::HalfBuiltTableIsSearched,
        Bug::PinOfEarlierCode,
        Bug::UniqueAfterEachPart,
        Bug::UniqueSkipsQueued,
        Bug::UniqueTrialSkipsSleepers,
        Bug::UniqueTrialKeepsOldValues,
        Bug::ImportSkipsUnique,
        Bug::LookupPassesImport,
        Bug::CursorIsACount,
        Bug::RejectionBlocksJob,
        Bug::FailureBlocksJob,
        Bug::FailedRoomIsSkipped,
        Bug::SecondAlsoSeesOldState,
    ];
}

#[cfg(feature = "bugs")]
thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
    static BUCKET_SIZE: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Sets the number of receipts in a bucket for all stores on this thread, so that a few outboxes displace each other. Does
/// nothing without the `bugs` feature.
#[doc(hidden)]
pub fn set_bucket_size(receipts: usize) {
    assert!(receipts > 0, "a bucket keeps its newest receipt");
    #[cfg(feature = "bugs")]
    BUCKET_SIZE.set(Some(receipts));
}

/// Returns the value from [`set_bucket_size`].
pub(crate) fn bucket_size() -> Option<usize> {
    #[cfg(feature = "bugs")]
    return BUCKET_SIZE.get();
    #[cfg(not(feature = "bugs"))]
    None
}

/// Enables a bug for all code on this thread, or disables it with `None`.
#[cfg(feature = "bugs")]
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Returns whether this bug is enabled on this thread.
#[cfg(feature = "bugs")]
#[must_use]
pub fn is(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Always returns `false`, because the `bugs` feature is disabled.
#[cfg(not(feature = "bugs"))]
#[must_use]
pub const fn is(_: Bug) -> bool {
    false
}

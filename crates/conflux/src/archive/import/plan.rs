//! Describes what an import would change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::change_groups::{ChangeGroup, change_groups};
use conflux_core::conversion::Conversion;
use conflux_core::sleep::Digester;
use conflux_core::{Caller, Container, Digest, Payload, RoomName, ViewError, on_copy};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::importer::{Importer, RoomStep, SoleRoom};
use super::lines::ImportError;
use crate::archive::keep::format_time;
use crate::fit::views::user_ids;
use crate::fit::{Change, Judge, Route, Verdict};
use crate::tables::Claim;

/// The rooms whose changes are grouped and whose views are tried have at most this many bytes of JSON.
const EXAMINED_BYTES_MAX: usize = 16 << 20;

/// The views are tried for this long, as at most this many users.
const VIEWS_TIME_MAX: Duration = Duration::from_secs(2);
const USERS_MAX: usize = 64;

/// The views are also tried as this user, because the rooms may name none.
const STRANGER: &str = "user:stranger";

/// The number of groups of changes that a plan lists.
const GROUPS_MAX: usize = 40;

/// What an import does to a room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RoomChange {
    /// The room does not exist now.
    Created,
    /// The room gets another state.
    Replaced,
    /// The file lacks the room.
    Removed,
}

/// The result of the dry run of an import.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ImportPlan {
    /// A digest in hexadecimal. Its upper half covers the file, the options and the code, and its lower half the rooms.
    pub tested_on: String,
    /// The digest of an unfinished import that holds the same scope.
    pub held_by: Option<String>,
    /// Whether the file comes from this cluster.
    pub is_own: bool,
    /// The rooms that change.
    pub rooms: Vec<(RoomName, RoomChange)>,
    /// The number of rooms in the file that are as they are now.
    pub unchanged: u64,
    /// The changes in the replaced rooms, grouped by path.
    pub changes: Vec<String>,
    /// The timers and effects that will not run.
    pub dropped: Vec<String>,
    /// The timers and effects that will run, although they may have run since the export.
    #[serde(default)]
    pub repeated: Vec<String>,
    /// The sorted ids of the present timers and effects that stay, by their rooms. Nodes of 0.1.14 do not report them.
    #[serde(default)]
    pub continued: Option<BTreeMap<RoomName, Vec<String>>>,
    /// The consequences that an operator may not want.
    pub warnings: Vec<String>,
    /// The ways in which the running code does not fit rooms that other code has exported. `conflux import` needs `--force` for them.
    #[serde(default)]
    pub findings: Vec<String>,
    /// The things that the dry run has not examined.
    pub not_checked: Vec<String>,
}

/// Returns whether a digest `tested_on` was computed for the same file, options and code as `other`.
#[must_use]
pub fn is_same_input(tested_on: Digest, other: Digest) -> bool {
    tested_on.0 >> 64 == other.0 >> 64
}

/// Reads and checks the whole file, and changes nothing. The caller must still [check](super::check_claims) the claims.
pub(crate) fn plan<C: Container>(mut importer: Importer<C>) -> Result<(ImportPlan, Vec<Claim>), ImportError> {
    let mut plan = ImportPlan::default();
    let mut states = Digester::default();
    let mut examined = Vec::new();
    let mut examined_bytes = 0;
    let mut unexamined = 0;
    let mut continued = BTreeMap::new();
    let running = importer.target.all.container.clone();
    let writer = writer_of(&importer);
    let elapsed = importer.target.now.elapsed;
    let mut judge = None;
    while let Some(mut step) = importer.next_step()? {
        if let Some(written) = step.written.take() {
            let judge = judge.get_or_insert_with(|| match &writer {
                Some(writer) => {
                    Judge::new(Route::Import, Conversion::between(writer, &running), elapsed).with_own_contracts()
                }
                None => Judge::without_earlier_code(Route::Import, &*running, elapsed),
            });
            let change =
                Change { state: &written.state, converted: &written.converted, version: Some(written.version) };
            on_copy::run(|| judge.add(&change));
        }
        states.update(step.room.as_bytes());
        // In these cases, the result follows from the file, but has deadlines, ids or marks that move with the time.
        let is_steady = !importer.options.release_effects && !step.work.depends_on_moment;
        let result = if is_steady { step.after.as_ref() } else { None };
        for side in [step.before.as_ref(), result] {
            let digest =
                side.map(|it| it.state.digest()).transpose().map_err(|it| ImportError::Refused(it.to_string()))?;
            states.update(&digest.map_or(0, |digest| digest.0).to_le_bytes());
        }

        match (&step.before, &step.after) {
            _ if !step.is_change() => plan.unchanged += 1,
            (None, _) => plan.rooms.push((step.room.clone(), RoomChange::Created)),
            (_, None) => plan.rooms.push((step.room.clone(), RoomChange::Removed)),
            _ => plan.rooms.push((step.room.clone(), RoomChange::Replaced)),
        }
        plan.dropped.extend(step.work.dropped.iter().map(|dropped| format!("{}: {dropped}", step.room)));
        plan.repeated.extend(step.work.repeated.iter().map(|repeated| format!("{}: {repeated}", step.room)));
        if !step.work.continued.is_empty() {
            continued.insert(step.room.clone(), step.work.continued.clone());
        }
        let bytes: usize = step.before.iter().chain(&step.after).map(|it| it.json.len()).sum();
        if examined_bytes + bytes <= EXAMINED_BYTES_MAX {
            examined_bytes += bytes;
            examined.push(step);
        } else {
            unexamined += u64::from(step.is_change());
        }
    }

    let claims = importer.take_claims()?;
    let report = judge.map(Judge::finish).unwrap_or_default();
    plan.not_checked.extend(report.skipped);
    for finding in report.findings {
        match Route::Import.verdict(finding.topic()) {
            Verdict::Confirm => plan.findings.push(finding.to_string()),
            // The importer has refused each room that would change and has a graver finding.
            _ => plan.warnings.push(finding.to_string()),
        }
    }

    let target = &importer.target;
    let source = &importer.options.source;
    let count = |wanted| plan.rooms.iter().filter(|(_, change)| *change == wanted).count();
    let room_count = target.room_count + count(RoomChange::Created) - count(RoomChange::Removed);
    if room_count > target.rooms_max.max(target.room_count) {
        let most = target.rooms_max;
        return Err(ImportError::Refused(format!(
            "the cluster would have {room_count} rooms, and --rooms-max is {most}"
        )));
    }
    let half = u128::from(u64::MAX);
    plan.tested_on = Digest(importer.input_digest().0 & !half | states.digest().0 & half).to_string();
    let holds = target.holds.all().iter().filter(|hold| hold.scope == source.scope);
    plan.held_by = holds.filter_map(|hold| hold.import).next().map(|import| import.to_string());
    plan.continued = Some(continued);
    plan.is_own = !importer.is_foreign();
    plan.changes = grouped_changes(&examined);

    let precedes_reset = plan.is_own && Duration::from_millis(source.elapsed_ms) < target.reset_at;
    if precedes_reset {
        let warning = "the cluster's time was set back after this export. A timer that has run early, and is not due yet, would \
            run a second time: delete it from `$conflux` in the file";
        plan.warnings.push(warning.into());
    }
    if source.is_half_written {
        plan.warnings.push("the export was made during an unfinished import, and may mix old and new rooms".into());
    }
    // The time of an export from before a reset may be wrong.
    if source.time_ms < target.purged_before || (precedes_reset && target.purged_before > 0) {
        let purge = format_time(target.purged_before);
        plan.warnings.push(format!("the file may be older than the purge of {purge}, so erased data may return"));
    }
    if importer.skips_accounts {
        plan.warnings.push("the rooms of `authKind()` stay as they are, because all tenants share them".into());
    }
    if unexamined > 0 {
        plan.not_checked.push(format!("the paths and views of {unexamined} changed rooms, because of their size"));
    }
    on_copy::run(|| try_views(&importer, &examined, &mut plan));
    plan.not_checked.push("`invariantOfAll`, and references between the scope and other rooms".into());
    Ok((plan, claims))
}

/// Returns the code that has made the export, if the cluster ran it before its last upgrade.
fn writer_of<C: Container>(importer: &Importer<C>) -> Option<C> {
    let target = &importer.target;
    let wanted = &importer.options.source.code;
    if *wanted == target.code.to_string() {
        return None;
    }
    let former = C::of_edition(&target.all.container, target.former.as_ref()?).ok()?;
    (former.code().to_string() == *wanted).then_some(former)
}

fn grouped_changes<C: Container>(steps: &[RoomStep<C>]) -> Vec<String> {
    let is_replaced = |step: &&RoomStep<C>| step.before.is_some() && step.after.is_some() && step.is_change();
    let replaced = Vec::from_iter(steps.iter().filter(is_replaced));
    let groups = change_groups(replaced.iter().map(|step| (json_of(&step.before), json_of(&step.after))));
    let describe = |ChangeGroup { path, count, source, before, after }: &ChangeGroup| {
        let [before, after] = [before, after].map(|value| value.as_deref().unwrap_or("nothing"));
        let places = if *count == 1 { "in".to_owned() } else { format!("at {count} places, such as in") };
        format!("state{path}: {before} -> {after} ({places} {})", replaced[*source].room)
    };
    let mut lines = Vec::from_iter(groups.iter().take(GROUPS_MAX).map(describe));
    if groups.len() > GROUPS_MAX {
        lines.push(format!("and changes at {} more paths", groups.len() - GROUPS_MAX));
    }
    lines
}

fn json_of<C: Container>(room: &Option<SoleRoom<C>>) -> Option<&str> {
    room.as_ref().map(|room| &*room.json)
}

/// Warns of the views that would fail, and of the users in the changed rooms whom a view rejects now, and would admit afterwards.
fn try_views<C: Container>(importer: &Importer<C>, steps: &[RoomStep<C>], plan: &mut ImportPlan) {
    let all = &importer.target.all;
    let rooms = all.container.rooms().expect("the importer has listed the rooms");
    let users = all.container.users();
    if users.views().next().is_none() || plan.rooms.is_empty() {
        return;
    }
    let changed = steps.iter().filter(|step| step.is_change()).filter_map(|step| json_of(&step.after));
    let ids = BTreeSet::from_iter(changed.flat_map(user_ids));
    let tried = ids.iter().take(USERS_MAX).chain([&STRANGER]);
    let callers = Vec::from_iter(tried.filter_map(|id| Caller::new(id).ok()));
    // A view may read its members from another room of the scope.
    let merged = |side: fn(&RoomStep<C>) -> Option<&SoleRoom<C>>| {
        steps.iter().filter_map(side).fold(C::State::clone(&all.state), |state, room| rooms.merged(&state, &room.state))
    };
    let before = merged(|step| step.before.as_ref());
    let after = merged(|step| step.after.as_ref());

    let begun = Instant::now();
    let mut is_complete = ids.len() <= USERS_MAX;
    let mut admitted = BTreeSet::new();
    let mut broken = BTreeSet::new();
    for step in steps.iter().filter(|step| step.before.is_some() && step.after.is_some()) {
        if begun.elapsed() > VIEWS_TIME_MAX {
            is_complete = false;
            break;
        }
        for caller in &callers {
            let run = |name: &str, state: &C::State| users.run_in(Some(&step.room), name, state, caller, &[]).value;
            let admits = |name: &&str| {
                matches!(run(name, &before), Err(ViewError::Rejected { .. })) && run(name, &after).is_ok()
            };
            for name in users.views() {
                if !broken.contains(name)
                    && let Err(failure @ ViewError::Failed { .. }) = run(name, &after)
                    && !matches!(run(name, &before), Err(ViewError::Failed { .. }))
                {
                    broken.insert(name);
                    plan.warnings.push(format!("a view of {} would fail: {failure}", step.room));
                }
            }
            if !admitted.contains(caller.id())
                && let Some(name) = users.views().find(admits)
            {
                admitted.insert(caller.id());
                plan.warnings.push(format!(
                    "the view {name} of {} rejects {} now, and would admit them",
                    step.room,
                    caller.id()
                ));
            }
        }
    }
    let rest = if is_complete { "" } else { ", and some rooms and users for lack of time" };
    plan.not_checked.push(format!("views with arguments or claims, and users whose ids the changed rooms lack{rest}"));
}

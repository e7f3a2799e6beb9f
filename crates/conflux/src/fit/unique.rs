//! Finds the duplicates that an upgrade or an import would add to the columns of a `unique`.
//!
//! A duplicate that exists already under the same rule stops nothing, so that an operator can still deploy or import its fix.

use std::collections::BTreeMap;
use std::sync::Arc;

use conflux_core::addressing::kinds;
use conflux_core::bugs::{self, Bug};
use conflux_core::conversion::Conversion;
use conflux_core::lookups::{AwakeRooms, UniqueRule};
use conflux_core::sleep::AllRooms;
use conflux_core::text::shortened;
use conflux_core::{Container, Failure, Index, RoomName, Table, hints};

use crate::fit::finding::Finding;
use crate::fit::value_ledger::{Side, ValueLedger};
use crate::tables::{Claim, Duplicate, ValueDigest, ValueReader, conversion_stamp, value_text};

/// A message shows this much of a value.
const VALUE_CHARS_MAX: usize = 200;

struct CheckedRule {
    rule: Arc<UniqueRule>,
    /// The rule of the earlier code for the same table and columns.
    earlier: Option<UniqueRule>,
    ledger: ValueLedger,
}

/// Collects the unique values of rooms. The default has no rule, and does nothing. The methods that add values block.
#[derive(Default)]
pub(crate) struct UniqueValues {
    rules: Vec<CheckedRule>,
    /// The index of an earlier upgrade whose conversion the new code continues.
    continued: Option<Index>,
    /// The state from which the values of the awake rooms were converted.
    awake: Option<Arc<dyn AwakeRooms>>,
    /// The values that are new to their rooms. Only an import keeps them.
    claims: Option<Vec<Claim>>,
    reader: ValueReader,
}

fn is_same_rule(one: &UniqueRule, other: &UniqueRule) -> bool {
    one.table.name == other.table.name && one.unique.columns == other.unique.columns
}

/// Returns whether two declarations find the same values in any room.
fn has_same_rows(one: &Table, other: &Table) -> bool {
    one.kind == other.kind && one.path == other.path && one.keys == other.keys && one.fields == other.fields
}

fn names_in<C: Container>(container: &C, state: &C::State) -> Vec<RoomName> {
    container.rooms().map(|rooms| rooms.names(state)).unwrap_or_default()
}

impl Finding {
    /// `value` is the result of [`value_text`].
    pub(crate) fn of_duplicate(duplicate: Duplicate, value: &str) -> Finding {
        Finding::DuplicateValue { duplicate: Box::new(duplicate), value: shortened(value, VALUE_CHARS_MAX) }
    }
}

impl UniqueValues {
    fn new(tables: &[Table], earlier_tables: &[Table]) -> UniqueValues {
        let earlier_rules = UniqueRule::all_of(earlier_tables);
        let rules = UniqueRule::all_of(tables).into_iter().map(|rule| CheckedRule {
            earlier: earlier_rules.iter().find(|earlier| is_same_rule(earlier, &rule)).cloned(),
            rule: Arc::new(rule),
            ledger: ValueLedger::default(),
        });
        UniqueValues { rules: rules.collect(), ..UniqueValues::default() }
    }

    /// Checks the rules that are new or changed, and those whose rooms the conversion of `all` may change.
    pub(crate) fn of_upgrade<C: Container>(conversion: Conversion<'_, C>, all: &AllRooms<C>) -> UniqueValues {
        let Conversion { before, next, is_rollback, .. } = conversion;
        let continued = all.sweep.as_ref().and_then(|sweep| sweep.earlier.as_ref()).map(|(index, _)| *index);
        // Without kinds, `migrate` also runs without a new version. While rooms sleep, it must then change nothing.
        let always_migrates = kinds(next).is_empty() && hints::migrates(next) && all.sleeping.count() == 0;
        let converts = |table: &Table| {
            !is_rollback && (always_migrates || conversion_stamp(before, table) != conversion_stamp(next, table))
        };
        let mut check = UniqueValues::new(&next.tables(), &before.tables());
        check.rules.retain(|CheckedRule { rule, earlier, .. }| {
            let is_redeclared = earlier.as_ref().is_none_or(|it| !has_same_rows(&it.narrowed, &rule.narrowed));
            is_redeclared || continued.is_some() || converts(&rule.table)
        });
        UniqueValues { continued, ..check }
    }

    /// Checks all rules, for a state whose earlier code is unknown. Every duplicate counts as new.
    pub(crate) fn without_earlier_code<C: Container>(container: &C) -> UniqueValues {
        UniqueValues::new(&container.tables(), &[])
    }

    /// Checks all rules, and keeps the [claims](Self::take_claims).
    pub(crate) fn of_import<C: Container>(container: &C) -> UniqueValues {
        let tables = container.tables();
        UniqueValues { claims: Some(Vec::new()), ..UniqueValues::new(&tables, &tables) }
    }

    pub(crate) fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    /// Returns whether two checks of one upgrade collect the same values.
    pub(crate) fn is_like(&self, other: &UniqueValues) -> bool {
        self.continued == other.continued
            && self.rules.len() == other.rules.len()
            && self.rules.iter().zip(&other.rules).all(|(one, other)| is_same_rule(&one.rule, &other.rule))
    }

    /// Replaces the values of the awake rooms by those in `converted`. It reads only the rooms that have changed since the last
    /// call. If the earlier code has no [`AwakeRooms`], there must be only one call.
    pub(crate) fn follow_awake<C: Container>(
        &mut self,
        conversion: Conversion<'_, C>,
        state: &C::State,
        converted: &C::State,
    ) -> Result<(), Failure> {
        if !self.has_rules() {
            return Ok(());
        }
        let awake = conversion.before.runtime().awake_rooms(state);
        let rooms = match (self.awake.take(), &awake) {
            (Some(seen), Some(awake)) => {
                let mut changed = awake.changed_since(Some(&*seen));
                changed.sort_unstable();
                changed.dedup();
                for room in &changed {
                    self.withdraw(room, Side::Awake);
                }
                changed
            }
            _ => names_in(conversion.next, converted),
        };
        self.awake = awake;
        rooms.iter().try_for_each(|room| self.add_room(conversion, Some(state), converted, (room, Side::Awake)))
    }

    /// Adds the values of the sleeping rooms in `converted`. `state` has them as the earlier code sees them, if it can.
    pub(crate) fn add_sleeping<C: Container>(
        &mut self,
        conversion: Conversion<'_, C>,
        state: Option<&C::State>,
        converted: &C::State,
    ) -> Result<(), Failure> {
        if !self.has_rules() || bugs::is(Bug::UniqueTrialSkipsSleepers) {
            return Ok(());
        }
        let rooms = names_in(conversion.next, converted);
        rooms.iter().try_for_each(|room| self.add_room(conversion, state, converted, (room, Side::Asleep)))
    }

    /// Forgets the values with which a room has slept.
    pub(crate) fn withdraw_sleeping(&mut self, room: &RoomName) {
        if !bugs::is(Bug::UniqueTrialKeepsOldValues) {
            self.withdraw(room, Side::Asleep);
        }
    }

    /// Adds the values that an import gives to a room. `present` has the room as it is now, if it exists.
    pub(crate) fn add_imported<C: Container>(
        &mut self,
        container: &C,
        present: Option<&C::State>,
        imported: &C::State,
        room: &RoomName,
    ) -> Result<(), Failure> {
        if bugs::is(Bug::ImportSkipsUnique) {
            return Ok(());
        }
        self.add_room(Conversion::between(container, container), present, imported, (room, Side::Awake))
    }

    fn withdraw(&mut self, room: &RoomName, side: Side) {
        for checked in self.rules.iter_mut().filter(|checked| checked.rule.table.has_rows_of(room)) {
            checked.ledger.withdraw(room, side);
        }
    }

    fn add_room<C: Container>(
        &mut self,
        conversion: Conversion<'_, C>,
        state: Option<&C::State>,
        converted: &C::State,
        (room, side): (&RoomName, Side),
    ) -> Result<(), Failure> {
        for CheckedRule { rule, earlier, ledger } in &mut self.rules {
            let values = self.reader.read(rule, conversion.next, converted, room)?;
            if values.is_empty() {
                continue;
            }
            // A room may have a value twice, so each earlier row accounts for only one later row.
            let mut earlier_counts = BTreeMap::<ValueDigest, usize>::new();
            if let Some((earlier, state)) = earlier.as_ref().zip(state) {
                // A room that the earlier code cannot read must not stop the code that repairs it.
                for (digest, _) in self.reader.read(earlier, conversion.before, state, room).unwrap_or_default() {
                    *earlier_counts.entry(digest).or_default() += 1;
                }
            }
            for (digest, items) in values {
                let is_kept = match earlier_counts.get_mut(&digest) {
                    Some(count) if *count > 0 => {
                        *count -= 1;
                        true
                    }
                    _ => false,
                };
                ledger.add((room, side), digest, is_kept, || shortened(&value_text(&items), VALUE_CHARS_MAX));
                if !is_kept && let Some(claims) = &mut self.claims {
                    claims.push(Claim { rule: Arc::clone(rule), room: room.clone(), value: value_text(&items) });
                }
            }
        }
        Ok(())
    }

    /// Returns the values since the last call that an import adds to their rooms. Rooms outside its scope may have them.
    pub(crate) fn take_claims(&mut self) -> Vec<Claim> {
        self.claims.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Fails if the rooms so far have a new duplicate. It visits only the values that have been duplicates at some time.
    pub(crate) fn verdict(&self) -> Result<(), Finding> {
        for CheckedRule { rule, ledger, .. } in &self.rules {
            if let Some((value, [first, second])) = ledger.new_duplicate() {
                return Err(Finding::of_duplicate(Duplicate::new(rule, [&**first, &**second]), value));
            }
        }
        Ok(())
    }
}

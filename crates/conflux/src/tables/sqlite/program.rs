//! The instructions into which SQLite compiles a statement.
//!
//! They show what the statement does, however its SQL is spelled. SQLite's authorizer does not: it is not told about a table
//! whose columns occur only in `using`.

use std::collections::{BTreeMap, BTreeSet};

use rusqlite::{Connection, Result};

use crate::tables::sqlite::values::text_of;

/// The instructions whose time can grow faster than the size of one row. SQLite checks a time limit only between instructions.
const LONG_OPCODES: [&str; 7] = ["AggStep", "Concat", "Count", "Function", "PureFunc", "SorterOpen", "VOpen"];

/// The instructions that begin a loop, a subroutine or a coroutine.
const ENCLOSING_OPCODES: [&str; 8] =
    ["BeginSubrtn", "Gosub", "Goto", "InitCoroutine", "Last", "Once", "Rewind", "Yield"];

/// The aggregate functions that keep at most one value.
const QUICK_AGGREGATES: [&str; 6] = ["avg", "count", "max", "min", "sum", "total"];

/// A table that a program opens.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OpenedTable {
    /// A table, or one of its indexes.
    Stored {
        schema: i64,
        root_page: i64,
    },
    Virtual {
        address: String,
    },
}

/// A constant text that a program passes to a function.
pub(super) struct Literal<'a> {
    pub(super) function: &'a str,
    pub(super) position: usize,
    pub(super) text: &'a str,
}

/// A row of `explain`. The meaning of the operands depends on the opcode.
struct Instruction {
    opcode: String,
    p1: i64,
    p2: i64,
    p3: i64,
    p4: String,
}

impl Instruction {
    /// Returns the name of the function that the instruction calls.
    fn function(&self) -> &str {
        self.p4.split_once('(').map_or("", |(name, _)| name)
    }
}

/// The instructions of one statement.
pub(super) struct SqlProgram(Vec<Instruction>);

impl SqlProgram {
    pub(super) fn of(connection: &Connection, sql: &str) -> Result<SqlProgram> {
        let mut explanation = connection.prepare(&format!("explain {sql}"))?;
        let mut rows = explanation.raw_query();
        let mut instructions = Vec::new();
        while let Some(row) = rows.next()? {
            instructions.push(Instruction {
                opcode: row.get("opcode")?,
                p1: row.get("p1")?,
                p2: row.get("p2")?,
                p3: row.get("p3")?,
                p4: text_of(row.get_ref("p4")?),
            });
        }
        Ok(SqlProgram(instructions))
    }

    pub(super) fn opened(&self) -> BTreeSet<OpenedTable> {
        let opened = self.0.iter().filter_map(|instruction| match &*instruction.opcode {
            "OpenRead" | "ReopenIdx" => Some(OpenedTable::Stored { schema: instruction.p3, root_page: instruction.p2 }),
            "VOpen" => Some(OpenedTable::Virtual { address: instruction.p4.clone() }),
            _ => None,
        });
        opened.collect()
    }

    /// Returns whether a single instruction may run far beyond a time limit.
    pub(super) fn has_long_steps(&self) -> bool {
        let is_quick_aggregate = |it: &Instruction| it.opcode == "AggStep" && QUICK_AGGREGATES.contains(&it.function());
        self.0.iter().any(|it| LONG_OPCODES.contains(&&*it.opcode) && !is_quick_aggregate(it))
    }

    /// Returns whether the program searches a virtual table only once: in one instruction, which no loop or subroutine encloses.
    pub(super) fn filters_once(&self) -> bool {
        let is_filter = |it: &&Instruction| it.opcode == "VFilter";
        let mut before = self.0.iter().take_while(|it| !is_filter(it));
        self.0.iter().filter(is_filter).count() == 1 && before.all(|it| !ENCLOSING_OPCODES.contains(&&*it.opcode))
    }

    /// Returns whether the program counts rows, and leaves a loop when it has enough.
    pub(super) fn stops_at_limit(&self) -> bool {
        self.0.iter().any(|it| it.opcode == "DecrJumpZero")
    }

    /// Returns the texts that the SQL writes directly as arguments of functions.
    pub(super) fn literals(&self) -> Vec<Literal<'_>> {
        let mut text_in_register = BTreeMap::new();
        // The constants of a program are loaded by its last instructions, which run first.
        for load in self.0.iter().filter(|it| it.opcode == "String8") {
            text_in_register.entry(load.p2).and_modify(|text| *text = None).or_insert(Some(&*load.p4));
        }

        let mut literals = Vec::new();
        for call in self.0.iter().filter(|it| it.opcode == "Function") {
            // P1 has a bit for each constant argument, and P2 is the register of the first argument.
            for position in (0..32).filter(|position| call.p1 >> position & 1 == 1) {
                if let Some(Some(text)) = text_in_register.get(&(call.p2 + position as i64)) {
                    literals.push(Literal { function: call.function(), position, text });
                }
            }
        }
        literals
    }
}

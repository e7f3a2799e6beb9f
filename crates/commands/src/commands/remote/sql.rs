//! `conflux sql`: runs a statement on the tables, or downloads them.

use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use conflux::SqlRows;
use conflux::text::printable;
use conflux_http::client::Client;
use serde_json::{Map, Value};

use crate::args::values::path;
use crate::commands::remote::download::keep;
use crate::commands::remote::exit_status::{RemoteError, print_line};
use crate::commands::remote::target::At;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::{exact_line, tell};
use crate::ui::progress::waiting;

/// The arguments of `sql`.
#[derive(Debug, Args)]
pub(crate) struct SqlOptions {
    /// One statement that reads [default: list the tables]
    #[arg(value_name = "SQL")]
    pub(super) statement: Option<String>,
    /// Give the parameter :NAME a value, which is a string unless it is valid JSON
    #[arg(long = "param", value_name = "NAME=VALUE", requires = "statement", value_parser = parameter)]
    params: Vec<(String, Value)>,
    /// Print CSV with a header, instead of a JSON object on each line
    #[arg(long, requires = "statement")]
    csv: bool,
    /// Leave all texts in the CSV unchanged, even those that a spreadsheet would run as formulas
    #[arg(long, requires = "csv")]
    exact: bool,
    /// Save the rows of all tables, at one index, as an SQLite file
    #[arg(long, short, value_name = "FILE", conflicts_with = "statement", value_parser = path())]
    pub(super) output: Option<PathBuf>,
    #[command(flatten)]
    at: At,
}

fn parameter(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("write it as NAME=VALUE")?;
    Ok((name.trim_start_matches(':').into(), conflux::plain_json::from_str(value).unwrap_or_else(|_| value.into())))
}

impl SqlOptions {
    pub(super) fn run(self) -> Result<Exit, RemoteError> {
        let client = self.at.client()?;
        match (self.statement, self.output) {
            (_, Some(file)) => return export(&client, &file),
            (Some(statement), _) => {
                let rows = waiting("running the statement", || client.sql(&statement, &Map::from_iter(self.params)))?;
                if self.csv { print_csv(rows, self.exact)? } else { print_lines(rows)? }
            }
            _ => client.tables()?["tables"].as_array().into_iter().flatten().try_for_each(print_line)?,
        }
        Ok(Exit::Good)
    }
}

fn print_lines(SqlRows { columns, rows, .. }: SqlRows) -> Result<(), Refusal> {
    if let Some((_, name)) = columns.iter().enumerate().find(|(nth, name)| columns[..*nth].contains(name)) {
        return Err(Refusal::new(format!(
            "two columns of the result are named {name:?}: rename one with `as`, or pass --csv"
        )));
    }
    rows.into_iter().try_for_each(|row| print_line(&Value::Object(columns.iter().cloned().zip(row).collect())))
}

/// Prints CSV. Unless it must be exact, texts are made harmless, and a warning counts those that have changed.
fn print_csv(SqlRows { columns, rows, .. }: SqlRows, is_exact: bool) -> Result<(), Refusal> {
    let mut changed_count = 0;
    let mut cell = |value: &Value| {
        let text = match value {
            Value::Null => return String::new(),
            Value::Bool(_) | Value::Number(_) => return value.to_string(),
            Value::String(text) => text.clone(),
            nested => nested.to_string(),
        };
        let printed = if is_exact { text.clone() } else { harmless(&text) };
        changed_count += usize::from(printed != text);
        format!("\"{}\"", printed.replace('"', "\"\""))
    };
    let header = Vec::from_iter(columns.into_iter().map(Value::from));
    for row in [&header].into_iter().chain(&rows) {
        let line = Vec::from_iter(row.iter().map(&mut cell)).join(",");
        // Many readers skip an empty line.
        exact_line(if line.is_empty() { "\"\"" } else { &line })?;
    }
    if changed_count > 0 {
        tell!(
            "warning: texts that a spreadsheet would run as formulas got an apostrophe, and control characters were escaped \
             ({changed_count} changed). For a file that you import again, add --exact"
        );
    }
    Ok(())
}

/// Returns a text that a spreadsheet does not run as a formula, and that a terminal does not obey.
fn harmless(text: &str) -> String {
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
        || text.starts_with(['\t', '\r', '\n']);
    // A carriage return is harmless at the end of a line.
    let printable = Vec::from_iter(text.split("\r\n").map(printable)).join("\r\n");
    let is_negative_integer = text.starts_with('-') && text.parse::<i64>().is_ok();
    if is_formula && !is_negative_integer { format!("'{printable}") } else { printable }
}

fn export(client: &Client, path: &Path) -> Result<Exit, RemoteError> {
    let download = |client: &Client, mut file: &File| {
        waiting("receiving the tables", || client.export_tables()).map(|bytes| file.write_all(&bytes))
    };
    keep(client, path, download, |part| {
        let mut start = Vec::new();
        File::open(part)?.take(16).read_to_end(&mut start)?;
        Ok(if start == b"SQLite format 3\0" { Ok("all tables".into()) } else { Err(NotSqlite) })
    })
}

/// A download that does not begin with SQLite's header.
#[derive(Debug, thiserror::Error)]
#[error("it is not an SQLite file")]
struct NotSqlite;

//! The transfer of money between accounts, by which databases are often compared: conflux beside PostgreSQL.

mod cluster;
pub(crate) mod postgres;
mod report;
pub(crate) mod subject;
mod workload;

use std::process::Command;
use std::sync::Arc;

use clap::ValueEnum;
use serde_json::Value;

use self::subject::{Bank, Choice, Options, RowOptions, Store, Subject};
pub(crate) use self::workload::Workload;
use crate::load::Length;
use crate::plot;
use crate::subject::row_of;
use crate::turns::{in_turns, write};

/// Measures all stores in turns, and writes the report and the plot.
pub(crate) fn compare(options: &Options) -> Result<(), String> {
    let subjects: Vec<Subject> = [Choice::Uniform, Choice::Hot]
        .into_iter()
        .flat_map(|choice| Store::value_variants().iter().map(move |&store| Subject { choice, store }))
        .collect();
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    let Bank { accounts, seconds } = &options.bank;
    let figures = in_turns(&subjects, options.rounds, &options.callers, |subject, callers| {
        let name =
            |value: Option<clap::builder::PossibleValue>| value.expect("no variant is hidden").get_name().to_owned();
        let mut command = Command::new(&program);
        command.args([
            "transfer-row",
            &name(subject.store.to_possible_value()),
            &name(subject.choice.to_possible_value()),
        ]);
        command.args(["--callers", &callers.to_string(), "--seconds", &seconds.as_secs_f64().to_string()]);
        command.args(["--accounts", &accounts.to_string()]);
        row_of(command)
    })?;
    let report = report::report(&figures, &subjects, options);
    write(options.out.join("TRANSFER.md"), &report)?;
    write(options.out.join("transfer.svg"), &plot::throughput(&figures, &subjects)?)?;
    println!("\n{report}");
    Ok(())
}

/// Measures one row on a store of its own. It is an error if the accounts do not hold afterwards what they should.
pub(crate) async fn measure(options: &RowOptions) -> Result<Value, String> {
    let Bank { accounts, seconds } = options.bank;
    let length = Length { warm_up: seconds / 4, measured: seconds };
    let work = Arc::new(Workload::new(accounts, options.choice == Choice::Hot));
    let callers = options.callers;
    let (row, balances) = match options.store {
        Store::ConfluxRust => cluster::rust(&work, callers, length).await?,
        Store::ConfluxScript => cluster::script(&work, callers, length).await?,
        Store::Postgres => {
            let setup = postgres::Setup::alone(callers.min(postgres::CONNECTIONS_MAX));
            postgres::measure(&work, callers, setup, length).await?
        }
    };
    work.check(&balances)?;
    let mut row = row.json();
    if options.store == Store::Postgres {
        // The processes share most of their memory, which was counted for each of them.
        row["memory_bytes"] = Value::Null;
    }
    Ok(row)
}

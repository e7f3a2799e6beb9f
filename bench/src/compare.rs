//! All subjects in turns. A machine has slow phases and fast ones: whoever is compared is measured within seconds of the
//! other, round after round, and a ratio is the median of the ratios of the rounds.

use std::process::Command;

use crate::figures;
use crate::launcher::{Server, free_ports};
use crate::options::{CompareOptions, LoadOptions};
use crate::plot;
use crate::subject::{Programs, Subject, measure};
use crate::turns::{in_turns, write};

/// Measures all, and writes the report and the plot.
pub(crate) fn compare(options: &CompareOptions) -> Result<(), String> {
    let redis = redis();
    if let Err(why) = &redis {
        println!("{}: skipped: {why}", Subject::ConfluxRedis.title());
    }
    let address = redis.as_ref().ok().map(|(_, port)| format!("redis://127.0.0.1:{port}"));
    let programs = Programs { conflux: &options.conflux, redis: address };
    let mut subjects: Vec<Subject> = Subject::ALL.to_vec();
    subjects.retain(|subject| *subject != Subject::ConfluxRedis || redis.is_ok());
    let LoadOptions { callers, seconds } = &options.load;
    let figures = in_turns(&subjects, options.rounds, callers, |subject, callers| {
        measure(subject, callers, *seconds, &programs)
    })?;
    let report = figures::report(&figures, options);
    write(options.out.join("RESULTS.md"), &report)?;
    write(options.out.join("results.svg"), &plot::throughput(&figures, &Subject::ALL)?)?;
    println!("\n{report}");
    Ok(())
}

/// A server of our own, which keeps nothing, and its port.
fn redis() -> Result<(Server, u16), String> {
    let [port] = free_ports()?;
    let mut command = Command::new("redis-server");
    command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", "", "--appendonly", "no"]);
    let server = Server::start(&mut command)
        .map_err(|error| format!("cannot run redis-server ({error}): `sudo apt-get install redis-server`"))?;
    Ok((server, port))
}

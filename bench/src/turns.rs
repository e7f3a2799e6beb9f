//! Runs several in turns, and writes what came of it.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Instant;

use serde_json::Value;

use crate::figures::Figures;
use crate::subject::RowOutput;

/// Measures each subject with each number of callers, round after round.
pub(crate) fn in_turns<S: Copy + Ord + Display>(
    subjects: &[S],
    rounds: u32,
    callers: &[usize],
    measure: impl Fn(S, usize) -> Result<RowOutput, String>,
) -> Result<Figures<S>, String> {
    let mut figures = Figures::default();
    let begun = Instant::now();
    let all = rounds as usize * callers.len();
    let mut done = 0;
    for round in 0..rounds as usize {
        for &callers in callers {
            for &subject in subjects {
                if figures.lost.contains_key(&subject) {
                    continue;
                }
                match measure(subject, callers) {
                    Ok((row, limits)) => {
                        println!("{subject:<34} {callers:>5} callers  {}", shown(&row));
                        figures.add(subject, callers, round, &row)?;
                        if let Some(limits) = limits {
                            figures.limits(&limits);
                        }
                    }
                    // Whoever cannot be measured at all is not asked again; one that fails with many callers is told.
                    Err(why) => {
                        println!("{subject:<34} {callers:>5} callers  no result: {why}");
                        if figures.of(subject).is_none() {
                            figures.lost.insert(subject, why);
                        } else {
                            figures.fail(subject, callers, why);
                        }
                    }
                }
            }
            done += 1;
            let minutes = begun.elapsed().as_secs_f64() / 60.0;
            println!(
                "-- {done} of {all} after {minutes:.1} min, about {:.1} min left",
                minutes / done as f64 * (all - done) as f64
            );
        }
    }
    Ok(figures)
}

pub(crate) fn write(path: PathBuf, text: &str) -> Result<(), String> {
    std::fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))
}

fn shown(row: &Value) -> String {
    let number = |name: &str| row[name].as_f64().unwrap_or(f64::NAN);
    format!(
        "{:>10.0} a second  p50 {:>9.1} us  p99 {:>9.1} us  {:.2} cores",
        number("performs_per_second"),
        number("p50_us"),
        number("p99_us"),
        number("cores")
    )
}

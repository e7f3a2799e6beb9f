//! The CPU and memory usage of processes.

use std::time::Duration;

/// Returns the total resident bytes of this process and the process ids in `others`, if available.
pub(crate) fn resident_bytes(others: &[u32]) -> Option<u64> {
    sum(others, "status", of_status)
}

/// Returns the total CPU time of this process and the process ids in `others`, if available.
pub(crate) fn busy(others: &[u32]) -> Option<Duration> {
    sum(others, "stat", of_stat)
}

/// Sums a value from each process's file in `/proc`.
fn sum<T: std::iter::Sum>(others: &[u32], file: &str, of: impl Fn(&str) -> Option<T>) -> Option<T> {
    let read = |process: String| of(&std::fs::read_to_string(format!("/proc/{process}/{file}")).ok()?);
    let all = std::iter::once("self".to_owned()).chain(others.iter().map(u32::to_string));
    // Only Linux has these files in this format.
    if cfg!(target_os = "linux") { all.map(read).sum() } else { None }
}

fn of_stat(stat: &str) -> Option<Duration> {
    // The second field, the program's name, may contain any character.
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(Duration::from_millis(user.checked_add(system)?.checked_mul(MILLIS_A_TICK)?))
}

/// The kernel reports 100 ticks per second, whatever its real tick rate.
const MILLIS_A_TICK: u64 = 10;

fn of_status(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_parsed_from_proc_status() {
        assert_eq!(of_status("Name:\tx\nVmRSS:\t    2048 kB\nRssAnon: 1 kB\n"), Some(2 << 20));
        assert_eq!(of_status("Name:\tx\n"), None);
    }

    #[test]
    fn cpu_times_are_parsed_after_any_process_name() {
        let stat = "7 (a) b (c) S 1 2 3 4 5 6 7 8 9 10 150 50 0 0 20 0";
        assert_eq!(of_stat(stat), Some(Duration::from_secs(2)));
        assert_eq!(of_stat("7 (a) S 1"), None);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn usage_sums_this_process_and_the_listed_ones() {
        let own = resident_bytes(&[]).expect("Linux tells");
        assert!(own > 100_000);
        assert!(resident_bytes(&[std::process::id()]) > Some(own + 100_000));
        assert!(busy(&[std::process::id()]) >= busy(&[]));
    }
}

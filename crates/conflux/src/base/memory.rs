//! The memory of this process, and its limit.

use std::path::Path;

#[cfg(target_os = "linux")]
use rustix::process::{Resource, getrlimit};

/// The memory of this process, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// The resident set.
    pub resident: u64,
    /// The bytes used and the bytes allowed under the tightest memory limit (control group or `ulimit`); `None` without
    /// a limit.
    pub limited: Option<(u64, u64)>,
}

impl Memory {
    /// Reads the process's current memory use. Returns `None` on systems other than Linux.
    #[must_use]
    pub fn now() -> Option<Memory> {
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        let bytes = |name| {
            let line = status.lines().find_map(|line| line.strip_prefix(name))?;
            Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
        };
        let resident = bytes("VmRSS:")?;
        #[cfg_attr(not(target_os = "linux"), expect(unused_mut))]
        let mut limits = vec![Some(resident).zip(group_limit())];
        #[cfg(target_os = "linux")]
        limits.extend(
            [("VmSize:", Resource::As), ("VmData:", Resource::Data)]
                .map(|(name, it)| bytes(name).zip(getrlimit(it).current)),
        );
        Some(Memory {
            resident,
            limited: limits.into_iter().flatten().max_by_key(|(used, limit)| used * 1000 / limit.max(&1)),
        })
    }

    /// Returns a warning if more than 70 % of the limit is used.
    #[must_use]
    pub fn warning(self) -> Option<String> {
        let (used, limit) = self.limited.filter(|(used, limit)| *used > limit / 10 * 7)?;
        Some(format!(
            "this process uses {} MiB of its memory limit of {} MiB, and is killed at that limit: raise it, or make the state smaller",
            used >> 20,
            limit >> 20
        ))
    }
}

/// Returns the lowest memory limit of this process's control group and its parents.
fn group_limit() -> Option<u64> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    let files = groups.lines().filter_map(|line| match line.split_once(':')?.1.split_once(':')? {
        ("", path) => Some(("/sys/fs/cgroup", path, "memory.max")),
        ("memory", path) => Some(("/sys/fs/cgroup/memory", path, "memory.limit_in_bytes")),
        _ => None,
    });
    let files = files.flat_map(|(root, path, name)| {
        Path::new(path.trim_start_matches('/')).ancestors().map(move |group| Path::new(root).join(group).join(name))
    });
    // Version 1 writes a huge number for no limit.
    files
        .filter_map(|file| std::fs::read_to_string(file).ok()?.trim().parse().ok())
        .filter(|limit| *limit < 1 << 60)
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_reported_near_its_limit_only() {
        let warning = |used: u64| Memory { resident: 0, limited: Some((used << 20, 1000 << 20)) }.warning();
        assert_eq!(warning(690), None);
        assert!(warning(710).is_some_and(|text| text.contains("710 MiB of its memory limit of 1000 MiB")));
    }
}

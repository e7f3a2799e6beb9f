//! Measures the work of a script by its thread's CPU time, so that a stalled or busy machine uses up no time limit.

#![expect(clippy::disallowed_methods, reason = "real time bounds the CPU time, and says when to read that")]

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Reading the CPU time costs a system call, so a thread reuses a reading for this long.
const READING_AGE_MAX: Duration = Duration::from_millis(1);

thread_local! {
    /// When this thread last read its CPU time, and the result.
    static READING: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
}

/// A stopwatch for one run of code. Only the thread that started it may read it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CpuStopwatch {
    started: Instant,
    /// An upper bound of the thread's CPU time at the start. `None` if the system does not report it.
    base: Option<Duration>,
}

impl CpuStopwatch {
    pub(crate) fn start() -> CpuStopwatch {
        let started = Instant::now();
        CpuStopwatch { started, base: reading(started).map(|(at, time)| time + started.duration_since(at)) }
    }

    /// Returns the real time since the start.
    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns whether the thread has worked for `limit` since the start. It may notice that 2 ms late, but never early.
    pub(crate) fn has_worked(&self, limit: Duration) -> bool {
        let now = Instant::now();
        let worked = || Some(reading(now)?.1.saturating_sub(self.base?));
        now.duration_since(self.started) >= limit && worked().is_none_or(|worked| worked >= limit)
    }
}

/// Returns a recent reading of this thread's CPU time, and when it was taken.
fn reading(now: Instant) -> Option<(Instant, Duration)> {
    let recent = READING.get().filter(|(at, _)| now.duration_since(*at) < READING_AGE_MAX);
    let reading = recent.or_else(|| Some((now, cpu_time()?)));
    READING.set(reading);
    reading
}

#[cfg(unix)]
#[expect(unsafe_code, reason = "the standard library has no CPU clock")]
fn cpu_time() -> Option<Duration> {
    let mut time = std::mem::MaybeUninit::<libc::timespec>::zeroed();
    // SAFETY: the pointer is valid for writes, and a `timespec` of zeros is initialized.
    let (status, time) =
        unsafe { (libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, time.as_mut_ptr()), time.assume_init()) };
    (status == 0).then_some(Duration::new(time.tv_sec.try_into().ok()?, time.tv_nsec.try_into().ok()?))
}

/// Windows counts this time in ticks of about 16 ms, so a limit can be off by that much.
#[cfg(windows)]
#[expect(unsafe_code, reason = "the standard library has no CPU clock")]
fn cpu_time() -> Option<Duration> {
    use windows_sys::Win32::Foundation::FILETIME;
    use windows_sys::Win32::System::Threading::{GetCurrentThread, GetThreadTimes};

    let [mut start, mut end, mut kernel, mut user] = [FILETIME::default(); 4];
    // SAFETY: the handle of the current thread is always valid, and the four times are valid for writes.
    let status = unsafe { GetThreadTimes(GetCurrentThread(), &mut start, &mut end, &mut kernel, &mut user) };
    let nanos = |time: FILETIME| (u64::from(time.dwHighDateTime) << 32 | u64::from(time.dwLowDateTime)) * 100;
    (status != 0).then(|| Duration::from_nanos(nanos(kernel) + nanos(user)))
}

#[cfg(not(any(unix, windows)))]
fn cpu_time() -> Option<Duration> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_is_not_work_but_a_loop_is() {
        let stopwatch = CpuStopwatch::start();
        let limit = Duration::from_millis(50);
        std::thread::sleep(limit * 2);
        assert!(stopwatch.elapsed() > limit && !stopwatch.has_worked(limit));
        while !stopwatch.has_worked(limit) {
            assert!(stopwatch.elapsed() < Duration::from_secs(60), "the work is not counted");
        }
        assert!(!CpuStopwatch::start().has_worked(limit));
    }
}

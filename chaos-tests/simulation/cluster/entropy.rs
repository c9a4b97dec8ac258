//! Deterministic randomness and clocks for libraries without an interface to set them. tokio wakes
//! the receivers of a watch channel in an order that depends on the standard library's hash keys,
//! which come from the system, and h2 drops streams by the system clock.
//!
//! The standard library calls `getrandom` and `clock_gettime` by name, so that a program can define
//! its own versions. These follow the seed on the thread of a simulation, and call the system on
//! other threads.

#![expect(
    unsafe_code,
    reason = "replaces C functions, in tests only; without it a seed would not be reproducible"
)]

use std::cell::Cell;
use std::time::Duration;

use super::world::{mix, passed};

thread_local! {
    /// State of the random numbers; `None` outside of a simulation.
    static RANDOM: Cell<Option<u64>> = const { Cell::new(None) };
    /// Number of readings of the wall clock.
    static READINGS: Cell<u64> = const { Cell::new(0) };
}

/// Makes randomness and clocks of this thread deterministic from now on; must be called before
/// anything else on the thread.
pub(crate) fn fix(seed: u64) {
    RANDOM.set(Some(seed));
}

/// Stops the process after so much time of the processor, so that an endless loop fails its seed.
pub(super) fn limit_processor_time(limit: Duration) {
    let limit = libc::rlimit { rlim_cur: limit.as_secs(), rlim_max: limit.as_secs() };
    // SAFETY: the pointer is valid during the call.
    unsafe { libc::setrlimit(libc::RLIMIT_CPU, &raw const limit) };
}

/// Replaces getrandom(2).
#[unsafe(no_mangle)]
extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: u32) -> isize {
    let Some(mut state) = RANDOM.get() else {
        // SAFETY: the arguments are passed on unchanged.
        let got = unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) };
        return isize::try_from(got).unwrap_or(-1);
    };
    for place in 0..length {
        state = mix(state, 1);
        // SAFETY: the caller passes a buffer of `length` bytes.
        unsafe { buffer.add(place).write(state.to_le_bytes()[0]) };
    }
    RANDOM.set(Some(state));
    isize::try_from(length).unwrap_or(isize::MAX)
}

/// Replaces clock_gettime(2). In a simulation all clocks return the simulated time; the wall clock
/// advances a little with each reading.
#[unsafe(no_mangle)]
extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> libc::c_int {
    if RANDOM.get().is_none() {
        // SAFETY: the arguments are passed on unchanged.
        let got = unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) };
        return libc::c_int::try_from(got).unwrap_or(-1);
    }
    let start = if clock == libc::CLOCK_REALTIME {
        READINGS.set(READINGS.get() + 1);
        SYSTEM_TIME + Duration::from_millis(READINGS.get())
    } else {
        Duration::from_secs(1_000_000)
    };
    let now = start + passed();
    let fixed =
        libc::timespec { tv_sec: now.as_secs().cast_signed(), tv_nsec: now.subsec_nanos().into() };
    // SAFETY: the caller passes a valid pointer to a `timespec`.
    unsafe { time.write(fixed) };
    0
}

/// System time at the start of a simulation: years after the clocks passed to the replicas, so that
/// confusing the two is detected.
pub(super) const SYSTEM_TIME: Duration = Duration::from_secs(1_800_000_000);

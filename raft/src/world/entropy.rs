//! Deterministic randomness and clocks for libraries without an interface to set them. tokio wakes
//! the receivers of a watch channel in an order that depends on the standard library's hash keys,
//! which come from the system, and h2 drops streams by the system clock.
//!
//! The standard library calls `getrandom` and `clock_gettime` by name, so that a program can define
//! its own versions. These return fixed values in simulations and call the system otherwise.

#![expect(
    unsafe_code,
    reason = "replaces C functions, in tests only; without it a seed would not be reproducible"
)]

use std::cell::Cell;
use std::time::Duration;

thread_local! {
    static IS_FIXED: Cell<bool> = const { Cell::new(false) };
    /// Milliseconds since the start of the simulation.
    static NOW: Cell<i64> = const { Cell::new(0) };
    /// Number of readings of the wall clock.
    static LOOKS: Cell<i64> = const { Cell::new(0) };
}

/// Makes randomness and clocks of this thread deterministic from now on; must be called before
/// anything else on the thread.
pub(super) fn fix() {
    IS_FIXED.set(true);
}

/// Sets the clocks of this thread to the elapsed simulated time.
pub(crate) fn set_clocks(elapsed: Duration) {
    NOW.set(i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX));
}

/// Replaces getrandom(2).
#[unsafe(no_mangle)]
extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: u32) -> isize {
    if IS_FIXED.get() {
        // SAFETY: the caller passes a buffer of `length` bytes.
        unsafe { buffer.write_bytes(FIXED, length) };
        return isize::try_from(length).unwrap_or(isize::MAX);
    }
    // SAFETY: the arguments are passed on unchanged.
    let got = unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) };
    isize::try_from(got).unwrap_or(-1)
}

/// Replaces clock_gettime(2). In a simulation all clocks return the simulated time; the wall clock
/// advances a little with each reading.
#[unsafe(no_mangle)]
extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> libc::c_int {
    if IS_FIXED.get() {
        let (seconds, ms) = if clock == libc::CLOCK_REALTIME {
            LOOKS.set(LOOKS.get() + 1);
            (WALL_SECONDS, NOW.get() + LOOKS.get())
        } else {
            (1, NOW.get())
        };
        let fixed = libc::timespec {
            tv_sec: seconds + ms / 1_000,
            tv_nsec: ms % 1_000 * 1_000_000,
        };
        // SAFETY: the caller passes a valid pointer to a `timespec`.
        unsafe { time.write(fixed) };
        return 0;
    }
    // SAFETY: the arguments are passed on unchanged.
    let got = unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) };
    libc::c_int::try_from(got).unwrap_or(-1)
}

const FIXED: u8 = 0x5a;
/// Wall clock time at the start of a simulation: years after the clocks passed to the replicas, so
/// that confusing the two is detected.
const WALL_SECONDS: i64 = 1_800_000_000;

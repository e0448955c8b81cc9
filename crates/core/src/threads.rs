//! Runs two independent computations concurrently.

use std::panic::resume_unwind;
use std::thread;

/// Runs `here` on the current thread and `there` on another. Returns both results.
pub fn join<A, B: Send>(here: impl FnOnce() -> A, there: impl FnOnce() -> B + Send) -> (A, B) {
    thread::scope(|scope| {
        let other = scope.spawn(there);
        let own = here();
        (
            own,
            other.join().unwrap_or_else(|panic| resume_unwind(panic)),
        )
    })
}

//! Tells the measurements that had the processor's cores for themselves from those that shared them.
//!
//! A core of a virtual machine may be one thread of a real core, and a stranger may use the other one. The same work then
//! takes up to twice the CPU time, for seconds or for hours.

use std::hint::black_box;
use std::num::NonZero;
use std::time::Instant;

use serde_json::Value;

use super::api;

/// How much slower than at its best the fixed work may be, if the cores are to count as undisturbed.
const TOLERANCE: f64 = 1.25;

/// Microseconds for a fixed piece of work, on the slowest core.
pub(super) fn pace() -> f64 {
    let text = api::deployment("pace", 1).to_string();
    let once = |_| {
        let begin = Instant::now();
        for _ in 0..200 {
            black_box(serde_json::from_str::<Value>(black_box(&text)).ok());
        }
        begin.elapsed().as_secs_f64() * 1e6
    };
    // The median leaves out the moments in which another thread had the core.
    let median = || {
        let mut times = [(); 21].map(once);
        times.sort_by(f64::total_cmp);
        times[times.len() / 2]
    };
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(median)).collect();
        let times = threads.into_iter().filter_map(|thread| thread.join().ok());
        times.fold(0.0, f64::max)
    })
}

/// A figure, and the pace before and after it was measured.
pub(super) struct Paced {
    pub(super) row: &'static str,
    pub(super) value: f64,
    pub(super) paces: [f64; 2],
}

/// The figures of undisturbed cores. Only the paces decide that, and never the figure itself.
pub(super) fn undisturbed(all: &[Paced]) -> impl Iterator<Item = &Paced> {
    let paces = all.iter().flat_map(|one| one.paces);
    let limit = paces.fold(f64::INFINITY, f64::min) * TOLERANCE;
    all.iter()
        .filter(move |one| one.paces.iter().all(|pace| *pace <= limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_counts_if_the_machine_was_fast_before_and_after_it() {
        let all = [
            (9.0, [100.0, 120.0]),
            (1.0, [100.0, 200.0]),
            (2.0, [200.0, 110.0]),
        ]
        .map(|(value, paces)| Paced {
            row: "",
            value,
            paces,
        });
        let values: Vec<_> = undisturbed(&all).map(|one| one.value).collect();
        assert_eq!(values, [9.0]);
    }
}

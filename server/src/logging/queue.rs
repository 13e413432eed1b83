//! Writes lines to an output on a dedicated thread, so that a stalled output never blocks the caller.
//!
//! Lines are dropped if the queue is full or the write fails. A gap marker in their place reports how many.

use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// The bounded queue of one output.
pub(crate) struct Queue {
    /// The capacity in bytes.
    capacity: usize,
    pending: Mutex<Pending>,
    changed: Condvar,
}

#[derive(Default)]
struct Pending {
    lines: Vec<u8>,
    /// The number of lines dropped after `lines`.
    dropped: u64,
    /// The final line of the process, if it follows dropped lines.
    last: Vec<u8>,
    /// Whether the writer thread is writing dequeued lines.
    is_writing: bool,
}

impl Pending {
    fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.dropped == 0
    }
}

impl Queue {
    /// Starts the thread that writes to `output` until the process exits. `gap_marker` formats the line that reports a
    /// number of dropped lines.
    pub(crate) fn start(
        name: &str,
        capacity: usize,
        output: Box<dyn Write + Send>,
        gap_marker: impl Fn(u64) -> String + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self {
            capacity,
            pending: Mutex::default(),
            changed: Condvar::new(),
        });
        let lines = queue.clone();
        let started = thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || lines.write(output, gap_marker));
        started.map(|_| queue).map_err(|error| {
            let message = format!("cannot start the log writer thread: {error}");
            io::Error::new(error.kind(), message)
        })
    }

    /// Enqueues a line without blocking. The final line of the process (`is_last`) is accepted even if the queue is
    /// full.
    pub(crate) fn add(&self, line: &str, is_last: bool) {
        let mut pending = self.pending.lock();
        let fits = pending.lines.len() + line.len() <= self.capacity;
        if pending.dropped == 0 && (fits || is_last) {
            pending.lines.extend_from_slice(line.as_bytes());
        } else if is_last {
            pending.last.extend_from_slice(line.as_bytes());
        } else {
            pending.dropped += 1;
        }
        self.changed.notify_all();
    }

    /// Waits until all lines are written or the deadline passes.
    pub(crate) fn flush(&self, deadline: Instant) {
        let mut pending = self.pending.lock();
        let is_busy = |pending: &mut Pending| pending.is_writing || !pending.is_empty();
        self.changed
            .wait_while_until(&mut pending, is_busy, deadline);
    }

    fn write(&self, output: Box<dyn Write + Send>, gap_marker: impl Fn(u64) -> String) {
        let mut writer = Writer {
            output,
            gap_marker,
            lost: 0,
            is_torn: false,
        };
        let mut lines = Vec::new();
        let mut pending = self.pending.lock();
        loop {
            self.changed
                .wait_while(&mut pending, |pending| pending.is_empty());
            std::mem::swap(&mut pending.lines, &mut lines);
            let dropped = std::mem::take(&mut pending.dropped);
            let last = std::mem::take(&mut pending.last);
            pending.is_writing = true;
            MutexGuard::unlocked(&mut pending, || {
                writer.write(&lines);
                writer.lost += dropped;
                writer.write(&last);
                lines.clear();
            });
            pending.is_writing = false;
            self.changed.notify_all();
        }
    }
}

/// An output and its count of lost lines.
struct Writer<G> {
    output: Box<dyn Write + Send>,
    gap_marker: G,
    /// The number of lost lines that no gap marker has reported yet.
    lost: u64,
    /// Whether the output ends in the middle of a line.
    is_torn: bool,
}

impl<G: Fn(u64) -> String> Writer<G> {
    /// Writes complete lines, preceded by a gap marker if needed. If the output fails, these lines are lost too, and
    /// the marker is retried with the next lines.
    fn write(&mut self, lines: &[u8]) {
        if self.lost > 0 {
            let line_end = if self.is_torn { "\n" } else { "" };
            let marker = format!("{line_end}{}", (self.gap_marker)(self.lost));
            if self.write_lines(marker.as_bytes()) == 0 {
                self.lost = 0;
            }
        }
        self.lost += if self.lost == 0 {
            self.write_lines(lines)
        } else {
            count_lines(lines)
        };
    }

    /// Returns the number of lines that could not be written.
    fn write_lines(&mut self, mut lines: &[u8]) -> u64 {
        while !lines.is_empty() {
            match self.output.write(lines) {
                Ok(written @ 1..) => {
                    self.is_torn = lines[written - 1] != b'\n';
                    lines = &lines[written..];
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // There is nowhere to report this error.
                Ok(0) | Err(_) => break,
            }
        }
        // Standard output is buffered.
        let _ = self.output.flush();
        count_lines(lines)
    }
}

fn count_lines(lines: &[u8]) -> u64 {
    lines.iter().filter(|&&byte| byte == b'\n').count() as u64
}

//! Takes lines to an output on a thread of their own: an output that stalls holds up nobody who logs.
//!
//! Lines that find no room, or that the output does not take, are dropped. A line in their place says how many.

use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// The lines on their way to one output.
pub(crate) struct Queue {
    /// How many bytes of lines may wait.
    room: usize,
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

#[derive(Default)]
struct Waiting {
    lines: Vec<u8>,
    /// How many lines were dropped after these.
    dropped: u64,
    /// The last line of the process, if it came after dropped ones.
    last: Vec<u8>,
    /// Lines that waited here are being written.
    is_writing: bool,
}

impl Waiting {
    fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.dropped == 0
    }
}

impl Queue {
    /// Starts the thread that writes to `output`, until the process ends. `gap` makes the line that stands for so many
    /// dropped ones.
    pub(crate) fn start(
        name: &str,
        room: usize,
        output: Box<dyn Write + Send>,
        gap: impl Fn(u64) -> String + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self {
            room,
            waiting: Mutex::default(),
            changed: Condvar::new(),
        });
        let lines = queue.clone();
        let started = thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || lines.write(output, gap));
        started.map(|_| queue).map_err(|error| {
            let text = format!("cannot start the thread that writes the log: {error}");
            io::Error::new(error.kind(), text)
        })
    }

    /// Adds a line, and never waits for the output. There is always room for the last line of a process.
    pub(crate) fn add(&self, line: &str, is_last: bool) {
        let mut waiting = self.waiting.lock();
        let has_room = waiting.lines.len() + line.len() <= self.room;
        if waiting.dropped == 0 && (has_room || is_last) {
            waiting.lines.extend_from_slice(line.as_bytes());
        } else if is_last {
            waiting.last.extend_from_slice(line.as_bytes());
        } else {
            waiting.dropped += 1;
        }
        self.changed.notify_all();
    }

    /// Waits until everything is written, but not beyond `until`.
    pub(crate) fn flush(&self, until: Instant) {
        let mut waiting = self.waiting.lock();
        let is_open = |waiting: &mut Waiting| waiting.is_writing || !waiting.is_empty();
        self.changed.wait_while_until(&mut waiting, is_open, until);
    }

    fn write(&self, output: Box<dyn Write + Send>, gap: impl Fn(u64) -> String) {
        let mut writer = Writer {
            output,
            gap,
            lost: 0,
            is_torn: false,
        };
        let mut lines = Vec::new();
        let mut waiting = self.waiting.lock();
        loop {
            self.changed
                .wait_while(&mut waiting, |waiting| waiting.is_empty());
            std::mem::swap(&mut waiting.lines, &mut lines);
            let dropped = std::mem::take(&mut waiting.dropped);
            let last = std::mem::take(&mut waiting.last);
            waiting.is_writing = true;
            MutexGuard::unlocked(&mut waiting, || {
                writer.write(&lines);
                writer.lost += dropped;
                writer.write(&last);
                lines.clear();
            });
            waiting.is_writing = false;
            self.changed.notify_all();
        }
    }
}

/// An output, and what it has not taken.
struct Writer<G> {
    output: Box<dyn Write + Send>,
    gap: G,
    /// How many lines are missing at the end of the output, and not told there yet.
    lost: u64,
    /// The output ends in the middle of a line.
    is_torn: bool,
}

impl<G: Fn(u64) -> String> Writer<G> {
    /// Writes whole lines, after a line that stands for the missing ones. If the output fails, these lines are missing,
    /// too. The next try comes with the next lines.
    fn write(&mut self, lines: &[u8]) {
        if self.lost > 0 {
            let line_end = if self.is_torn { "\n" } else { "" };
            let told = format!("{line_end}{}", (self.gap)(self.lost));
            if self.put(told.as_bytes()) == 0 {
                self.lost = 0;
            }
        }
        self.lost += if self.lost == 0 {
            self.put(lines)
        } else {
            count(lines)
        };
    }

    /// Returns how many lines the output has not taken.
    fn put(&mut self, mut lines: &[u8]) -> u64 {
        while !lines.is_empty() {
            match self.output.write(lines) {
                Ok(written @ 1..) => {
                    self.is_torn = lines[written - 1] != b'\n';
                    lines = &lines[written..];
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // There is no other place to report that.
                Ok(0) | Err(_) => break,
            }
        }
        // Standard output may have kept a part for itself.
        let _ = self.output.flush();
        count(lines)
    }
}

fn count(lines: &[u8]) -> u64 {
    lines.iter().filter(|&&byte| byte == b'\n').count() as u64
}

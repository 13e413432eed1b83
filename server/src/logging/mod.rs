//! Logging: one line per event in etcd's format, so that tools for etcd's logs work.
//!
//! The filter result is cached per callsite, so a disabled event costs a load and a compare. Events of dependencies are
//! demoted: info becomes debug, and debug is dropped.
//!
//! Logging never blocks on an output (see `queue.rs`), so [`flush`] must be called before the process exits.

mod queue;
mod repeats;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::{self, Write as _};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use parking_lot::Mutex;
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;

pub(crate) use self::queue::Queue;
use self::repeats::Repeats;

/// The queue capacity of each output.
const QUEUE_BYTES: usize = 1 << 20;

/// How long [`flush`] waits for a stalled output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// One queue for each output of this process.
static QUEUES: OnceLock<Vec<Arc<Queue>>> = OnceLock::new();

/// While the log is held: the lines so far, and whether each is a warning or an error.
static HELD: Mutex<Option<Vec<(String, bool)>>> = Mutex::new(None);

/// The target of events that terminate the process. They are logged with the level `fatal`.
pub const FATAL: &str = "holdfast::fatal";

/// The log level, format and outputs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The minimum level to log.
    pub level: LevelFilter,
    /// The line format.
    pub format: Format,
    /// The destinations.
    pub outputs: Vec<Output>,
}

/// The format of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One JSON object.
    Json,
    /// Tab-separated text.
    Console,
    /// The time of day, the level, the message and `name=value` pairs.
    Terminal,
}

/// A log destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// A file, appended to.
    File(PathBuf),
}

impl Default for Options {
    fn default() -> Self {
        Self {
            level: LevelFilter::INFO,
            format: Format::Json,
            outputs: vec![Output::Stderr],
        }
    }
}

impl Options {
    /// Creates options from the values of etcd's flags.
    pub fn new(level: &str, format: &str, outputs: &[String]) -> Self {
        let level = match level {
            "debug" => LevelFilter::DEBUG,
            "warn" => LevelFilter::WARN,
            // Fatal events are logged at error level, so these three levels are equivalent.
            "error" | "panic" | "fatal" => LevelFilter::ERROR,
            _ => LevelFilter::INFO,
        };
        let format = if format == "console" {
            Format::Console
        } else {
            Format::Json
        };
        let output = |name: &String| match name.as_str() {
            "default" | "stderr" | "systemd/journal" => Output::Stderr,
            "stdout" => Output::Stdout,
            path => Output::File(PathBuf::from(path)),
        };
        let mut outputs: Vec<_> = outputs.iter().map(output).collect();
        outputs.dedup();
        if outputs.is_empty() {
            outputs.push(Output::Stderr);
        }
        Self {
            level,
            format,
            outputs,
        }
    }
}

/// Installs the global logger. Fails if a file cannot be opened or a logger is already installed.
pub fn start(options: &Options) -> io::Result<()> {
    let mut writers: Vec<Box<dyn Write + Send>> = Vec::new();
    for output in &options.outputs {
        writers.push(match output {
            Output::Stderr => Box::new(io::stderr()),
            Output::Stdout => Box::new(io::stdout()),
            Output::File(path) => {
                let opened = OpenOptions::new().create(true).append(true).open(path);
                Box::new(opened.map_err(|error| {
                    io::Error::new(
                        error.kind(),
                        format!("cannot open the log file {}: {error}", path.display()),
                    )
                })?)
            }
        });
    }
    let queues = start_queues(options.format, writers)?;
    let subscriber = subscriber(options.level, options.format, queues.clone());
    tracing::subscriber::set_global_default(subscriber).map_err(io::Error::other)?;
    QUEUES.get_or_init(|| queues);
    // The default hook writes to standard error directly, which could block a thread that goes on to serve clients.
    std::panic::set_hook(Box::new(|panic| {
        let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
        let backtrace =
            (backtrace.status() == BacktraceStatus::Captured).then(|| backtrace.to_string());
        tracing::error!(thread = thread.name(), backtrace, "{panic}");
        if thread.name() == Some("main") {
            flush();
        }
    }));
    Ok(())
}

/// Holds back all lines until [`release`], or until startup has taken so long that the user should see why.
pub(crate) fn hold(timeout: Duration) {
    *HELD.lock() = Some(Vec::new());
    std::thread::spawn(move || {
        std::thread::sleep(timeout);
        release(true);
    });
}

/// Writes the warnings and errors that were held back, and with `includes_info` all other lines.
pub(crate) fn release(includes_info: bool) {
    let held = HELD.lock().take();
    for (line, _) in held
        .iter()
        .flatten()
        .filter(|(_, is_warning)| includes_info || *is_warning)
    {
        for queue in QUEUES.get().into_iter().flatten() {
            queue.add(line, false);
        }
    }
}

/// Waits, with a short timeout, until all queued lines are written. Call it before the process exits.
pub fn flush() {
    release(false);
    let deadline = Instant::now() + FLUSH_TIMEOUT;
    for queue in QUEUES.get().into_iter().flatten() {
        queue.flush(deadline);
    }
}

/// Starts a queue, with its writer thread, for each output.
fn start_queues(
    format: Format,
    outputs: Vec<Box<dyn Write + Send>>,
) -> io::Result<Vec<Arc<Queue>>> {
    let gap_marker = move |lost: u64| {
        let record = Record {
            message: "dropped log lines because the output failed or was too slow".to_owned(),
            fields: vec![("lost", lost.into())],
        };
        record.line(format, "warn", concat!("logging/mod.rs:", line!()))
    };
    let start = |output| Queue::start("process-log", QUEUE_BYTES, output, gap_marker);
    outputs.into_iter().map(start).collect()
}

/// Returns a subscriber that sends events of at least `level` to all queues.
fn subscriber(
    level: LevelFilter,
    format: Format,
    queues: Vec<Arc<Queue>>,
) -> impl Subscriber + Send + Sync {
    let is_enabled = move |metadata: &Metadata<'_>| {
        metadata.is_event() && level_of(metadata).is_some_and(|found| found <= level)
    };
    let output = tracing_subscriber::fmt::layer()
        .event_format(Formatter {
            format,
            repeats: Repeats::default(),
        })
        .with_writer(Outputs(queues));
    tracing_subscriber::registry()
        .with(output)
        .with(filter_fn(is_enabled).with_max_level_hint(level))
}

/// The queues of all outputs.
struct Outputs(Vec<Arc<Queue>>);

/// Enqueues one event. tracing-subscriber passes it in a single write.
struct EventWriter<'a> {
    queues: &'a [Arc<Queue>],
    is_fatal: bool,
    is_warning: bool,
}

impl<'a> MakeWriter<'a> for Outputs {
    type Writer = EventWriter<'a>;

    fn make_writer(&'a self) -> EventWriter<'a> {
        EventWriter {
            queues: &self.0,
            is_fatal: false,
            is_warning: false,
        }
    }

    fn make_writer_for(&'a self, metadata: &Metadata<'_>) -> EventWriter<'a> {
        EventWriter {
            queues: &self.0,
            is_fatal: metadata.target() == FATAL,
            is_warning: *metadata.level() <= Level::WARN,
        }
    }
}

impl Write for EventWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        if let Some(held) = &mut *HELD.lock() {
            held.push((text.into_owned(), self.is_warning));
            return Ok(line.len());
        }
        for queue in self.queues {
            queue.add(&text, self.is_fatal);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Formatter {
    format: Format,
    repeats: Repeats,
}

impl<S, N> FormatEvent<S, N> for Formatter
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        let mut record = Record::default();
        event.record(&mut record);
        if !metadata.target().starts_with("holdfast") && *metadata.level() <= Level::WARN {
            match self.repeats.admit(metadata.callsite(), Instant::now()) {
                None => return Ok(()),
                Some(0) => {}
                Some(suppressed) => record.fields.push(("suppressed", suppressed.into())),
            }
        }
        let mut line = record.line(self.format, level_name(metadata), &caller(metadata));
        if metadata.target().starts_with("openraft") {
            line = hex_member_ids(&line);
        }
        writer.write_str(&line)
    }
}

/// Returns the effective level of an event, or `None` if it is never logged.
fn level_of(metadata: &Metadata<'_>) -> Option<Level> {
    let crate_name = metadata.target().split("::").next().unwrap_or_default();
    let is_own = crate_name.starts_with("holdfast");
    match *metadata.level() {
        level if is_own => Some(level.min(Level::DEBUG)),
        level @ (Level::ERROR | Level::WARN) => Some(level),
        Level::INFO => Some(Level::DEBUG),
        _ => None,
    }
}

/// Rewrites the member IDs in an openraft line from decimal to hexadecimal, the format used everywhere else. They are
/// recognized by their length.
fn hex_member_ids(line: &str) -> String {
    const MIN_DIGITS: usize = 16;
    let mut written = String::with_capacity(line.len());
    let mut rest = line;
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        let (before, number) = rest.split_at(start);
        written.push_str(before);
        let end = number.find(|c: char| !c.is_ascii_digit());
        let (digits, after) = number.split_at(end.unwrap_or(number.len()));
        // A JSON number must stay a number.
        let is_in_string = !before.ends_with("\":");
        match digits.parse::<u64>() {
            Ok(id) if digits.len() >= MIN_DIGITS && is_in_string => {
                let _ = write!(written, "{id:x}");
            }
            _ => written.push_str(digits),
        }
        rest = after;
    }
    written.push_str(rest);
    written
}

fn level_name(metadata: &Metadata<'_>) -> &'static str {
    match level_of(metadata) {
        Some(Level::ERROR) if metadata.target() == FATAL => "fatal",
        Some(Level::ERROR) => "error",
        Some(Level::WARN) => "warn",
        Some(Level::INFO) => "info",
        _ => "debug",
    }
}

/// Formats the source location as etcd does: the last two path components, ignoring `src`.
fn caller(metadata: &Metadata<'_>) -> String {
    let path = metadata.file().unwrap_or("unknown");
    let mut parts = path.rsplit('/').filter(|part| *part != "src");
    let file = parts.next().unwrap_or_default();
    let line = metadata.line().unwrap_or_default();
    match parts.next() {
        Some(directory) => format!("{directory}/{file}:{line}"),
        None => format!("{file}:{line}"),
    }
}

/// The message of an event, and its other fields in order.
#[derive(Default)]
struct Record {
    message: String,
    fields: Vec<(&'static str, Value)>,
}

impl Record {
    /// Formats the record as one line, with the current time.
    fn line(self, format: Format, level: &str, caller: &str) -> String {
        let time = format!("{:.6}", Timestamp::now());
        match format {
            Format::Json => {
                let head = [
                    ("level", level),
                    ("ts", &time),
                    ("caller", caller),
                    ("msg", &self.message),
                ];
                let head = head.map(|(name, text)| (name, text.into()));
                json_object(head.into_iter().chain(self.fields)) + "\n"
            }
            Format::Console => {
                let mut line = format!("{time}\t{level}\t{caller}\t{}", self.message);
                if !self.fields.is_empty() {
                    line = line + "\t" + &json_object(self.fields.into_iter());
                }
                line + "\n"
            }
            Format::Terminal => {
                let mut line = format!(
                    "{}Z {:5} {}",
                    &time[11..19],
                    level.to_uppercase(),
                    self.message
                );
                for (name, value) in self.fields {
                    let is_word = |text: &&str| {
                        !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic())
                    };
                    let value = value
                        .as_str()
                        .filter(is_word)
                        .map_or_else(|| value.to_string(), str::to_owned);
                    let _ = write!(line, " {}={value}", name.replace('_', "-"));
                }
                line + "\n"
            }
        }
    }

    fn add(&mut self, field: &Field, value: impl Into<Value>) {
        match (field.name(), value.into()) {
            ("message", Value::String(message)) => self.message = message,
            field => self.fields.push(field),
        }
    }
}

/// Encodes fields as a JSON object that keeps their order. As in etcd, keys are in kebab case.
fn json_object(fields: impl Iterator<Item = (&'static str, Value)>) -> String {
    let member =
        |(name, value): (&str, Value)| format!("{}:{value}", Value::from(name.replace('_', "-")));
    format!("{{{}}}", fields.map(member).collect::<Vec<_>>().join(","))
}

impl Visit for Record {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct Captured(Arc<Mutex<Vec<u8>>>);

    impl Write for Captured {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Captured {
        /// Flushes the queue and returns all lines.
        fn lines(&self, queue: &Queue) -> Vec<String> {
            queue.flush(Instant::now() + Duration::from_secs(30));
            let text = String::from_utf8(self.0.lock().clone()).unwrap();
            text.lines().map(str::to_owned).collect()
        }
    }

    /// Returns a subscriber with one output, and that output's queue.
    fn logger(
        level: LevelFilter,
        format: Format,
        output: impl Write + Send + 'static,
    ) -> (impl Subscriber + Send + Sync, Arc<Queue>) {
        let queues = start_queues(format, vec![Box::new(output)]).unwrap();
        let queue = queues[0].clone();
        (subscriber(level, format, queues), queue)
    }

    /// Returns the lines that `emit` logs.
    fn logged(level: LevelFilter, format: Format, emit: impl FnOnce()) -> Vec<String> {
        let captured = Captured::default();
        let (logger, queue) = logger(level, format, captured.clone());
        tracing::subscriber::with_default(logger, emit);
        captured.lines(&queue)
    }

    #[test]
    fn stalled_output_does_not_block_logging_and_dropped_lines_are_reported() {
        const LINES: usize = 5_000;
        for format in [Format::Json, Format::Console] {
            let captured = Captured::default();
            let stalled = captured.0.lock();
            let (logger, queue) = logger(LevelFilter::INFO, format, captured.clone());
            let (done, is_done) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                let emit = || {
                    let padding = "x".repeat(1_000);
                    for _ in 0..LINES {
                        tracing::info!("{padding}");
                    }
                    tracing::error!(target: FATAL, "the end");
                };
                tracing::subscriber::with_default(logger, emit);
                done.send(())
            });
            let waited = is_done.recv_timeout(Duration::from_secs(30));
            waited.expect("logging should not block on the output");
            drop(stalled);

            let written = captured.lines(&queue);
            assert!(written.last().unwrap().contains("the end"));
            let lost = |line: &String| {
                let (_, number) = line.split_once(r#""lost":"#)?;
                number.trim_end_matches('}').parse::<usize>().ok()
            };
            let gaps: Vec<usize> = written.iter().filter_map(lost).collect();
            assert!(!gaps.is_empty(), "the queue should overflow");
            let delivered = written.len() - gaps.len();
            assert_eq!(delivered + gaps.iter().sum::<usize>(), LINES + 1);
        }
    }

    /// An output with limited free space.
    struct Disk(Captured, Arc<Mutex<usize>>);

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let mut free_bytes = self.1.lock();
            let accepted = bytes.len().min(*free_bytes);
            if accepted == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            *free_bytes -= accepted;
            self.0.write(&bytes[..accepted])
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_lost_to_a_full_disk_are_reported_once_space_is_free() {
        let (captured, free_bytes) = (Captured::default(), Arc::new(Mutex::new(10)));
        let disk = Disk(captured.clone(), free_bytes.clone());
        let (logger, queue) = logger(LevelFilter::INFO, Format::Json, disk);
        let emit = || {
            for _ in 0..3 {
                tracing::info!("too much");
            }
            captured.lines(&queue);
            *free_bytes.lock() = 10_000;
            tracing::info!("later");
        };
        tracing::subscriber::with_default(logger, emit);
        let written = captured.lines(&queue);
        let [torn, gap_marker, later] = &written[..] else {
            panic!("{written:?}")
        };
        assert_eq!(torn.len(), 10);
        assert!(gap_marker.ends_with(r#""lost":3}"#), "{gap_marker}");
        assert!(later.contains("later"), "{later}");
    }

    #[test]
    fn an_error_is_printed_with_its_causes() {
        let error = holdfast_state::wal::WalError::Io {
            operation: "read",
            file: "wal/1.log".to_owned(),
            source: io::ErrorKind::PermissionDenied.into(),
        };
        let message = holdfast_api::error_chain(&error);
        assert!(message.starts_with("cannot read wal/1.log; "), "{message}");
        assert!(message.ends_with(": permission denied"), "{message}");
    }

    #[test]
    fn a_log_line_is_json_with_the_keys_and_the_order_of_etcd() {
        let lines = logged(LevelFilter::INFO, Format::Json, || {
            tracing::info!(name = "a\"b\n", count = 3, is_on = true, took = ?Duration::from_millis(5), "it \u{1}works");
        });
        let [line] = &lines[..] else {
            panic!("{lines:?}")
        };
        assert!(line.starts_with(r#"{"level":"info","ts":""#), "{line}");
        let parsed: Value = serde_json::from_str(line).unwrap();
        assert_eq!(parsed["msg"], "it \u{1}works");
        assert_eq!(parsed["name"], "a\"b\n");
        assert_eq!(parsed["count"], 3);
        assert_eq!(parsed["is-on"], true);
        assert_eq!(parsed["took"], "5ms");
        let caller = parsed["caller"].as_str().unwrap();
        assert!(caller.starts_with("logging/mod.rs:"), "{caller}");
        let ts = parsed["ts"].as_str().unwrap();
        assert_eq!(ts.len(), "2006-01-02T15:04:05.000000Z".len());
        assert!(ts.ends_with('Z'));
    }

    #[test]
    fn lines_below_the_level_are_not_written() {
        let lines = logged(LevelFilter::WARN, Format::Json, || {
            tracing::info!("no");
            tracing::warn!("yes");
            tracing::error!(target: FATAL, "the end");
        });
        assert_eq!(lines.len(), 2);
        assert!(lines[0].contains(r#""level":"warn""#));
        assert!(lines[1].contains(r#""level":"fatal""#));
    }

    #[test]
    fn libraries_are_one_level_quieter_and_do_not_repeat_themselves() {
        let emit = || {
            tracing::debug!(target: "openraft::core", "chatter");
            tracing::debug!("a detail of the node");
            tracing::info!(target: "openraft::core", "notice");
            (0..3).for_each(|_| tracing::warn!(target: "openraft::core", "problem"));
        };
        let at_info = logged(LevelFilter::INFO, Format::Json, emit);
        assert_eq!(at_info.len(), 1);
        assert!(at_info[0].contains("problem"));
        let at_debug = logged(LevelFilter::DEBUG, Format::Json, emit);
        assert_eq!(at_debug.len(), 3);
        assert!(at_debug[0].starts_with(r#"{"level":"debug""#) && at_debug[0].contains("detail"));
        assert!(at_debug[1].starts_with(r#"{"level":"debug""#) && at_debug[1].contains("notice"));
    }

    #[test]
    fn member_ids_in_openraft_lines_are_hexadecimal() {
        let id = u64::MAX - 1;
        let lines = logged(LevelFilter::INFO, Format::Json, || {
            tracing::warn!(target: "openraft::core", number = id, to = %id, "{id} has 1500 entries");
        });
        assert!(
            lines[0].contains("fffffffffffffffe has 1500 entries"),
            "{lines:?}"
        );
        let parsed: Value = serde_json::from_str(&lines[0]).unwrap();
        assert_eq!(parsed["to"], "fffffffffffffffe");
        assert_eq!(parsed["number"], id);
    }

    #[test]
    fn console_format_is_one_line_of_text() {
        let lines = logged(LevelFilter::INFO, Format::Console, || {
            tracing::info!("alone");
            tracing::info!(a = 1, b = "x", "with fields");
        });
        assert!(
            lines[0].contains("\tinfo\t") && lines[0].ends_with("\talone"),
            "{}",
            lines[0]
        );
        assert!(
            lines[1].ends_with("\twith fields\t{\"a\":1,\"b\":\"x\"}"),
            "{}",
            lines[1]
        );
    }

    #[test]
    fn the_error_names_a_log_file_that_cannot_be_opened() {
        let options = Options::new("info", "json", &["/nonexistent/dir/log".to_owned()]);
        let error = start(&options).unwrap_err().to_string();
        assert!(error.contains("/nonexistent/dir/log"), "{error}");
    }
}

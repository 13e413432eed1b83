//! The log: one line per event in the shape of etcd's, so that tools for etcd's log can read this one.
//!
//! Events are filtered when their call site is first met, so a line below the level costs a load and a compare.
//! Libraries are quieter than the node: their info lines become debug lines, and their debug lines are not even compiled
//! (the feature `quiet-libraries`). That is why the node has a `debug!` of its own.
//!
//! Whoever logs never waits for an output (`queue.rs`). So before the process ends, [`flush`] must be called.

mod queue;

use std::{
    cell::RefCell,
    fmt::{self, Write as _},
    fs::OpenOptions,
    io::{self, Write},
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    subscriber::Interest,
};
use tracing_subscriber::{
    Layer,
    layer::{Context, SubscriberExt as _},
};

pub(crate) use self::queue::Queue;

/// Logs a debug line. It passes for the info line of a library, which has that level.
macro_rules! debug {
    ($($line:tt)+) => { tracing::info!(target: "detail", $($line)+) };
}
pub(crate) use debug;

/// How many bytes of lines may wait for an output.
const ROOM: usize = 1 << 20;

/// How long the end of the process may wait for an output that stalls.
const PATIENCE: Duration = Duration::from_secs(1);

/// The ways to the outputs of this process.
static QUEUES: OnceLock<Vec<Arc<Queue>>> = OnceLock::new();

/// The target of events that end the process; their level reads `fatal`.
pub const FATAL: &str = "server::fatal";

/// What is logged, how and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The least important level to log.
    pub level: LevelFilter,
    /// The form of a line.
    pub format: Format,
    /// Where lines go.
    pub outputs: Vec<Output>,
}

/// The form of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One JSON object.
    Json,
    /// Tab-separated text.
    Console,
}

/// Where lines go.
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
    /// Reads the values of etcd's flags.
    pub fn new(level: &str, format: &str, outputs: &[String]) -> Self {
        let level = match level {
            "debug" => LevelFilter::DEBUG,
            "warn" => LevelFilter::WARN,
            // An event that ends the process is logged as an error, so these three levels are the same.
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

/// An error and what caused it, as one line.
pub fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    text
}

/// Starts logging for the whole process. Fails if a file cannot be opened or logging has been started before.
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
    let lines = Lines::new(options.level, options.format, writers)?;
    let queues = lines.queues.clone();
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(lines))
        .map_err(io::Error::other)?;
    QUEUES.get_or_init(|| queues);
    // A panic may end the process. What was logged before it must come out, too.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        flush();
        report(panic);
    }));
    Ok(())
}

/// Waits until everything that was logged is written, for a moment at most. To be called before the process ends.
pub fn flush() {
    let until = Instant::now() + PATIENCE;
    for queue in QUEUES.get().into_iter().flatten() {
        queue.flush(until);
    }
}

/// Writes events as lines.
pub struct Lines {
    level: LevelFilter,
    format: Format,
    queues: Vec<Arc<Queue>>,
}

impl Lines {
    /// Lines of at least this level to all of the outputs. Each output gets a thread.
    pub fn new(
        level: LevelFilter,
        format: Format,
        outputs: Vec<Box<dyn Write + Send>>,
    ) -> io::Result<Self> {
        let start =
            |output| Queue::start("process-log", ROOM, output, move |lost| gap(format, lost));
        Ok(Self {
            level,
            format,
            queues: outputs.into_iter().map(start).collect::<io::Result<_>>()?,
        })
    }

    fn shows(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && level_of(metadata).is_some_and(|level| level <= self.level)
    }
}

impl<S: Subscriber> Layer<S> for Lines {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.shows(metadata) {
            Interest::always()
        } else {
            Interest::never()
        }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.shows(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.level)
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        thread_local! {
            static LINE: RefCell<String> = const { RefCell::new(String::new()) };
        }
        LINE.with_borrow_mut(|line| {
            line.clear();
            match self.format {
                Format::Json => json_line(line, event, SystemTime::now()),
                Format::Console => console_line(line, event, SystemTime::now()),
            }
            if event.metadata().target().starts_with("openraft") {
                *line = with_ids(line);
            }
            let is_last = event.metadata().target() == FATAL;
            for queue in &self.queues {
                queue.add(line, is_last);
            }
        });
    }
}

/// The level an event is logged at; none if it never is.
fn level_of(metadata: &Metadata<'_>) -> Option<Level> {
    let crate_name = metadata.target().split("::").next().unwrap_or_default();
    let is_own = matches!(crate_name, "server" | "store" | "proto" | "holdfast");
    match *metadata.level() {
        level if is_own => Some(level.min(Level::DEBUG)),
        level @ (Level::ERROR | Level::WARN) => Some(level),
        Level::INFO => Some(Level::DEBUG),
        _ => None,
    }
}

/// A line of openraft with the ids of members in hexadecimal, as they are everywhere else. openraft writes them in
/// decimal; no other number is that long.
fn with_ids(line: &str) -> String {
    const LEAST: usize = 16;
    let mut written = String::with_capacity(line.len());
    let mut rest = line;
    while let Some(start) = rest.find(|letter: char| letter.is_ascii_digit()) {
        let (before, number) = rest.split_at(start);
        written.push_str(before);
        let end = number.find(|letter: char| !letter.is_ascii_digit());
        let (digits, after) = number.split_at(end.unwrap_or(number.len()));
        // A JSON number must stay a number.
        let is_text = !before.ends_with("\":");
        match digits.parse::<u64>() {
            Ok(id) if digits.len() >= LEAST && is_text => {
                let _ = write!(written, "{id:x}");
            }
            _ => written.push_str(digits),
        }
        rest = after;
    }
    written.push_str(rest);
    written
}

fn word(metadata: &Metadata<'_>) -> &'static str {
    match level_of(metadata) {
        Some(Level::ERROR) if metadata.target() == FATAL => "fatal",
        Some(Level::ERROR) => "error",
        Some(Level::WARN) => "warn",
        Some(Level::INFO) => "info",
        _ => "debug",
    }
}

fn json_line(line: &mut String, event: &Event<'_>, now: SystemTime) {
    let metadata = event.metadata();
    let _ = write!(line, r#"{{"level":"{}","ts":""#, word(metadata));
    write_time(line, now);
    line.push_str(r#"","caller":""#);
    write_caller(line, metadata);
    line.push_str(r#"","msg":"#);
    let mut message = Message {
        line,
        is_found: false,
    };
    event.record(&mut message);
    if !message.is_found {
        line.push_str(r#""""#);
    }
    event.record(&mut Fields { line });
    line.push_str("}\n");
}

fn console_line(line: &mut String, event: &Event<'_>, now: SystemTime) {
    let metadata = event.metadata();
    write_time(line, now);
    let _ = write!(line, "\t{}\t", word(metadata));
    write_caller(line, metadata);
    line.push('\t');
    event.record(&mut Text { line });
    let start = line.len();
    line.push('{');
    event.record(&mut Fields { line });
    if line.len() == start + 1 {
        line.truncate(start);
    } else {
        // The first field came with a comma before it.
        line.replace_range(start..start + 2, "\t{");
        line.push('}');
    }
    line.push('\n');
}

/// The line that stands for lines that were dropped.
fn gap(format: Format, lost: u64) -> String {
    const CALLER: &str = concat!("server/logging.rs:", line!());
    const TEXT: &str = "lines are missing here: the log could not be written, or not fast enough";
    let mut time = String::new();
    write_time(&mut time, SystemTime::now());
    let line = match format {
        Format::Json => format!(
            r#"{{"level":"warn","ts":"{time}","caller":"{CALLER}","msg":"{TEXT}","lost":{lost}}}"#
        ),
        Format::Console => format!("{time}\twarn\t{CALLER}\t{TEXT}\t{{\"lost\":{lost}}}"),
    };
    line + "\n"
}

/// `2006-01-02T15:04:05.000000Z`, always in UTC.
fn write_time(line: &mut String, now: SystemTime) {
    let since = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let (days, seconds) = (since.as_secs() / 86_400, since.as_secs() % 86_400);
    let (year, month, day) = date(days);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    let micros = since.subsec_micros();
    let _ = write!(
        line,
        "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{micros:06}Z"
    );
}

/// The Gregorian date this many days after 1970-01-01. It is computed with years that begin in March: the leap day is
/// then the last day of its year.
fn date(days: u64) -> (u64, u64, u64) {
    let days = days + 719_468;
    let (era, day_of_era) = (days / 146_097, days % 146_097);
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 {
        month_from_march + 3
    } else {
        month_from_march - 9
    };
    (400 * era + year_of_era + u64::from(month <= 2), month, day)
}

/// The last two parts of the source file's path, as etcd shows them, without the `src` in between.
fn write_caller(line: &mut String, metadata: &Metadata<'_>) {
    let mut parts = metadata
        .file()
        .unwrap_or("unknown")
        .rsplit('/')
        .filter(|part| *part != "src");
    let name = parts.next().unwrap_or_default();
    if let Some(folder) = parts.next() {
        let _ = write!(line, "{folder}/");
    }
    let _ = write!(line, "{name}:{}", metadata.line().unwrap_or_default());
}

/// Finds the message and writes it as a JSON string.
struct Message<'a> {
    line: &'a mut String,
    is_found: bool,
}

impl Visit for Message<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.is_found = true;
            write_string(self.line, format_args!("{value:?}"));
        }
    }
}

/// Finds the message and writes it as it is.
struct Text<'a> {
    line: &'a mut String,
}

impl Visit for Text<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            let _ = write!(self.line, "{value:?}");
        }
    }
}

/// Writes everything but the message as JSON members, each after a comma.
struct Fields<'a> {
    line: &'a mut String,
}

impl Fields<'_> {
    fn key(&mut self, field: &Field) {
        self.line.push(',');
        write_string(
            self.line,
            format_args!("{}", field.name().replace('_', "-")),
        );
        self.line.push(':');
    }
}

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() != "message" {
            self.key(field);
            write_string(self.line, format_args!("{value:?}"));
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() != "message" {
            self.key(field);
            write_string(self.line, format_args!("{value}"));
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.key(field);
        let _ = write!(self.line, "{value}");
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.key(field);
        let _ = write!(self.line, "{value}");
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.key(field);
        // JSON has no NaN and no infinities.
        let _ = if value.is_finite() {
            write!(self.line, "{value}")
        } else {
            write!(self.line, "null")
        };
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.key(field);
        let _ = write!(self.line, "{value}");
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.key(field);
        write_string(self.line, format_args!("{value}"));
    }
}

/// Writes text as a JSON string, escaping on the way.
fn write_string(line: &mut String, text: fmt::Arguments<'_>) {
    struct Escaped<'a>(&'a mut String);
    impl fmt::Write for Escaped<'_> {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            for c in text.chars() {
                match c {
                    '"' => self.0.push_str("\\\""),
                    '\\' => self.0.push_str("\\\\"),
                    '\n' => self.0.push_str("\\n"),
                    '\r' => self.0.push_str("\\r"),
                    '\t' => self.0.push_str("\\t"),
                    c if c.is_control() => write!(self.0, "\\u{:04x}", u32::from(c))?,
                    c => self.0.push(c),
                }
            }
            Ok(())
        }
    }
    line.push('"');
    let _ = Escaped(line).write_fmt(text);
    line.push('"');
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
        /// All lines, once the queue has brought them.
        fn lines(&self, queue: &Queue) -> Vec<String> {
            queue.flush(Instant::now() + Duration::from_secs(30));
            let text = String::from_utf8(self.0.lock().clone()).unwrap();
            text.lines().map(str::to_owned).collect()
        }
    }

    /// The lines that `speak` logs.
    fn logged(level: LevelFilter, format: Format, speak: impl FnOnce()) -> Vec<String> {
        let captured = Captured::default();
        let lines = Lines::new(level, format, vec![Box::new(captured.clone())]).unwrap();
        let queue = lines.queues[0].clone();
        tracing::subscriber::with_default(tracing_subscriber::registry().with(lines), speak);
        captured.lines(&queue)
    }

    #[test]
    fn an_output_that_stalls_holds_up_nobody_and_says_later_how_many_lines_it_lost() {
        const LINES: usize = 5_000;
        for format in [Format::Json, Format::Console] {
            let captured = Captured::default();
            let stalled = captured.0.lock();
            let lines = Lines::new(LevelFilter::INFO, format, vec![Box::new(captured.clone())]);
            let lines = lines.unwrap();
            let queue = lines.queues[0].clone();
            let (done, is_done) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                let speak = || {
                    let much = "x".repeat(1_000);
                    for _ in 0..LINES {
                        tracing::info!("{much}");
                    }
                    tracing::error!(target: FATAL, "the end");
                };
                tracing::subscriber::with_default(
                    tracing_subscriber::registry().with(lines),
                    speak,
                );
                done.send(())
            });
            let waited = is_done.recv_timeout(Duration::from_secs(30));
            waited.expect("whoever logs does not wait for the output");
            drop(stalled);

            let written = captured.lines(&queue);
            assert!(written.last().unwrap().contains("the end"));
            let lost = |line: &String| {
                let (_, number) = line.split_once(r#""lost":"#)?;
                number.trim_end_matches('}').parse::<usize>().ok()
            };
            let gaps: Vec<usize> = written.iter().filter_map(lost).collect();
            assert!(!gaps.is_empty(), "there is no room for all of them");
            let came = written.len() - gaps.len();
            assert_eq!(came + gaps.iter().sum::<usize>(), LINES + 1);
        }
    }

    /// An output that has room for so many bytes.
    struct Disk(Captured, Arc<Mutex<usize>>);

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let mut room = self.1.lock();
            let taken = bytes.len().min(*room);
            if taken == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            *room -= taken;
            self.0.write(&bytes[..taken])
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_that_did_not_fit_on_the_disk_are_counted_once_there_is_room() {
        let (captured, room) = (Captured::default(), Arc::new(Mutex::new(10)));
        let disk = Disk(captured.clone(), room.clone());
        let lines = Lines::new(LevelFilter::INFO, Format::Json, vec![Box::new(disk)]).unwrap();
        let queue = lines.queues[0].clone();
        let speak = || {
            for _ in 0..3 {
                tracing::info!("too much");
            }
            captured.lines(&queue);
            *room.lock() = 10_000;
            tracing::info!("later");
        };
        tracing::subscriber::with_default(tracing_subscriber::registry().with(lines), speak);
        let written = captured.lines(&queue);
        let [torn, gap, later] = &written[..] else {
            panic!("{written:?}")
        };
        assert_eq!(torn.len(), 10);
        assert!(gap.ends_with(r#""lost":3}"#), "{gap}");
        assert!(later.contains("later"), "{later}");
    }

    #[test]
    fn an_error_is_printed_with_its_causes() {
        let error = store::log::LogError::Io {
            doing: "read",
            file: "wal/1.log".to_owned(),
            source: io::ErrorKind::PermissionDenied.into(),
        };
        let told = chain(&error);
        assert!(told.starts_with("cannot read wal/1.log; "), "{told}");
        assert!(told.ends_with(": permission denied"), "{told}");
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
        let parsed: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(parsed["msg"], "it \u{1}works");
        assert_eq!(parsed["name"], "a\"b\n");
        assert_eq!(parsed["count"], 3);
        assert_eq!(parsed["is-on"], true);
        assert_eq!(parsed["took"], "5ms");
        let caller = parsed["caller"].as_str().unwrap();
        assert!(caller.starts_with("server/logging.rs:"), "{caller}");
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
    fn libraries_are_one_level_quieter() {
        let speak = || {
            tracing::debug!(target: "openraft::core", "chatter");
            debug!("a detail of the node");
            tracing::info!(target: "openraft::core", "notice");
            tracing::warn!(target: "openraft::core", "problem");
        };
        let at_info = logged(LevelFilter::INFO, Format::Json, speak);
        assert_eq!(at_info.len(), 1);
        assert!(at_info[0].contains("problem"));
        let at_debug = logged(LevelFilter::DEBUG, Format::Json, speak);
        assert_eq!(at_debug.len(), 3);
        assert!(at_debug[0].starts_with(r#"{"level":"debug""#) && at_debug[0].contains("detail"));
        assert!(at_debug[1].starts_with(r#"{"level":"debug""#) && at_debug[1].contains("notice"));
    }

    #[test]
    fn members_are_named_in_hexadecimal_by_libraries_too() {
        let id = u64::MAX - 1;
        let lines = logged(LevelFilter::INFO, Format::Json, || {
            tracing::warn!(target: "openraft::core", number = id, to = %id, "{id} has 1500 entries");
        });
        assert!(
            lines[0].contains("fffffffffffffffe has 1500 entries"),
            "{lines:?}"
        );
        let parsed: serde_json::Value = serde_json::from_str(&lines[0]).unwrap();
        assert_eq!(parsed["to"], "fffffffffffffffe");
        assert_eq!(parsed["number"], id);
    }

    #[test]
    fn the_console_form_is_one_line_of_text() {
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
    fn timestamps_are_right_on_leap_days_and_at_year_ends() {
        let at = |seconds| {
            let mut line = String::new();
            write_time(
                &mut line,
                UNIX_EPOCH + Duration::from_secs(seconds) + Duration::from_micros(42),
            );
            line
        };
        assert_eq!(at(0), "1970-01-01T00:00:00.000042Z");
        assert_eq!(at(951_827_696), "2000-02-29T12:34:56.000042Z");
        assert_eq!(at(1_767_225_599), "2025-12-31T23:59:59.000042Z");
        assert_eq!(at(4_107_542_400), "2100-03-01T00:00:00.000042Z");
    }

    #[test]
    fn the_error_names_a_log_file_that_cannot_be_opened() {
        let options = Options::new("info", "json", &["/nonexistent/dir/log".to_owned()]);
        let error = start(&options).unwrap_err().to_string();
        assert!(error.contains("/nonexistent/dir/log"), "{error}");
    }
}

//! One node as a process of its own.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use holdfast_net::dialer::Dialer;
use holdfast_proto::etcd::etcdserverpb::StatusResponse;
use rustix::process::{Pid, Signal, kill_process};

use super::folder::Folder;
use super::{Failure, STOP_PATIENCE};
use crate::commands::status::ask::{Endpoint, Silence};
use crate::commands::status::{role, size};

/// How long a node may take to say how it is.
const PATIENCE: Duration = Duration::from_secs(1);

/// The longest log line that is worth showing.
const LONGEST_LINE: u64 = 64 << 10;

/// The flags for TLS, and the files among the certificates. The flags for peers begin with `peer-`.
const TLS: [(&str, &str); 3] = [
    ("cert-file", "member.crt"),
    ("key-file", "member.key"),
    ("trusted-ca-file", "ca.crt"),
];

/// One node: how to start it, how it runs and how it is.
pub(super) struct Process {
    pub(super) name: String,
    /// Where clients connect, as `host:port`.
    pub(super) client: String,
    peer: String,
    api: String,
    /// Whether clients connect with TLS.
    has_tls: bool,
    /// The certificates for peers, if they use TLS.
    peer_certificates: Option<PathBuf>,
    /// Whether it serves the resource API.
    has_api: bool,
    /// The certificates, which all nodes share.
    certificates: PathBuf,
    data_dir: PathBuf,
    log: PathBuf,
    /// A file that is there when somebody asks for a restart.
    request: PathBuf,
    endpoint: Endpoint,
    child: Option<Child>,
    /// What it said when it was last asked.
    answer: Option<Result<StatusResponse, Silence>>,
    has_answered: bool,
    /// Whether it has told where clients reach each member.
    knows_all: bool,
    /// When it was told to end, if it is to start again after that.
    restarts_since: Option<Instant>,
}

fn url(has_tls: bool, address: &str) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    format!("{scheme}://{address}")
}

impl Process {
    /// The node at a place, which does not run yet.
    pub(super) fn new(folder: &Folder, place: u16, name: &str) -> Self {
        let [client, peer, api] = folder.plan().ports(place);
        let client = format!("127.0.0.1:{client}");
        Self {
            name: name.to_owned(),
            peer: format!("127.0.0.1:{peer}"),
            api: format!("127.0.0.1:{api}"),
            has_tls: folder.plan().tls,
            peer_certificates: if folder.plan().peer_ca {
                Some(folder.peer_certificates())
            } else {
                folder.plan().tls.then(|| folder.certificates())
            },
            has_api: !folder.plan().etcd_only,
            certificates: folder.certificates(),
            data_dir: folder.data_dir(name),
            log: folder.log(name),
            request: folder.request(name),
            endpoint: Endpoint::new("", &Dialer::default(), PATIENCE),
            client,
            child: None,
            answer: None,
            has_answered: false,
            knows_all: false,
            restarts_since: None,
        }
    }

    /// Fails if somebody else has one of its ports.
    pub(super) fn check_ports(&self) -> Result<(), Failure> {
        for address in [&self.client, &self.peer, &self.api] {
            TcpListener::bind(address).map_err(|error| {
                format!(
                    "cannot use {address} for {}: {error}; another etcd or holdfast may run there: end it, or choose \
                     other ports with --base-port (and another --data-dir)",
                    self.name
                )
            })?;
        }
        Ok(())
    }

    /// Sets how to ask the node how it is.
    pub(super) fn ask_by(&mut self, dialer: &Dialer) {
        self.endpoint = Endpoint::new(&self.client_url(), dialer, PATIENCE);
    }

    fn peer_url(&self) -> String {
        url(self.peer_certificates.is_some(), &self.peer)
    }

    /// Where clients connect.
    pub(super) fn client_url(&self) -> String {
        url(self.has_tls, &self.client)
    }

    /// `n1=https://127.0.0.1:2380`.
    pub(super) fn initial_cluster(&self) -> String {
        format!("{}={}", self.name, self.peer_url())
    }

    /// Starts the node. `initial_cluster` lists the members as for `--initial-cluster`.
    pub(super) fn start(&mut self, initial_cluster: &str) -> Result<(), Failure> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.map_err(|error| format!("cannot write {}: {error}", self.log.display()))?;
        let mut command = Command::new(std::env::current_exe()?);
        // Variables that are set here are meant for a single node, not for all of these.
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(variable);
            }
        }
        command.env_remove("NOTIFY_SOCKET");
        let (client, peer) = (self.client_url(), self.peer_url());
        let client_certificates = self.has_tls.then_some(&self.certificates);
        for (prefix, folder) in [
            ("", client_certificates),
            ("peer-", self.peer_certificates.as_ref()),
        ] {
            let Some(folder) = folder else { continue };
            for (flag, file) in TLS {
                command
                    .arg(format!("--{prefix}{flag}"))
                    .arg(folder.join(file));
            }
            command.arg(format!("--{prefix}client-cert-auth"));
        }
        if self.peer_certificates.is_none() {
            // The members' addresses are fixed in their data. Each logs a warning.
            command.arg("--insecure-peers");
        }
        if self.has_api {
            command
                .args(["--listen-api-urls", &format!("https://{}", self.api)])
                .arg("--api-cert-dir")
                .arg(&self.certificates);
        }
        command
            .args(["--name", &self.name, "--data-dir"])
            .arg(&self.data_dir)
            .args(["--listen-client-urls", &client])
            .args(["--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer])
            .args(["--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", initial_cluster])
            .args(["--initial-cluster-token", "holdfast-dev"])
            .arg("--end-with-stdin")
            // Nothing is written to this pipe. It closes when this process ends, in whatever way.
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C at the terminal is for this process, which ends the nodes in order.
            .process_group(0);
        let child = command
            .spawn()
            .map_err(|error| format!("cannot start {}: {error}", self.name))?;
        self.child = Some(child);
        self.has_answered = false;
        Ok(())
    }

    /// Ends the node, if it runs, and starts it again. The second call kills it.
    pub(super) fn restart(&mut self) {
        if self.restarts_since.is_some() {
            return self.signal(Signal::KILL);
        }
        self.signal(Signal::TERM);
        // A node that was paused cannot end.
        self.signal(Signal::CONT);
        self.restarts_since = Some(Instant::now());
    }

    /// Kills the node if it is to restart, and takes too long to end.
    pub(super) fn hurry(&self) {
        if self
            .restarts_since
            .is_some_and(|since| since.elapsed() > STOP_PATIENCE)
        {
            self.signal(Signal::KILL);
        }
    }

    /// Whether it has ended and is to start again.
    pub(super) fn is_to_start(&self) -> bool {
        self.restarts_since.is_some() && self.child.is_none()
    }

    /// Whether there is a new request for a restart.
    pub(super) fn is_asked_for(&self) -> bool {
        self.restarts_since.is_none() && self.request.exists()
    }

    /// Forgets requests for a restart, since they are done.
    pub(super) fn forget_requests(&mut self) {
        self.restarts_since = None;
        // Usually there is no such file.
        let _ = fs::remove_file(&self.request);
    }

    /// Its process, while it runs.
    pub(super) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Whether it has ended since it was last looked at, and how.
    pub(super) fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        let Some(child) = &mut self.child else {
            return Ok(None);
        };
        let ended = child.try_wait()?;
        if ended.is_some() {
            self.child = None;
            self.answer = None;
        }
        Ok(ended)
    }

    /// Asks it how it is, if it runs.
    pub(super) async fn ask(&mut self) {
        if self.child.is_some() {
            let answer = self.endpoint.status().await;
            self.has_answered |= answer.is_ok();
            if answer.is_ok() && !self.knows_all {
                let members = self.endpoint.members().await.unwrap_or_default();
                // One that was added, but never started, has no name.
                self.knows_all = members
                    .iter()
                    .all(|member| member.name.is_empty() || !member.client_urls.is_empty());
            }
            self.answer = Some(answer);
        }
    }

    /// What it said when it was last asked.
    pub(super) fn status(&self) -> Option<&StatusResponse> {
        self.answer.as_ref()?.as_ref().ok()
    }

    /// Whether it knows where clients reach each member. Only then can a command that is given one address ask all of them.
    pub(super) fn knows_all(&self) -> bool {
        self.knows_all
    }

    /// What it is, in a word or two.
    pub(super) fn role(&self) -> &'static str {
        match &self.answer {
            _ if self.child.is_none() => "ended",
            Some(Ok(status)) => role(Some(status)),
            _ if self.has_answered => "no answer",
            _ => "starting",
        }
    }

    /// What else there is to say.
    pub(super) fn remark(&self) -> String {
        match &self.answer {
            Some(Ok(status)) => status.errors.join("; "),
            Some(Err(silence)) if self.has_answered => silence.to_string(),
            _ => String::new(),
        }
    }

    /// Term, index, and size, as far as they are known.
    pub(super) fn figures(&self) -> [String; 3] {
        match self.status() {
            Some(status) => [
                status.raft_term.to_string(),
                status.raft_applied_index.to_string(),
                size(status.db_size),
            ],
            None => ["-"; 3].map(str::to_owned),
        }
    }

    /// Sends it a signal, if it runs.
    pub(super) fn signal(&self, signal: Signal) {
        if let Some(child) = &self.child {
            // It may have ended a moment ago.
            let _ = kill_process(Pid::from_child(child), signal);
        }
    }

    /// The last line of its log, in words.
    pub(super) fn last_words(&self) -> String {
        let log = self.log.display();
        match last_line(&self.log) {
            Ok(line) if line.is_empty() => format!("Its log, {log}, is empty."),
            Ok(line) => format!("The last line of {log}: {}", words(&line)),
            Err(error) => format!("Its log, {log}, cannot be read: {error}"),
        }
    }
}

/// Leaves no node running if this process cannot go on.
impl Drop for Process {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn last_line(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let len = file.metadata()?.len();
    file.seek(SeekFrom::Start(len.saturating_sub(LONGEST_LINE)))?;
    let mut end = Vec::new();
    file.take(LONGEST_LINE).read_to_end(&mut end)?;
    let end = String::from_utf8_lossy(&end);
    let last = end.lines().rfind(|line| !line.trim().is_empty());
    Ok(last.unwrap_or_default().to_owned())
}

/// The part of a log line that is for people.
fn words(line: &str) -> String {
    let Ok(serde_json::Value::Object(fields)) = serde_json::from_str(line) else {
        return line.to_owned();
    };
    let text = |name: &str| fields.get(name).and_then(serde_json::Value::as_str);
    let Some(message) = text("msg") else {
        return line.to_owned();
    };
    let why = text("error").or_else(|| text("reason"));
    match why {
        Some(why) => format!("{message}: {why}"),
        None => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_of_a_log_is_shown_as_plain_text() {
        let folder = tempfile::TempDir::new().unwrap();
        let path = folder.path().join("log");
        let line = r#"{"level":"fatal","ts":"x","msg":"cannot start","error":"cannot listen"}"#;
        fs::write(&path, format!("{}\n{line}\n\n", "x".repeat(100_000))).unwrap();
        assert_eq!(
            words(&last_line(&path).unwrap()),
            "cannot start: cannot listen"
        );
        fs::write(&path, "").unwrap();
        assert_eq!(last_line(&path).unwrap(), "");
        assert_eq!(
            words("memory allocation failed"),
            "memory allocation failed"
        );
        assert_eq!(words(r#"{"msg":"stopped"}"#), "stopped");
    }
}

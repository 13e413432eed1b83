//! The child process of one node.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use holdfast_net::dialer::Dialer;
use holdfast_proto::etcd::etcdserverpb::StatusResponse;
use rustix::process::{Pid, Signal, kill_process};

use super::dir::DevDir;
use super::{BoxError, STOP_TIMEOUT};
use crate::cli::status::size;
use crate::probe::{Endpoint, EndpointError, role};

/// The timeout of a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest log line that is shown.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// The TLS flags and their files in the certificate directory. The peer flags have the prefix `peer-`.
const TLS_FILES: [(&str, &str); 3] = [
    ("cert-file", "member.crt"),
    ("key-file", "member.key"),
    ("trusted-ca-file", "ca.crt"),
];

/// A node's configuration, process and last known status.
pub(super) struct Process {
    pub(super) name: String,
    /// The client address, as `host:port`.
    pub(super) client: String,
    /// The advertised peer address, on which the proxy listens.
    pub(super) peer: String,
    /// The address on which the node itself listens for peers.
    pub(super) peer_listen: SocketAddr,
    api: String,
    /// Whether clients connect with TLS.
    has_tls: bool,
    /// The peer certificate directory.
    peer_certificates: PathBuf,
    /// Whether the node serves the Kubernetes API.
    has_api: bool,
    /// The certificate directory that all nodes share.
    certificates: PathBuf,
    data_dir: PathBuf,
    log: PathBuf,
    /// Exists while a restart is requested.
    restart_file: PathBuf,
    endpoint: Endpoint,
    child: Option<Child>,
    /// The result of the last status request.
    last_status: Option<Result<StatusResponse, EndpointError>>,
    has_responded: bool,
    /// Whether the node has listed the client URLs of all members.
    knows_client_urls: bool,
    /// When the node was signalled to exit, if a restart is pending.
    restart_began: Option<Instant>,
}

fn url(has_tls: bool, address: &str) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    format!("{scheme}://{address}")
}

impl Process {
    /// Creates the node with this index, without starting it.
    pub(super) fn new(dir: &DevDir, index: u16, name: &str) -> Self {
        let [client, peer, api, peer_listen] = dir.topology().ports(index);
        let client = format!("127.0.0.1:{client}");
        Self {
            name: name.to_owned(),
            peer: format!("127.0.0.1:{peer}"),
            peer_listen: ([127, 0, 0, 1], peer_listen).into(),
            api: format!("127.0.0.1:{api}"),
            has_tls: dir.topology().tls,
            peer_certificates: dir.peer_certificates(),
            has_api: !dir.topology().etcd_only,
            certificates: dir.certificates(),
            data_dir: dir.data_dir(name),
            log: dir.log(name),
            restart_file: dir.restart_file(name),
            endpoint: Endpoint::new("", &Dialer::default(), STATUS_TIMEOUT),
            client,
            child: None,
            last_status: None,
            has_responded: false,
            knows_client_urls: false,
            restart_began: None,
        }
    }

    /// Fails if one of the node's ports is in use.
    pub(super) fn check_ports(&self) -> Result<(), BoxError> {
        for address in [
            &self.client,
            &self.peer,
            &self.api,
            &self.peer_listen.to_string(),
        ] {
            TcpListener::bind(address).map_err(|error| {
                format!(
                    "cannot use {address} for {}: {error}; another etcd or holdfast may be using it: stop it, or choose \
                     other ports with --base-port (and another --data-dir)",
                    self.name
                )
            })?;
        }
        Ok(())
    }

    /// Sets the dialer for status requests.
    pub(super) fn set_dialer(&mut self, dialer: &Dialer) {
        self.endpoint = Endpoint::new(&self.client_url(), dialer, STATUS_TIMEOUT);
    }

    fn peer_url(&self) -> String {
        url(true, &self.peer)
    }

    pub(super) fn client_url(&self) -> String {
        url(self.has_tls, &self.client)
    }

    /// Returns the node's entry in `--initial-cluster`, such as `n1=https://127.0.0.1:2380`.
    pub(super) fn initial_cluster(&self) -> String {
        format!("{}={}", self.name, self.peer_url())
    }

    /// Starts the node. `initial_cluster` is the value of `--initial-cluster`. Returns the process ID.
    pub(super) fn start(&mut self, initial_cluster: &str) -> Result<u32, BoxError> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.map_err(|error| format!("cannot write {}: {error}", self.log.display()))?;
        let mut command = Command::new(std::env::current_exe()?);
        // Inherited variables are meant for a single node, not for all nodes of this cluster.
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(variable);
            }
        }
        command.env_remove("NOTIFY_SOCKET");
        let (client, peer) = (self.client_url(), self.peer_url());
        let client_certificates = self.has_tls.then_some(&self.certificates);
        for (prefix, dir) in [
            ("", client_certificates),
            ("peer-", Some(&self.peer_certificates)),
        ] {
            let Some(dir) = dir else { continue };
            for (flag, file) in TLS_FILES {
                command.arg(format!("--{prefix}{flag}")).arg(dir.join(file));
            }
            command.arg(format!("--{prefix}client-cert-auth"));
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
            .args([
                "--listen-peer-urls",
                &url(true, &self.peer_listen.to_string()),
            ])
            .args(["--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", initial_cluster])
            .args(["--initial-cluster-token", "holdfast-dev"])
            .arg("--end-with-stdin")
            // Nothing is written to this pipe. It closes when this process exits, for whatever reason.
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C must reach only this process, which shuts the nodes down gracefully.
            .process_group(0);
        let child = command
            .spawn()
            .map_err(|error| format!("cannot start {}: {error}", self.name))?;
        self.has_responded = false;
        Ok(self.child.insert(child).id())
    }

    /// Terminates the node, if it is running, and schedules a restart. A second call kills it.
    pub(super) fn restart(&mut self) {
        if self.restart_began.is_some() {
            return self.signal(Signal::KILL);
        }
        self.signal(Signal::TERM);
        // A stopped process cannot handle SIGTERM.
        self.signal(Signal::CONT);
        self.restart_began = Some(Instant::now());
    }

    /// Kills the node if a restart is pending and it takes too long to exit.
    pub(super) fn kill_if_overdue(&self) {
        if self
            .restart_began
            .is_some_and(|since| since.elapsed() > STOP_TIMEOUT)
        {
            self.signal(Signal::KILL);
        }
    }

    /// Returns whether the node has exited and a restart is pending.
    pub(super) fn should_start(&self) -> bool {
        self.restart_began.is_some() && self.child.is_none()
    }

    /// Returns whether there is a new restart request.
    pub(super) fn is_restart_requested(&self) -> bool {
        self.restart_began.is_none() && self.restart_file.exists()
    }

    /// Marks the restart request as completed.
    pub(super) fn clear_restart_request(&mut self) {
        self.restart_began = None;
        // Usually the file does not exist.
        let _ = fs::remove_file(&self.restart_file);
    }

    /// The process ID, while the node is running.
    pub(super) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns the exit status if the process has exited since the last call.
    pub(super) fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        let Some(child) = &mut self.child else {
            return Ok(None);
        };
        let status = child.try_wait()?;
        if status.is_some() {
            self.child = None;
            self.last_status = None;
        }
        Ok(status)
    }

    /// Requests the node's status, if it is running.
    pub(super) async fn poll_status(&mut self) {
        if self.child.is_some() {
            let last_status = self.endpoint.status().await;
            self.has_responded |= last_status.is_ok();
            if last_status.is_ok() && !self.knows_client_urls {
                let members = self.endpoint.members().await.unwrap_or_default();
                // A member that was added but never started has no name.
                self.knows_client_urls = members
                    .iter()
                    .all(|member| member.name.is_empty() || !member.client_urls.is_empty());
            }
            self.last_status = Some(last_status);
        }
    }

    /// The last status response.
    pub(super) fn status(&self) -> Option<&StatusResponse> {
        self.last_status.as_ref()?.as_ref().ok()
    }

    /// Returns whether the node knows the client URLs of all members. Only then does `--cluster` find them all from one
    /// endpoint.
    pub(super) fn knows_client_urls(&self) -> bool {
        self.knows_client_urls
    }

    /// Returns the node's Raft role, or the reason that it has none.
    pub(super) fn role(&self) -> &'static str {
        match &self.last_status {
            _ if self.child.is_none() => "exited",
            Some(Ok(status)) => role(Some(status)),
            _ if self.has_responded => "unreachable",
            _ => "starting",
        }
    }

    /// Returns the node's alarms, or the error of the last status request.
    pub(super) fn error_message(&self) -> String {
        match &self.last_status {
            Some(Ok(status)) => status.errors.join("; "),
            Some(Err(error)) if self.has_responded => error.to_string(),
            _ => String::new(),
        }
    }

    /// Returns the term, applied index and database size, or dashes if they are unknown.
    pub(super) fn status_cells(&self) -> [String; 3] {
        match self.status() {
            Some(status) => [
                status.raft_term.to_string(),
                status.raft_applied_index.to_string(),
                size(status.db_size),
            ],
            None => ["-"; 3].map(str::to_owned),
        }
    }

    /// Sends a signal to the node, if it is running.
    pub(super) fn signal(&self, signal: Signal) {
        if let Some(child) = &self.child {
            // It may have just exited.
            let _ = kill_process(Pid::from_child(child), signal);
        }
    }

    /// Describes the last line of the node's log.
    pub(super) fn last_log_message(&self) -> String {
        let log = self.log.display();
        match last_line(&self.log) {
            Ok(line) if line.is_empty() => format!("Its log, {log}, is empty."),
            Ok(line) => format!("The last line of {log}: {}", log_message(&line)),
            Err(error) => format!("Its log, {log}, cannot be read: {error}"),
        }
    }
}

/// Kills the node, so that none is left running if this process fails.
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
    file.seek(SeekFrom::Start(len.saturating_sub(MAX_LINE_BYTES)))?;
    let mut end = Vec::new();
    file.take(MAX_LINE_BYTES).read_to_end(&mut end)?;
    let end = String::from_utf8_lossy(&end);
    let last = end.lines().rfind(|line| !line.trim().is_empty());
    Ok(last.unwrap_or_default().to_owned())
}

/// Extracts the message and the error from a JSON log line.
fn log_message(line: &str) -> String {
    let Ok(serde_json::Value::Object(fields)) = serde_json::from_str(line) else {
        return line.to_owned();
    };
    let field = |name: &str| fields.get(name).and_then(serde_json::Value::as_str);
    let Some(message) = field("msg") else {
        return line.to_owned();
    };
    let cause = field("error").or_else(|| field("reason"));
    match cause {
        Some(cause) => format!("{message}: {cause}"),
        None => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_of_a_log_is_shown_as_plain_text() {
        let dir = tempfile::TempDir::new().unwrap();
        let path = dir.path().join("log");
        let line = r#"{"level":"fatal","ts":"x","msg":"cannot start","error":"cannot listen"}"#;
        fs::write(&path, format!("{}\n{line}\n\n", "x".repeat(100_000))).unwrap();
        assert_eq!(
            log_message(&last_line(&path).unwrap()),
            "cannot start: cannot listen"
        );
        fs::write(&path, "").unwrap();
        assert_eq!(last_line(&path).unwrap(), "");
        assert_eq!(
            log_message("memory allocation failed"),
            "memory allocation failed"
        );
        assert_eq!(log_message(r#"{"msg":"stopped"}"#), "stopped");
    }
}

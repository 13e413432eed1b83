//! Starts and stops the servers under test, with the same flags, on loopback and on fresh data.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use rustix::process::Signal;
use tokio::runtime::Builder;

use crate::process::Usage;
use crate::servers::{ChildProcess, ServerArgs, ServerSpec, Start, program, tools};
use crate::wire::Endpoint;
use crate::{load, wire};

/// Timeout for a server to start or stop.
pub(crate) const SERVER_TIMEOUT: Duration = Duration::from_secs(120);
/// Interval between readiness checks. They use well under 1 % of the CPU.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The server under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ServerKind {
    Holdfast,
    Etcd,
    /// Holdfast's Kubernetes API.
    #[value(skip)]
    Api,
    /// The etcd client port of a Holdfast that also serves the Kubernetes API.
    #[value(skip)]
    EtcdPort,
}

impl ServerKind {
    /// The servers that most subcommands compare.
    pub(crate) const BOTH: [ServerKind; 2] = [ServerKind::Holdfast, ServerKind::Etcd];
    /// The names of [`Self::BOTH`].
    pub(crate) const NAMES: [&str; 2] = ["holdfast", "etcd"];

    /// The name on the command line and in results.
    pub(crate) fn name(self) -> &'static str {
        match self {
            ServerKind::Holdfast => "holdfast",
            ServerKind::Etcd => "etcd",
            ServerKind::Api => "API",
            ServerKind::EtcdPort => "etcd port",
        }
    }

    /// Returns the server's binary. Holdfast's is `--holdfast`, or else the one in this program's directory.
    pub(crate) fn binary(self, args: &ServerArgs) -> Result<PathBuf> {
        if self == ServerKind::Etcd {
            return tools::etcd();
        }
        let binary = match &args.holdfast {
            Some(binary) => binary.clone(),
            None => std::env::current_exe()?.with_file_name("holdfast"),
        };
        ensure!(
            binary.is_file(),
            "no binary at {}: build it (`make bench` does), or specify one with --holdfast",
            binary.display()
        );
        Ok(binary)
    }
}

/// A server with its own ports and data directory. Killed when dropped.
pub(crate) struct Server {
    spec: ServerSpec,
    dir: PathBuf,
    client: SocketAddr,
    peer: SocketAddr,
    /// The plaintext and TLS addresses of the Kubernetes API, if it is enabled.
    api: Option<[SocketAddr; 2]>,
    arguments: Vec<String>,
    program: ChildProcess,
}

impl Start for Server {
    fn start(spec: &ServerSpec, dir: &Path, flags: &[String]) -> Result<Server> {
        let [client, peer, api, tls] = free_addresses()?;
        let has_api = matches!(spec.kind, ServerKind::Api | ServerKind::EtcdPort);
        let mut arguments = Vec::new();
        if has_api {
            // Include a TLS listener, so that startup generates certificates as it does in normal use.
            arguments.push(format!("--listen-api-urls=http://{api},https://{tls}"));
        }
        if spec.kind == ServerKind::Etcd {
            arguments.push(format!("--initial-advertise-peer-urls=http://{peer}"));
            arguments.push(format!("--initial-cluster=default=http://{peer}"));
        }
        arguments.extend_from_slice(flags);
        let mut server = Server::spawn(spec, dir, [client, peer], arguments)?;
        server.api = has_api.then_some([api, tls]);
        server.wait_until_serving(None)?;
        Ok(server)
    }

    fn log_tail(&self) -> String {
        self.program.log_tail()
    }
}

impl Server {
    /// Starts a server on the given client and peer addresses, without waiting for it.
    pub(crate) fn spawn(
        spec: &ServerSpec,
        dir: &Path,
        [client, peer]: [SocketAddr; 2],
        arguments: Vec<String>,
    ) -> Result<Server> {
        fs::create_dir_all(dir).with_context(|| format!("creating {}", dir.display()))?;
        let program = spawn(spec, dir, [client, peer], &arguments)?;
        Ok(Server {
            spec: spec.clone(),
            dir: dir.to_owned(),
            client,
            peer,
            api: None,
            arguments,
            program,
        })
    }

    /// Returns the client endpoint.
    pub(crate) fn endpoint(&self) -> Endpoint {
        match self.api {
            Some([api, _]) if self.spec.kind == ServerKind::Api => api.into(),
            _ => self.spec.endpoint(self.client),
        }
    }

    /// Returns the plaintext address of the Kubernetes API.
    pub(crate) fn plain_api(&self) -> Result<SocketAddr> {
        let [plain, _] = self.api.context("this server has no Kubernetes API")?;
        Ok(plain)
    }

    /// Returns the TLS address of the Kubernetes API.
    pub(crate) fn tls_api(&self) -> Result<SocketAddr> {
        let [_, tls] = self.api.context("this server has no Kubernetes API")?;
        Ok(tls)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.program.pid()
    }

    /// Returns the resident memory.
    pub(crate) fn megabytes(&self) -> Result<f64> {
        Ok(Usage::for_pid(self.pid())?.rss_kib as f64 * 1024.0 / 1e6)
    }

    /// Stops the server with `signal` and restarts it on the same data. Returns the time from process start until a
    /// linearizable get finds the first preloaded key.
    pub(crate) fn restart(&mut self, signal: Signal) -> Result<Duration> {
        self.stop(signal)?;
        let begin = Instant::now();
        self.respawn()?;
        self.wait_until_serving(Some(1))?;
        Ok(begin.elapsed())
    }

    /// Restarts an exited server on the same data, without waiting for it.
    pub(crate) fn respawn(&mut self) -> Result<()> {
        let ports = [self.client, self.peer];
        self.program = spawn(&self.spec, &self.dir, ports, &self.arguments)?;
        Ok(())
    }

    /// Sends a signal, and does not wait for its effect.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        self.program.signal(signal)
    }

    pub(crate) fn has_exited(&mut self) -> Result<bool> {
        Ok(self.program.exit_status()?.is_some())
    }

    /// Holds all syncs of the server for this long.
    pub(crate) fn stall_syncs(&self, duration: Duration) -> Result<()> {
        let mut command = program::command("strace".as_ref())?;
        command.args([
            "-f",
            "-qq",
            "-o",
            "/dev/null",
            "-e",
            "trace=fsync,fdatasync",
            "-p",
            &self.pid().to_string(),
        ]);
        command.args([
            "-e",
            &format!(
                "inject=fsync,fdatasync:delay_enter={}",
                duration.as_micros()
            ),
        ]);
        let mut strace = ChildProcess::start("strace", command, self.dir.join("strace.log"))?;
        std::thread::sleep(duration);
        // When it is killed, the server continues.
        strace.check()
    }

    /// Sends a signal, and waits until the server has exited.
    pub(crate) fn stop(&mut self, signal: Signal) -> Result<()> {
        self.signal(signal)?;
        let deadline = Instant::now() + SERVER_TIMEOUT;
        while !self.has_exited()? {
            ensure!(
                Instant::now() < deadline,
                "{} did not exit within {SERVER_TIMEOUT:?}",
                self.spec.kind.name()
            );
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Waits until a linearizable get succeeds and the Kubernetes API, if enabled, is ready. `expected` is the number
    /// of keys that the get must find.
    pub(crate) fn wait_until_serving(&mut self, expected: Option<u32>) -> Result<()> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let deadline = Instant::now() + SERVER_TIMEOUT;
        loop {
            let attempt = runtime.block_on(async {
                let attempt = async {
                    if let Some([api, _]) = self.api {
                        let ready = http::Request::get(format!("http://{api}/readyz")).body(())?;
                        let mut channel = wire::connect(api.into()).await?;
                        channel.send_http(ready, Bytes::new()).await?;
                    }
                    load::probe(self.spec.endpoint(self.client)).await
                };
                // A starting server may accept a connection without responding.
                tokio::time::timeout(Duration::from_secs(5), attempt)
                    .await
                    .context("no response")?
            });
            let error = match attempt {
                Ok(found) if expected.is_none_or(|expected| expected == found) => return Ok(()),
                Ok(found) => bail!(
                    "{} lost keys in a restart: found {found}",
                    self.spec.kind.name()
                ),
                Err(error) => error,
            };
            self.program.check()?;
            if Instant::now() > deadline {
                let tail = self.log_tail();
                return Err(error).with_context(|| {
                    format!(
                        "{} is not ready after {SERVER_TIMEOUT:?}; last log lines:\n{tail}",
                        self.spec.kind.name()
                    )
                });
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Allocates loopback addresses that stay reserved for the caller, even while its server is down.
pub(crate) fn free_addresses<const COUNT: usize>() -> Result<[SocketAddr; COUNT]> {
    let mut port = holdfast_testkit::free_ports(u16::try_from(COUNT)?)? - 1;
    Ok([(); COUNT].map(|()| {
        port += 1;
        (Ipv4Addr::LOCALHOST, port).into()
    }))
}

fn spawn(
    spec: &ServerSpec,
    dir: &Path,
    [client, peer]: [SocketAddr; 2],
    arguments: &[String],
) -> Result<ChildProcess> {
    let command_line = spec.delays.command_line(&spec.binary);
    let mut command = program::command(command_line[0].as_ref())?;
    command.args(&command_line[1..]);
    let client_url = spec.endpoint(client).url();
    command.arg("--data-dir").arg(dir.join("data"));
    command.arg(format!("--listen-client-urls={client_url}"));
    command.arg(format!("--advertise-client-urls={client_url}"));
    command.arg(format!("--listen-peer-urls=http://{peer}"));
    command.arg("--log-level=error");
    // An environment variable, because etcd and older Holdfast versions would reject the flag.
    command.env("HOLDFAST_INSECURE_PEERS", "true");
    if let Some(certificates) = &spec.certificates {
        command.args(certificates.flags());
    }
    if spec.kind == ServerKind::Etcd {
        // A minute of puts exceeds the default of 2 GiB on a fast machine.
        command.arg("--quota-backend-bytes=8589934592");
    }
    command.args(arguments);
    ChildProcess::start(spec.kind.name(), command, dir.join("log"))
}

#[cfg(test)]
mod tests {
    use super::free_addresses;

    #[test]
    fn no_port_is_allocated_twice() {
        let addresses: [_; 6] = free_addresses().unwrap();
        let mut ports = addresses.map(|address| address.port()).to_vec();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 6);
    }
}

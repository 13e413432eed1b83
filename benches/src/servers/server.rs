//! Starts and ends the servers that are compared: same flags, loopback only, fresh data, no child left behind.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use rustix::process::Signal;
use tokio::runtime::Builder;

use crate::process::Usage;
use crate::servers::{Program, ServerArgs, Side, Start, program, tools};
use crate::wire::Endpoint;
use crate::{load, wire};

/// Longest time that a server may take to start or to end.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);
/// Time between two checks whether a server answers yet. The checks cost the machine well under 1 %.
const POLL: Duration = Duration::from_millis(2);

/// What can be measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Kind {
    Holdfast,
    Etcd,
    /// The resource API of this project's server.
    #[value(skip)]
    Api,
    /// The port for etcd's clients of a server that has the resource API, too.
    #[value(skip)]
    EtcdPort,
}

impl Kind {
    /// What most commands compare.
    pub(crate) const BOTH: [Kind; 2] = [Kind::Holdfast, Kind::Etcd];
    /// Their names.
    pub(crate) const NAMES: [&str; 2] = ["holdfast", "etcd"];

    /// The name on the command line and in results.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Holdfast => "holdfast",
            Kind::Etcd => "etcd",
            Kind::Api => "API",
            Kind::EtcdPort => "etcd port",
        }
    }

    /// The server's binary. Holdfast's is `--holdfast`, or else the one in this program's directory.
    pub(crate) fn binary(self, args: &ServerArgs) -> Result<PathBuf> {
        if self == Kind::Etcd {
            return tools::etcd();
        }
        let binary = match &args.holdfast {
            Some(binary) => binary.clone(),
            None => std::env::current_exe()?.with_file_name("holdfast"),
        };
        ensure!(
            binary.is_file(),
            "no binary at {}: build it (`make bench` does), or name one with --holdfast",
            binary.display()
        );
        Ok(binary)
    }
}

/// A server on ports and a data folder of its own; killed when dropped.
pub(crate) struct Server {
    side: Side,
    folder: PathBuf,
    client: SocketAddr,
    peer: SocketAddr,
    /// Where the resource API is, if there is one: without TLS and with it.
    api: Option<[SocketAddr; 2]>,
    arguments: Vec<String>,
    program: Program,
}

impl Start for Server {
    fn start(side: &Side, folder: &Path, flags: &[String]) -> Result<Server> {
        let [client, peer, api, encrypted] = free_addresses()?;
        let has_api = matches!(side.kind, Kind::Api | Kind::EtcdPort);
        let mut own = Vec::new();
        if has_api {
            // In normal use a node makes certificates when it starts, so it also does here.
            own.push(format!(
                "--listen-api-urls=http://{api},https://{encrypted}"
            ));
        }
        if side.kind == Kind::Etcd {
            own.push(format!("--initial-advertise-peer-urls=http://{peer}"));
            own.push(format!("--initial-cluster=default=http://{peer}"));
        }
        own.extend_from_slice(flags);
        let mut server = Server::spawn(side, folder, [client, peer], own)?;
        server.api = has_api.then_some([api, encrypted]);
        server.wait_until_serving(None)?;
        Ok(server)
    }

    /// The last lines of its log.
    fn last_words(&self) -> String {
        self.program.last_words()
    }
}

impl Server {
    /// Starts a server on ports for clients and peers, and does not wait for it.
    pub(crate) fn spawn(
        side: &Side,
        folder: &Path,
        [client, peer]: [SocketAddr; 2],
        arguments: Vec<String>,
    ) -> Result<Server> {
        fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
        let program = spawn(side, folder, [client, peer], &arguments)?;
        Ok(Server {
            side: side.clone(),
            folder: folder.to_owned(),
            client,
            peer,
            api: None,
            arguments,
            program,
        })
    }

    /// Where clients connect.
    pub(crate) fn endpoint(&self) -> Endpoint {
        match self.api {
            Some([api, _]) if self.side.kind == Kind::Api => api.into(),
            _ => self.side.endpoint(self.client),
        }
    }

    /// The address of the Kubernetes API without TLS.
    pub(crate) fn plain_api(&self) -> Result<SocketAddr> {
        let [plain, _] = self.api.context("this server has no Kubernetes API")?;
        Ok(plain)
    }

    /// Where the resource API is with TLS.
    pub(crate) fn encrypted_api(&self) -> Result<SocketAddr> {
        let [_, encrypted] = self.api.context("this server has no resource API")?;
        Ok(encrypted)
    }

    /// The process.
    pub(crate) fn pid(&self) -> u32 {
        self.program.pid()
    }

    /// Its resident memory.
    pub(crate) fn megabytes(&self) -> Result<f64> {
        Ok(Usage::of(self.pid())?.rss_kib as f64 * 1024.0 / 1e6)
    }

    /// Ends the server with `signal` and starts it again on its data. Answers with the time from the start of
    /// the process until a linearizable get finds the first key of a fill.
    pub(crate) fn restart(&mut self, signal: Signal) -> Result<Duration> {
        self.end(signal)?;
        let begin = Instant::now();
        self.spawn_again()?;
        self.wait_until_serving(Some(1))?;
        Ok(begin.elapsed())
    }

    /// Starts a server that has ended again on its data, and does not wait for it.
    pub(crate) fn spawn_again(&mut self) -> Result<()> {
        let ports = [self.client, self.peer];
        self.program = spawn(&self.side, &self.folder, ports, &self.arguments)?;
        Ok(())
    }

    /// Sends a signal, and does not wait for its effect.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        self.program.signal(signal)
    }

    /// Whether the process has ended.
    pub(crate) fn has_ended(&mut self) -> Result<bool> {
        Ok(self.program.ended()?.is_some())
    }

    fn end(&mut self, signal: Signal) -> Result<()> {
        self.signal(signal)?;
        let patience = Instant::now() + PATIENCE;
        while !self.has_ended()? {
            ensure!(
                Instant::now() < patience,
                "{} does not end within {PATIENCE:?}",
                self.side.kind.name()
            );
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Returns when a linearizable get is answered, and the resource API is ready if there is one; `expected` is how
    /// many keys the get must find.
    pub(crate) fn wait_until_serving(&mut self, expected: Option<u32>) -> Result<()> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let patience = Instant::now() + PATIENCE;
        loop {
            let attempt = runtime.block_on(async {
                let attempt = async {
                    if let Some([api, _]) = self.api {
                        let ready = http::Request::get(format!("http://{api}/readyz")).body(())?;
                        let mut channel = wire::connect(api.into()).await?;
                        channel.ask(ready, Bytes::new()).await?;
                    }
                    load::probe(self.side.endpoint(self.client)).await
                };
                // A server that is starting may accept a connection and be silent.
                tokio::time::timeout(Duration::from_secs(5), attempt)
                    .await
                    .context("no answer")?
            });
            let error = match attempt {
                Ok(found) if expected.is_none_or(|expected| expected == found) => return Ok(()),
                Ok(found) => bail!(
                    "{} lost keys over a restart: found {found}",
                    self.side.kind.name()
                ),
                Err(error) => error,
            };
            self.program.check()?;
            if Instant::now() > patience {
                let words = self.last_words();
                return Err(error).with_context(|| {
                    format!(
                        "{} does not serve after {PATIENCE:?}; its last words:\n{words}",
                        self.side.kind.name()
                    )
                });
            }
            std::thread::sleep(POLL);
        }
    }
}

/// Addresses on this machine that stay free for the caller, also while its server is down.
pub(crate) fn free_addresses<const COUNT: usize>() -> Result<[SocketAddr; COUNT]> {
    let mut port = holdfast_testkit::free_ports(u16::try_from(COUNT)?)? - 1;
    Ok([(); COUNT].map(|()| {
        port += 1;
        (Ipv4Addr::LOCALHOST, port).into()
    }))
}

fn spawn(
    side: &Side,
    folder: &Path,
    [client, peer]: [SocketAddr; 2],
    arguments: &[String],
) -> Result<Program> {
    let mut command = program::command(&side.binary)?;
    let client_url = side.endpoint(client).url();
    command.arg("--data-dir").arg(folder.join("data"));
    command.arg(format!("--listen-client-urls={client_url}"));
    command.arg(format!("--advertise-client-urls={client_url}"));
    command.arg(format!("--listen-peer-urls=http://{peer}"));
    command.arg("--log-level=error");
    // A variable, because etcd and older versions of Holdfast would refuse the flag.
    command.env("HOLDFAST_INSECURE_PEERS", "true");
    if let Some(certificates) = &side.certificates {
        command.args(certificates.flags());
    }
    if side.kind == Kind::Etcd {
        // A minute of puts exceeds the default of 2 GiB on a fast machine.
        command.arg("--quota-backend-bytes=8589934592");
    }
    command.args(arguments);
    Program::start(side.kind.name(), command, folder.join("log"))
}

#[cfg(test)]
mod tests {
    use super::free_addresses;

    #[test]
    fn no_port_is_given_twice() {
        let addresses: [_; 6] = free_addresses().unwrap();
        let mut ports = addresses.map(|address| address.port()).to_vec();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 6);
    }
}

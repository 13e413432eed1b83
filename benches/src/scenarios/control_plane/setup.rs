//! Starts a control plane on a server, and monitors the resource usage of its processes.
//!
//! Both servers get the same components with the same flags. The flags are kubeadm's, except that all components share
//! one client certificate in `system:masters`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};

use super::api::ApiClient;
use super::{HOLDFAST, KUBE_APISERVER, SERVERS};
use crate::args::SERVERS_HEADING;
use crate::process::{Usage, exact_cpu_seconds};
use crate::servers::{
    Certificates, ChildProcess, Environment, RunDir, Server, ServerArgs, ServerKind, ServerSpec,
    free_addresses, program, tools,
};

/// Interval between checks of the processes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout for each step of the startup.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(300);

const DEFAULT_ACCOUNT: &str = "/api/v1/namespaces/default/serviceaccounts/default";
const SCHEDULER_LEASE: &str =
    "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler";

/// Options of subcommands that compare Holdfast with kube-apiserver.
#[derive(clap::Args)]
#[command(next_help_heading = SERVERS_HEADING)]
pub(super) struct SetupArgs {
    /// The servers to measure; kube-apiserver runs with etcd
    #[arg(long, value_delimiter = ',', default_value = "holdfast,kube-apiserver", value_parser = SERVERS)]
    servers: Vec<String>,
    #[command(flatten)]
    server: ServerArgs,
}

impl SetupArgs {
    pub(super) fn servers(&self) -> Vec<&'static str> {
        let is_selected = |name: &&str| self.servers.iter().any(|selected| selected == name);
        SERVERS.into_iter().filter(is_selected).collect()
    }
}

/// The control plane components that use the API.
struct Clients {
    controller_manager: PathBuf,
    scheduler: PathBuf,
    kwok: PathBuf,
    /// The kwok stages that define the lifecycle of nodes and pods.
    stages: PathBuf,
    /// The rate limit of each controller and of the scheduler.
    qps: u32,
}

impl Clients {
    fn find(qps: u32) -> Result<Clients> {
        Ok(Clients {
            controller_manager: tools::find("kube-controller-manager", "kubernetes")?,
            scheduler: tools::find("kube-scheduler", "kubernetes")?,
            kwok: tools::find("kwok", "kwok")?,
            stages: tools::find("kwok-stages.yaml", "kwok")?,
            qps,
        })
    }
}

/// The configuration for starting control planes, one at a time.
pub(super) struct Setup<'a> {
    args: &'a ServerArgs,
    /// Holds data and logs. Removed after each run.
    dir: PathBuf,
    pub(super) certificates: Certificates,
    apiserver: Option<PathBuf>,
    clients: Option<Clients>,
    _run_dir: RunDir,
}

/// A running control plane. All its processes are killed when it is dropped.
pub(super) struct ControlPlane {
    pub(super) api: ApiClient,
    /// kube-controller-manager, kube-scheduler and kwok.
    clients: Vec<ChildProcess>,
    /// `None` for Holdfast, which serves the API itself.
    apiserver: Option<ChildProcess>,
    /// The IDs of the processes whose resource usage is measured.
    servers: Vec<u32>,
    /// The highest sampled sum of their resident memory.
    pub(super) peak_kib: u64,
}

impl<'a> Setup<'a> {
    /// Locates the binaries. Without `qps`, no controllers, scheduler or nodes are started.
    pub(super) fn new(args: &'a SetupArgs, qps: Option<u32>) -> Result<(Self, Environment)> {
        let (names, args) = (args.servers(), &args.server);
        args.check(names.contains(&HOLDFAST))?;
        let clients = qps.map(Clients::find).transpose()?;
        let (mut binaries, mut apiserver) = (Vec::new(), None);
        if names.contains(&HOLDFAST) {
            binaries.push(ServerKind::Api.binary(args)?);
        }
        if names.contains(&KUBE_APISERVER) {
            binaries.push(ServerKind::Etcd.binary(args)?);
            apiserver = Some(tools::find(KUBE_APISERVER, "kubernetes")?);
        }
        binaries.extend(apiserver.clone());
        if let Some(clients) = &clients {
            binaries.extend([clients.scheduler.clone(), clients.kwok.clone()]);
        }
        let dir = RunDir::new(args)?;
        let environment = Environment::now(&dir.path, binaries.iter());
        let setup = Setup {
            args,
            dir: dir.path.join("server"),
            certificates: Certificates::generate(&dir.path)?,
            apiserver,
            clients,
            _run_dir: dir,
        };

        Ok((setup, environment))
    }

    /// Starts a server on fresh data and a control plane on top of it, runs `body`, and stops them.
    pub(super) fn run<T>(
        &self,
        server: &str,
        body: impl FnOnce(&mut ControlPlane) -> Result<T>,
    ) -> Result<T> {
        if server == HOLDFAST {
            return self.run_holdfast(|plane, _| body(plane));
        }
        let spec = ServerSpec::new(ServerKind::Etcd, self.args)?.with_tls(&self.certificates);
        spec.run(&self.dir, &[], |etcd: &mut Server| {
            let [address] = free_addresses()?;
            let apiserver = self.apiserver(address, &etcd.endpoint().url())?;
            let pids = vec![apiserver.pid(), etcd.pid()];
            body(&mut self.start(address, pids, Some(apiserver))?)
        })
    }

    /// Like [`Self::run`] for Holdfast, but also passes the server to `body`, which may restart it.
    pub(super) fn run_holdfast<T>(
        &self,
        body: impl FnOnce(&mut ControlPlane, &mut Server) -> Result<T>,
    ) -> Result<T> {
        let spec = ServerSpec::new(ServerKind::Api, self.args)?;
        let ca_flag = format!("--api-cert-dir={}", self.certificates.dir.display());
        spec.run(&self.dir, &[ca_flag], |holdfast: &mut Server| {
            let address = holdfast.tls_api()?;
            body(
                &mut self.start(address, vec![holdfast.pid()], None)?,
                holdfast,
            )
        })
    }

    /// Starts kube-apiserver with the relevant kubeadm flags. It only listens on loopback, which it cannot advertise to
    /// pods, so the endpoint reconciler is disabled.
    fn apiserver(&self, address: SocketAddr, etcd: &str) -> Result<ChildProcess> {
        let binary = self.apiserver.as_ref();
        let mut command = program::command(binary.context("no kube-apiserver")?)?;
        let [_, public, private] = self.certificates.files([
            "",
            "service-account-key-file",
            "service-account-signing-key-file",
        ]);
        command
            .args(
                self.certificates
                    .files(["etcd-cafile", "etcd-certfile", "etcd-keyfile"]),
            )
            .args(self.certificates.files([
                "client-ca-file",
                "tls-cert-file",
                "tls-private-key-file",
            ]))
            .args([public, private])
            .arg(format!("--etcd-servers={etcd}"))
            .arg(format!("--bind-address={}", address.ip()))
            .arg(format!("--advertise-address={}", address.ip()))
            .arg(format!("--secure-port={}", address.port()))
            .args([
                "--endpoint-reconciler-type=none",
                "--authorization-mode=Node,RBAC",
                "--enable-admission-plugins=NodeRestriction",
                "--enable-bootstrap-token-auth=true",
                "--allow-privileged=true",
                "--service-cluster-ip-range=10.96.0.0/12",
                "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
            ]);
        self.spawn("kube-apiserver", command)
    }

    /// Starts the clients as soon as the API is ready, and waits until pods can be created.
    fn start(
        &self,
        address: SocketAddr,
        servers: Vec<u32>,
        apiserver: Option<ChildProcess>,
    ) -> Result<ControlPlane> {
        let mut plane = ControlPlane {
            api: ApiClient::new(self.certificates.endpoint(address))?,
            clients: Vec::new(),
            apiserver,
            servers,
            peak_kib: 0,
        };
        plane.wait("the API", |api| Ok(api.is_ready()))?;
        let Some(programs @ Clients { qps, .. }) = &self.clients else {
            return Ok(plane);
        };

        let config = self.dir.join("kubeconfig");
        fs::write(&config, self.certificates.kubeconfig(address))?;
        let mut controller_manager = client(&programs.controller_manager, &config)?;
        let [ca_flag, _, private] =
            self.certificates
                .files(["root-ca-file", "", "service-account-private-key-file"]);
        controller_manager.args([ca_flag, private]);
        let mut scheduler = client(&programs.scheduler, &config)?;
        for command in [&mut controller_manager, &mut scheduler] {
            command
                .arg(format!("--kube-api-qps={qps}"))
                .arg(format!("--kube-api-burst={qps}"))
                .arg("--secure-port=0");
        }
        let mut kwok = client(&programs.kwok, &config)?;
        kwok.arg(format!("--config={}", programs.stages.display()))
            .args([
                "--manage-all-nodes=true",
                "--node-lease-duration-seconds=40",
            ])
            // Ignore the user's own kwok configuration.
            .env("KWOK_WORKDIR", &self.dir);
        for (name, command) in [
            ("kube-controller-manager", controller_manager),
            ("kube-scheduler", scheduler),
            ("kwok", kwok),
        ] {
            plane.clients.push(self.spawn(name, command)?);
        }
        plane.wait("the default service account", |api| {
            Ok(api.get(DEFAULT_ACCOUNT).is_ok())
        })?;
        plane.wait("the scheduler", |api| Ok(api.get(SCHEDULER_LEASE).is_ok()))?;
        Ok(plane)
    }

    fn spawn(&self, name: &str, command: Command) -> Result<ChildProcess> {
        ChildProcess::start(name, command, self.dir.join(format!("{name}.log")))
    }
}

/// Builds the command for a component that connects with the kubeconfig `config`.
fn client(binary: &Path, config: &Path) -> Result<Command> {
    let mut command = program::command(binary)?;
    command.arg(format!("--kubeconfig={}", config.display()));
    Ok(command)
}

impl ControlPlane {
    /// Creates nodes and waits until all of them are schedulable.
    pub(super) fn add_nodes(&mut self, count: u32) -> Result<()> {
        let name = |number: u32| format!("node-{number:04}");
        for number in 0..count {
            self.api.create_node(&name(number))?;
        }
        let mut ready = 0;
        self.wait("the nodes", |api| {
            while ready < count && api.is_node_ready(&name(ready))? {
                ready += 1;
            }
            Ok(ready == count)
        })
    }

    /// Polls `is_ready` until it returns true, while monitoring the processes.
    fn wait(
        &mut self,
        what: &str,
        mut is_ready: impl FnMut(&mut ApiClient) -> Result<bool>,
    ) -> Result<()> {
        let deadline = Instant::now() + STARTUP_TIMEOUT;
        while !is_ready(&mut self.api)? {
            self.tick()?;
            ensure!(
                Instant::now() < deadline,
                "{what}: not ready after {STARTUP_TIMEOUT:?}; last log lines:\n{}",
                self.log_tail()
            );
        }
        Ok(())
    }

    /// Waits for `period`, while monitoring the processes.
    pub(super) fn settle(&mut self, period: Duration) -> Result<()> {
        let end = Instant::now() + period;
        while Instant::now() < end {
            self.tick()?;
        }
        Ok(())
    }

    /// Sleeps for one poll interval, checks that all processes are running, and samples memory usage.
    pub(super) fn tick(&mut self) -> Result<()> {
        thread::sleep(POLL_INTERVAL);
        for program in self.clients.iter_mut().chain(&mut self.apiserver) {
            program.check()?;
        }
        self.peak_kib = self.peak_kib.max(self.server_usage()?.rss_kib);
        Ok(())
    }

    /// Returns the servers' CPU time, with enough precision for sub-second measurements.
    pub(super) fn server_cpu_seconds(&self) -> Result<f64> {
        self.servers.iter().map(|pid| exact_cpu_seconds(*pid)).sum()
    }

    /// Returns the servers' resource usage so far.
    pub(super) fn server_usage(&self) -> Result<Usage> {
        Usage::for_pids(&self.servers)?.context("no server")
    }

    /// Returns the resource usage of the controllers, the scheduler and kwok so far.
    pub(super) fn clients_usage(&self) -> Result<Usage> {
        let pids: Vec<_> = self.clients.iter().map(ChildProcess::pid).collect();
        Usage::for_pids(&pids)?.context("no clients")
    }

    /// Returns the last log lines of all processes except the store.
    pub(super) fn log_tail(&self) -> String {
        let programs = self.clients.iter().chain(&self.apiserver);
        let tails = programs.map(|program| format!("{}:\n{}", program.name, program.log_tail()));
        tails.collect::<Vec<_>>().join("\n")
    }
}

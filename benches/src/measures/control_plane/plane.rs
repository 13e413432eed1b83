//! Starts a control plane on a server, and looks at what its processes need.
//!
//! Both servers get the same clients, with the same flags: those of kubeadm, except that all show one certificate, whose group
//! may do everything.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::cli::SERVERS_HEADING;
use crate::process::{Usage, exact_cpu_seconds};
use crate::servers::{
    Certificates, Conditions, Folder, Kind, Program, Server, ServerArgs, Side, free_addresses,
    program, tools,
};

use super::api::Api;
use super::{HOLDFAST, KUBE_APISERVER, SERVERS};

/// Time between two looks at the processes.
const TICK: Duration = Duration::from_millis(200);
/// How long a part of the start may take.
const PATIENCE: Duration = Duration::from_secs(300);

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
    /// What kwok's nodes and their pods do.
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

/// What it takes to start control planes, one after another.
pub(super) struct Setup<'a> {
    args: &'a ServerArgs,
    /// For data and logs; each run removes it.
    folder: PathBuf,
    pub(super) certificates: Certificates,
    apiserver: Option<PathBuf>,
    clients: Option<Clients>,
    _outer: Folder,
}

/// A control plane that runs. All of it is killed when it is dropped.
pub(super) struct Plane {
    pub(super) api: Api,
    /// The controllers, the scheduler and the nodes.
    clients: Vec<Program>,
    /// None if the store serves the API itself.
    apiserver: Option<Program>,
    /// Whose cost counts.
    servers: Vec<u32>,
    /// The most resident memory of these together at any look.
    pub(super) peak_kib: u64,
}

impl<'a> Setup<'a> {
    /// Finds the programs. Without `qps`, no controllers, scheduler or nodes are started.
    pub(super) fn new(args: &'a SetupArgs, qps: Option<u32>) -> Result<(Self, Conditions)> {
        let (names, args) = (args.servers(), &args.server);
        args.check(names.contains(&HOLDFAST))?;
        let clients = qps.map(Clients::find).transpose()?;
        let (mut binaries, mut apiserver) = (Vec::new(), None);
        if names.contains(&HOLDFAST) {
            binaries.push(Kind::Api.binary(args)?);
        }
        if names.contains(&KUBE_APISERVER) {
            binaries.push(Kind::Etcd.binary(args)?);
            apiserver = Some(tools::find(KUBE_APISERVER, "kubernetes")?);
        }
        binaries.extend(apiserver.clone());
        if let Some(clients) = &clients {
            binaries.extend([clients.scheduler.clone(), clients.kwok.clone()]);
        }
        let folder = Folder::of(args)?;
        let conditions = Conditions::now(&folder.path, binaries.iter());
        let setup = Setup {
            args,
            folder: folder.path.join("server"),
            certificates: Certificates::make(&folder.path)?,
            apiserver,
            clients,
            _outer: folder,
        };

        Ok((setup, conditions))
    }

    /// Starts a server on fresh data and a control plane on it, for as long as `work` uses them.
    pub(super) fn run<T>(
        &self,
        server: &str,
        work: impl FnOnce(&mut Plane) -> Result<T>,
    ) -> Result<T> {
        if server == HOLDFAST {
            return self.run_holdfast(|plane, _| work(plane));
        }
        let side = Side::new(Kind::Etcd, self.args)?.with_tls(&self.certificates);
        side.run(&self.folder, &[], |etcd: &mut Server| {
            let [address] = free_addresses()?;
            let apiserver = self.apiserver(address, &etcd.endpoint().url())?;
            let pids = vec![apiserver.pid(), etcd.pid()];
            work(&mut self.start(address, pids, Some(apiserver))?)
        })
    }

    /// The same on Holdfast, which `work` may start again.
    pub(super) fn run_holdfast<T>(
        &self,
        work: impl FnOnce(&mut Plane, &mut Server) -> Result<T>,
    ) -> Result<T> {
        let side = Side::new(Kind::Api, self.args)?;
        let authority = format!("--api-cert-dir={}", self.certificates.folder.display());
        side.run(&self.folder, &[authority], |holdfast: &mut Server| {
            let address = holdfast.encrypted_api()?;
            work(
                &mut self.start(address, vec![holdfast.pid()], None)?,
                holdfast,
            )
        })
    }

    /// Starts kube-apiserver with the flags of kubeadm that matter here. Only this machine reaches it, so it has no address
    /// that it could give to pods (endpoint-reconciler-type).
    fn apiserver(&self, address: SocketAddr, etcd: &str) -> Result<Program> {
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
        apiserver: Option<Program>,
    ) -> Result<Plane> {
        let mut plane = Plane {
            api: Api::new(self.certificates.endpoint(address))?,
            clients: Vec::new(),
            apiserver,
            servers,
            peak_kib: 0,
        };
        plane.wait("the API", |api| Ok(api.is_ready()))?;
        let Some(programs @ Clients { qps, .. }) = &self.clients else {
            return Ok(plane);
        };

        let config = self.folder.join("kubeconfig");
        fs::write(&config, self.certificates.kubeconfig(address))?;
        let mut controller_manager = client(&programs.controller_manager, &config)?;
        let [authority, _, private] =
            self.certificates
                .files(["root-ca-file", "", "service-account-private-key-file"]);
        controller_manager.args([authority, private]);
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
            // Settings of the user are in another folder.
            .env("KWOK_WORKDIR", &self.folder);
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

    fn spawn(&self, name: &str, command: Command) -> Result<Program> {
        Program::start(name, command, self.folder.join(format!("{name}.log")))
    }
}

/// A command with the way to the API.
fn client(binary: &Path, config: &Path) -> Result<Command> {
    let mut command = program::command(binary)?;
    command.arg(format!("--kubeconfig={}", config.display()));
    Ok(command)
}

impl Plane {
    /// Creates nodes, and waits until pods can go to all of them.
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

    /// Looks at the processes until something is there.
    fn wait(
        &mut self,
        what: &str,
        mut is_there: impl FnMut(&mut Api) -> Result<bool>,
    ) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while !is_there(&mut self.api)? {
            self.tick()?;
            ensure!(
                Instant::now() < deadline,
                "{what}: not ready after {PATIENCE:?}; the last words of all:\n{}",
                self.last_words()
            );
        }
        Ok(())
    }

    /// Looks at the processes for a while.
    pub(super) fn rest(&mut self, period: Duration) -> Result<()> {
        let end = Instant::now() + period;
        while Instant::now() < end {
            self.tick()?;
        }
        Ok(())
    }

    /// Waits a moment, and looks at the processes: all must run.
    pub(super) fn tick(&mut self) -> Result<()> {
        thread::sleep(TICK);
        for program in self.clients.iter_mut().chain(&mut self.apiserver) {
            program.check()?;
        }
        self.peak_kib = self.peak_kib.max(self.server_usage()?.rss_kib);
        Ok(())
    }

    /// The CPU time of the servers, exact enough for a fraction of a second.
    pub(super) fn server_cpu_seconds(&self) -> Result<f64> {
        self.servers.iter().map(|pid| exact_cpu_seconds(*pid)).sum()
    }

    /// What the servers have used so far.
    pub(super) fn server_usage(&self) -> Result<Usage> {
        Usage::of_all(&self.servers)?.context("no server")
    }

    /// What the controllers, the scheduler and the nodes have used so far.
    pub(super) fn clients_usage(&self) -> Result<Usage> {
        let pids: Vec<_> = self.clients.iter().map(Program::pid).collect();
        Usage::of_all(&pids)?.context("no clients")
    }

    /// Those of all programs but the store.
    pub(super) fn last_words(&self) -> String {
        let programs = self.clients.iter().chain(&self.apiserver);
        let words = programs.map(|program| format!("{}:\n{}", program.name, program.last_words()));
        words.collect::<Vec<_>>().join("\n")
    }
}

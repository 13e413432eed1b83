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

use crate::args::Args;
use crate::process::{Usage, exact_cpu_seconds};
use crate::servers::{
    Certificates, Conditions, Folder, Kind, Program, Server, Side, free_addresses, program, tools,
};

use super::api::Api;
use super::{HOLDFAST, KUBE_APISERVER};

/// Time between two looks at the processes.
const TICK: Duration = Duration::from_millis(200);
/// How long a part of the start may take.
const PATIENCE: Duration = Duration::from_secs(300);

const DEFAULT_ACCOUNT: &str = "/api/v1/namespaces/default/serviceaccounts/default";
const SCHEDULER_LEASE: &str =
    "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler";

/// Where the programs of Kubernetes are.
pub(super) struct Programs {
    controller_manager: PathBuf,
    scheduler: PathBuf,
    kwok: PathBuf,
    /// What kwok's nodes and their pods do.
    stages: PathBuf,
    apiserver: Option<PathBuf>,
}

impl Programs {
    /// Finds them, or says which are missing.
    pub(super) fn find(with_apiserver: bool) -> Result<Programs> {
        let mut missing = Vec::new();
        let mut find = |name: &'static str| {
            let found = tools::find(name)?;
            if found.is_none() {
                missing.push(name);
            }
            anyhow::Ok(found.unwrap_or_default())
        };
        let programs = Programs {
            controller_manager: find("kube-controller-manager")?,
            scheduler: find("kube-scheduler")?,
            kwok: find("kwok")?,
            stages: find("kwok-stages.yaml")?,
            apiserver: match with_apiserver {
                true => Some(find("kube-apiserver")?),
                false => None,
            },
        };
        ensure!(
            missing.is_empty(),
            "missing: {}. `make kubernetes kwok` builds them",
            missing.join(", ")
        );
        Ok(programs)
    }

    /// Those that can tell their version.
    pub(super) fn binaries(&self) -> impl Iterator<Item = &PathBuf> {
        // All of Kubernetes have the same one.
        let kubernetes = self.apiserver.as_ref().unwrap_or(&self.scheduler);
        [kubernetes, &self.kwok].into_iter()
    }
}

/// What it takes to start control planes, one after another.
pub(super) struct Setup<'a> {
    args: &'a Args,
    /// For data and logs; each run removes it.
    folder: PathBuf,
    pub(super) certificates: Certificates,
    programs: Programs,
    /// Requests a second of each client that limits itself. `None` starts no clients.
    qps: Option<u32>,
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
    /// For the servers with these names.
    pub(super) fn new(
        args: &'a Args,
        names: &[&str],
        qps: Option<u32>,
    ) -> Result<(Self, Conditions)> {
        let programs = Programs::find(names.contains(&KUBE_APISERVER))?;
        let mut binaries: Vec<PathBuf> = Vec::new();
        if names.contains(&HOLDFAST) {
            binaries.push(Kind::Api.binary(args)?);
        }
        if names.contains(&KUBE_APISERVER) {
            binaries.push(Kind::Etcd.binary(args)?);
        }
        binaries.extend(programs.binaries().cloned());
        let folder = Folder::of(args)?;
        let conditions = Conditions::now(&folder.path, binaries.iter());
        let setup = Setup {
            args,
            folder: folder.path.join("server"),
            certificates: Certificates::make(&folder.path)?,
            programs,
            qps,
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
        self.run_side(&Side::new(Kind::Api, self.args)?, &self.folder, work)
    }

    /// The same on another binary of Holdfast. It can run beside the usual one.
    pub(super) fn run_other<T>(
        &self,
        binary: &str,
        work: impl FnOnce(&mut Plane) -> Result<T>,
    ) -> Result<T> {
        let mut side = Side::new(Kind::Api, self.args)?;
        side.binary = binary.into();
        self.run_side(&side, &self.folder.with_file_name("other"), |plane, _| {
            work(plane)
        })
    }

    fn run_side<T>(
        &self,
        side: &Side,
        folder: &Path,
        work: impl FnOnce(&mut Plane, &mut Server) -> Result<T>,
    ) -> Result<T> {
        let authority = format!("--api-cert-dir={}", self.certificates.folder.display());
        side.run(folder, &[authority], |holdfast: &mut Server| {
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
        let binary = self.programs.apiserver.as_ref();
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
        let Some(qps) = self.qps else {
            return Ok(plane);
        };

        let config = self.folder.join("kubeconfig");
        fs::write(&config, self.certificates.kubeconfig(address))?;
        let programs = &self.programs;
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

//! The network of a cluster: one namespace per member, connected by a bridge that drops selected packets.
//!
//! ```text
//! n1 eth0 --- p1 \
//! n2 eth0 --- p2 - br0 (hub namespace; nft decides by port in and port out) - pc --- harness (clients)
//! n3 eth0 --- p3 /
//! ```
//! A member has the same address for all its peers and clients. Clients use a separate bridge port, so that every
//! member stays reachable for its clients during a partition.

use std::fmt::Write as _;
use std::fs::{File, OpenOptions};

use anyhow::{Context, bail};
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, Signal, kill_process};

use super::shell::{run, run_with_input, try_run};

/// Maximum number of concurrent networks on one machine.
const MAX_NETWORKS: u8 = 32;

/// Which packets to drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    All,
    /// This percentage of packets, at random.
    Percent(u8),
    /// Packets to this TCP port.
    ToPort(u16),
    /// Packets longer than this many bytes.
    LongerThan(usize),
}

/// A rule that drops packets in one direction between two members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) loss: Loss,
}

/// A cut and the number of packets that it dropped.
pub(crate) type Dropped = (Cut, u64);

/// The namespaces and links of a cluster. They are removed on drop.
#[derive(Debug)]
pub(crate) struct Network {
    number: u8,
    nodes: usize,
    /// Reserves the number, which makes it safe to remove leftovers of an earlier network with that number.
    _lock: File,
}

/// Returns why network namespaces are unsupported on this machine, if they are.
pub(crate) fn unsupported_reason() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("network namespaces need root".to_owned());
    }
    let needed = [
        ("ip -V", "iproute2"),
        ("nft --version", "nftables"),
        ("nsenter --version", "util-linux"),
    ];
    needed.into_iter().find_map(|(line, package)| {
        run(line)
            .err()
            .map(|_| format!("install the package {package}"))
    })
}

impl Network {
    pub(crate) fn new(nodes: usize) -> anyhow::Result<Network> {
        let (number, lock) = reserve_number()?;
        let network = Network {
            number,
            nodes,
            _lock: lock,
        };
        network.remove();
        network
            .build()
            .context("cannot create the cluster's network")?;
        Ok(network)
    }

    fn build(&self) -> anyhow::Result<()> {
        let hub = self.hub();
        run(&format!("ip netns add {hub}"))?;
        run(&inside(&hub, "ip link add br0 type bridge"))?;
        run(&inside(&hub, "ip link set br0 up"))?;
        for node in 0..self.nodes {
            let (name, port) = (self.namespace(node), port(node));
            run(&format!("ip netns add {name}"))?;
            run(&format!(
                "ip link add {port} netns {hub} type veth peer name eth0 netns {name}"
            ))?;
            run(&inside(&hub, &format!("ip link set {port} master br0 up")))?;
            let address = self.address(node);
            run(&inside(
                &name,
                &format!("ip addr add {address}/24 dev eth0"),
            ))?;
            run(&inside(&name, "ip link set eth0 up"))?;
            run(&inside(&name, "ip link set lo up"))?;
        }
        let (ours, number) = (self.harness_link(), self.number);
        run(&format!(
            "ip link add pc netns {hub} type veth peer name {ours}"
        ))?;
        run(&inside(&hub, "ip link set pc master br0 up"))?;
        run(&format!("ip addr add 10.213.{number}.1/24 dev {ours}"))?;
        run(&format!("ip link set {ours} up"))?;
        self.cut(&[])
    }

    /// Returns the IP address of a member.
    pub(crate) fn address(&self, node: usize) -> String {
        format!("10.213.{}.{}", self.number, 11 + node)
    }

    /// Returns the network namespace of a member.
    pub(crate) fn namespace(&self, node: usize) -> String {
        format!("hfj{}-n{}", self.number, node + 1)
    }

    fn hub(&self) -> String {
        format!("hfj{}-hub", self.number)
    }

    fn harness_link(&self) -> String {
        format!("hfj{}", self.number)
    }

    /// Replaces the active cuts and resets their counters. An empty list heals the network.
    pub(crate) fn cut(&self, cuts: &[Cut]) -> anyhow::Result<()> {
        // One nft transaction, so that the rules change atomically. Adding the table first makes the delete succeed.
        let mut rules = String::from(
            "add table bridge jepsen\ndelete table bridge jepsen\ntable bridge jepsen {\n  \
             chain cuts {\n    type filter hook forward priority 0; policy accept;\n",
        );
        for cut in cuts {
            let condition = match cut.loss {
                Loss::All => String::new(),
                Loss::Percent(percent) => format!("numgen random mod 100 < {percent} "),
                Loss::ToPort(port) => format!("tcp dport {port} "),
                Loss::LongerThan(bytes) => format!("meta length > {bytes} "),
            };
            writeln!(
                rules,
                "    iifname \"{}\" oifname \"{}\" {condition}counter drop",
                port(cut.from),
                port(cut.to)
            )?;
        }
        rules.push_str("  }\n}\n");
        run_with_input(&inside(&self.hub(), "nft -f -"), &rules).map(drop)
    }

    /// Returns the number of packets that each active cut has dropped.
    pub(crate) fn dropped(&self, cuts: &[Cut]) -> anyhow::Result<Vec<Dropped>> {
        let rules = run(&inside(&self.hub(), "nft list chain bridge jepsen cuts"))?;
        let counts = rules.lines().filter_map(|line| {
            let (_, rest) = line.split_once("counter packets ")?;
            rest.split_whitespace().next()?.parse().ok()
        });
        // Rules are listed in the order in which they were added.
        Ok(cuts.iter().copied().zip(counts).collect())
    }

    /// Slows down a member's outbound traffic, with a netem delay if the kernel supports it and a rate limit otherwise.
    /// Returns a description of the method.
    pub(crate) fn slow_down(&self, node: usize) -> anyhow::Result<&'static str> {
        let add = inside(&self.namespace(node), "tc qdisc add dev eth0 root");
        if run(&format!("{add} netem delay 60ms 30ms limit 5000")).is_ok() {
            return Ok("delayed by 60 ms with 30 ms of jitter");
        }
        run(&format!("{add} tbf rate 200kbit burst 2000 latency 800ms"))?;
        Ok("at 200 kbit/s")
    }

    /// Undoes [`slow_down`](Network::slow_down), and returns the number of delayed packets.
    pub(crate) fn speed_up(&self, node: usize) -> anyhow::Result<u64> {
        let name = self.namespace(node);
        let output = run(&inside(&name, "tc -s qdisc show dev eth0"))?;
        run(&inside(&name, "tc qdisc del dev eth0 root"))?;
        // netem delays every packet, so use the number sent. tbf counts the packets that it throttled.
        let counter = if output.contains("netem") {
            " bytes "
        } else {
            "overlimits "
        };
        let count = output.split_once(counter).and_then(|(_, rest)| {
            rest.split(|c: char| !c.is_ascii_digit())
                .next()?
                .parse()
                .ok()
        });
        count.with_context(|| format!("the output of tc has no counter `{counter}`"))
    }

    /// Removes all namespaces, links and processes that belong to this network number.
    fn remove(&self) {
        for node in 0..16 {
            let name = self.namespace(node);
            let Ok(pids) = run(&format!("ip netns pids {name}")) else {
                continue;
            };
            for pid in pids
                .split_whitespace()
                .filter_map(|pid| Pid::from_raw(pid.parse().ok()?))
            {
                // Every process in the namespace belongs to this cluster. It may have exited already.
                let _ = kill_process(pid, Signal::KILL);
            }
            try_run(&format!("ip netns del {name}"));
        }
        try_run(&format!("ip netns del {}", self.hub()));
        try_run(&format!("ip link del {}", self.harness_link()));
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.remove();
    }
}

/// Returns a command line that runs `line` in a namespace.
///
/// `ip netns exec` and `ip -n` would also copy all mounts. Such a copy can keep the shut-down disk of a power loss test
/// busy, which makes that test hang.
fn inside(namespace: &str, line: &str) -> String {
    format!("nsenter --net=/run/netns/{namespace} {line}")
}

fn port(node: usize) -> String {
    format!("p{}", node + 1)
}

fn reserve_number() -> anyhow::Result<(u8, File)> {
    for number in 1..=MAX_NETWORKS {
        let path = std::env::temp_dir().join(format!("holdfast-jepsen-{number}.lock"));
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .with_context(|| format!("cannot write {}", path.display()))?;
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return Ok((number, file));
        }
    }
    bail!("{MAX_NETWORKS} clusters are already running: stop some first")
}

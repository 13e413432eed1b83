//! Defines the subcommands and dispatches to them.

use anyhow::Result;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser};

use crate::args::{CLUSTER_HEADING, Invocation, OUTPUT_HEADING};
use crate::load::Workload;
use crate::report::published;
use crate::scenarios::control_plane::{self, access, objects};
use crate::scenarios::{
    catchup, compare, failover, fanout, isolation, kubernetes, latency, load, operations, scale,
};

/// Benchmarks for etcd v3 clusters and for Holdfast's Kubernetes API
///
/// put, get, list, txn, lease and load run against an existing cluster, with etcdctl's connection flags and ETCDCTL_*
/// variables. So do fanout and kubernetes if they are given endpoints. Everything else starts its own servers on this
/// machine.
#[derive(Parser)]
#[command(name = "holdfast-bench", version)]
enum Command {
    /// Puts to random keys
    #[command(after_help = operations::DEFAULTS)]
    Put(operations::Args),
    /// Linearizable gets of random keys
    #[command(after_help = operations::DEFAULTS)]
    Get(operations::Args),
    /// Paginated lists of 500 keys per page, as Kubernetes sends them
    #[command(after_help = operations::DEFAULTS)]
    List(operations::Args),
    /// Compare-and-swap transactions, as Kubernetes sends them
    #[command(after_help = operations::DEFAULTS)]
    Txn(operations::Args),
    /// Lease keep-alives
    #[command(after_help = operations::DEFAULTS)]
    Lease(operations::Args),
    /// One run of any workload, without safety limits; prints JSON
    ///
    /// Each workload has its own defaults. Its keys, under /bench/, are not deleted afterwards.
    Load(load::Args),
    /// Watch throughput and latency by number of watchers
    ///
    /// Each data point takes two runs. One measures throughput, with as many puts as --limit allows. The other measures
    /// the latency from a put's scheduled time to its event, at --rate. Both check that every event arrives exactly once
    /// and in order.
    Fanout(fanout::Args),
    /// How many Kubernetes nodes the store can serve
    ///
    /// Simulates node leases, node and pod status updates, events, lists and the watches of three API servers, at
    /// published rates. Tries growing sizes, and reports the last one before the p99 of writes or events first exceeds
    /// 100 ms, and 1 s.
    Kubernetes(kubernetes::Args),
    /// CPU per operation, throughput and latency of every workload, compared with etcd
    Compare(compare::Args),
    /// Latency of a three-member cluster across racks, zones or regions, compared with etcd
    Latency(latency::Args),
    /// Write downtime of a three-member cluster that loses its leader, compared with etcd
    Failover(failover::Args),
    /// How fast a new member catches up with a busy cluster, compared with etcd
    Catchup(catchup::Args),
    /// Large data sets and long runs; prints one JSON object for each part
    Scale(scale::Args),
    /// Latency of a well-behaved client while another client sends a disruptive load
    Isolation(isolation::Args),
    /// Server CPU and memory under a real control plane, compared with kube-apiserver
    ///
    /// kube-controller-manager and kube-scheduler start pods on kwok's fake nodes.
    ControlPlane(control_plane::Args),
    /// Cost of server-side apply, managed fields, CEL rules and many CRDs, compared with kube-apiserver
    Objects(objects::Args),
    /// Cost of RBAC and tokens, and latency during a request flood, compared with kube-apiserver
    Access(access::Args),
    /// Regenerate the tables and plots in Holdfast's documentation from benches/results
    Docs,
}

/// Parses the command line and runs the subcommand.
pub(crate) fn run() -> Result<()> {
    let matches = Command::command().get_matches();
    let invocation = &invocation(&matches);
    match &Command::from_arg_matches(&matches)? {
        Command::Put(args) => operations::main(args, invocation, Workload::Put),
        Command::Get(args) => operations::main(args, invocation, Workload::Get),
        Command::List(args) => operations::main(args, invocation, Workload::ListPages),
        Command::Txn(args) => operations::main(args, invocation, Workload::Update),
        Command::Lease(args) => operations::main(args, invocation, Workload::KeepAlive),
        Command::Load(args) => load::main(args),
        Command::Fanout(args) => fanout::main(args, invocation),
        Command::Kubernetes(args) => kubernetes::main(args, invocation),
        Command::Compare(args) => compare::main(args, invocation),
        Command::Latency(args) => latency::main(args, invocation),
        Command::Failover(args) => failover::main(args, invocation),
        Command::Catchup(args) => catchup::main(args, invocation),
        Command::Scale(args) => scale::main(args),
        Command::Isolation(args) => isolation::main(args, invocation),
        Command::ControlPlane(args) => control_plane::main(args, invocation),
        Command::Objects(args) => objects::main(args, invocation),
        Command::Access(args) => access::main(args, invocation),
        Command::Docs => published::write(),
    }
}

/// Extracts the subcommand and the options that define its load.
fn invocation(matches: &ArgMatches) -> Invocation {
    let (name, matches) = matches.subcommand().expect("a subcommand is required");
    let root = Command::command();
    let command = root.find_subcommand(name).expect("it was just parsed");
    let options = command.get_arguments().filter_map(|arg| {
        let id = arg.get_id().as_str();
        let heading = arg.get_help_heading();
        if matches!(heading, Some(CLUSTER_HEADING | OUTPUT_HEADING))
            || matches.value_source(id)? != ValueSource::CommandLine
        {
            return None;
        }
        let values = matches.get_raw(id)?.map(|value| value.to_string_lossy());
        let values = values.collect::<Vec<_>>().join(",");
        Some(format!("--{}={values}", arg.get_long()?))
    });
    let mut options: Vec<_> = options.collect();
    options.sort_unstable();
    Invocation {
        command: name.to_owned(),
        options: options.join(" "),
    }
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind::{ArgumentConflict, UnknownArgument, ValueValidation};
    use clap::{ArgMatches, CommandFactory as _};

    use super::{Command, Invocation, invocation};

    fn parse(line: &str) -> Result<ArgMatches, clap::Error> {
        let arguments = ["holdfast-bench"].into_iter().chain(line.split(' '));
        Command::command().try_get_matches_from(arguments)
    }

    #[test]
    fn the_definition_is_consistent() {
        Command::command().debug_assert();
    }

    #[test]
    fn reports_record_only_the_options_that_define_the_load() {
        let line = "fanout --watchers 5,7 --user root:secret --json new.json --compare old.json --endpoints a:1 --rate=3";
        let Invocation { command, options } = invocation(&parse(line).unwrap());
        assert_eq!(command, "fanout");
        assert_eq!(options, "--rate=3 --watchers=5,7");
    }

    #[test]
    fn invalid_and_ignored_options_are_rejected() {
        for (line, kind) in [
            ("put --plots x", UnknownArgument),
            ("put --rate nan", ValueValidation),
            ("put --json no/such/directory.json", ValueValidation),
            ("put --json /", ValueValidation),
            ("put --html -", ValueValidation),
            ("scale --json -", ValueValidation),
            ("put --connections 0", ValueValidation),
            ("put --in-flight 0", ValueValidation),
            ("load --workload put --threads 0", ValueValidation),
            ("control-plane --pods 0", ValueValidation),
            ("latency --loads writes:0", ValueValidation),
            ("latency --sync-ms=-1", ValueValidation),
            ("fanout --endpoints a:1 --topology zones", ArgumentConflict),
            ("compare --quick --seconds 5", ArgumentConflict),
            ("fanout --servers etcd --dry-run", ArgumentConflict),
            ("fanout --endpoints a:1 --members 3", ArgumentConflict),
            ("kubernetes --endpoints a:1 --data-dir x", ArgumentConflict),
        ] {
            assert_eq!(parse(line).unwrap_err().kind(), kind, "{line}");
        }
    }
}

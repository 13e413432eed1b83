//! Runs an in-memory server from the command line of kube-apiserver.

use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::Path;

use holdfast_api::error_chain;
use holdfast_apiserver::options::{AdmissionPlugin, ServiceCidr};
use holdfast_store::version::HOLDFAST_VERSION;

use super::{Flags, find_flag, runtime, server_config, wants_help};
use crate::config::flags::{self, Group, Support};
use crate::config::syntax;
use crate::signals::Signals;
use crate::{logging, serve};

/// envtest searches this text for flags of old versions, at the start of a line.
const HELP: &str = "\
This kube-apiserver is Holdfast's test server. It keeps all objects in memory, and exits with its parent process.
It implements the flags under \"Kubernetes API\" in `holdfast --help`, and logs those that it ignores.
See `holdfast envtest --help`.
";

/// Serves until the process is terminated.
pub(super) fn run(flags: &Flags) -> Result<(), String> {
    if find_flag(flags, "version").is_some() {
        return writeln!(
            io::stdout(),
            "Kubernetes v1.37 (Holdfast {HOLDFAST_VERSION})"
        )
        .map_err(|error| error.to_string());
    }
    if wants_help(flags) {
        return io::stdout()
            .write_all(HELP.as_bytes())
            .map_err(|error| error.to_string());
    }
    if find_flag(flags, "etcd-servers").is_some_and(|urls| urls.contains("https://")) {
        return Err("this is a test server that keeps objects in memory, and cannot use --etcd-servers with https. \
                    For a real cluster, run the binary under the name holdfast"
            .to_owned());
    }
    if find_flag(flags, "cert-dir")
        .or(find_flag(flags, "tls-cert-file"))
        .is_none()
    {
        return Err("--cert-dir or --tls-cert-file is required".to_owned());
    }
    let (supported, ignored) = translate(flags);
    let supported: Vec<_> = supported
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .collect();
    let config = server_config(&supported)?;
    logging::start(&config.log).map_err(|error| error.to_string())?;
    if !ignored.is_empty() {
        tracing::warn!(flags = ignored.join(" "), "ignoring unsupported flags");
    }
    tracing::info!(
        controllers = config.runs_controllers,
        fault_seed = config.api_faults.as_ref().map(|faults| faults.seed()),
        "starting a test server; all objects are kept in memory"
    );
    let result = runtime()?.block_on(async {
        let mut signals = Signals::new(false).map_err(|error| error.to_string())?;
        let running = serve::start(config).map_err(|error| error_chain(&error))?;
        let result = tokio::select! {
            _ = signals.next() => Ok(()),
            reason = running.store().stopped() => Err(reason.to_string()),
        };
        running.flush_audit_log();
        // There is nothing to save, and tests wait for the exit.
        std::mem::forget(running);
        result
    });
    logging::flush();
    result
}

/// Returns the flags for the node, and those that are ignored.
fn translate(given: &Flags) -> (Vec<(&'static str, String)>, Vec<String>) {
    let mut node = vec![
        ("secure-port", "6443".to_owned()),
        ("log-format", "console".to_owned()),
    ];
    let mut ignored = Vec::new();
    let mut restricts_nodes = false;
    for (name, value) in given {
        let flag = flags::find(name);
        let flag =
            flag.filter(|flag| (flag.group, flag.support) == (Group::Api, Support::Supported));
        let mut keep_items = |keep: &dyn Fn(&str) -> bool| {
            let items = syntax::parse_list(value).into_iter();
            let (kept, dropped): (Vec<_>, Vec<_>) = items.partition(|item| keep(item));
            if !dropped.is_empty() {
                ignored.push(format!("--{name}={}", dropped.join(",")));
            }
            kept.join(",")
        };
        match (name.as_str(), flag) {
            ("etcd-servers", _) => {}
            ("cert-dir", _) if find_flag(given, "tls-cert-file").is_some() => {}
            ("cert-dir", _) => {
                let file = |name| Path::new(value).join(name).display().to_string();
                if Path::new(&file("apiserver.crt")).exists() {
                    node.push(("tls-cert-file", file("apiserver.crt")));
                    node.push(("tls-private-key-file", file("apiserver.key")));
                } else {
                    node.push(("api-cert-dir", value.clone()));
                    node.push(("data-dir", value.clone()));
                }
            }
            // Endpoints cannot have such an address, in kube-apiserver either.
            ("advertise-address", _) if is_local(value) => {}
            ("service-cluster-ip-range", Some(flag)) => {
                let ipv4 = keep_items(&|range| ServiceCidr::parse(range).is_some());
                node.extend((!ipv4.is_empty()).then_some((flag.name, ipv4)));
            }
            ("enable-admission-plugins", Some(flag)) => {
                restricts_nodes |= value.contains("NodeRestriction");
                node.push((flag.name, keep_items(&is_implemented_plugin)));
            }
            ("disable-admission-plugins", Some(flag)) => {
                let can_disable =
                    |name: &str| is_implemented_plugin(name) && name != "NamespaceLifecycle";
                node.push((flag.name, keep_items(&can_disable)));
            }
            (_, Some(flag)) => node.push((flag.name, value.clone())),
            (_, None) => ignored.push(format!("--{name}={value}")),
        }
    }
    // kube-apiserver does not enable it by default.
    if !restricts_nodes {
        node.push(("disable-admission-plugins", "NodeRestriction".to_owned()));
    }
    (node, ignored)
}

fn is_local(address: &str) -> bool {
    let address = address.parse::<IpAddr>();
    address.is_ok_and(|address| address.is_loopback() || address.is_unspecified())
}

fn is_implemented_plugin(name: &str) -> bool {
    AdmissionPlugin::ALL
        .iter()
        .any(|plugin| format!("{plugin:?}") == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::envtest::parse_flags;

    #[test]
    fn supported_flags_take_effect_and_the_others_are_reported() {
        let line = "--secure-port 7443 --bind-address=127.0.0.1 --advertise-address=127.0.0.1 -v 4 --profiling \
                    --etcd-servers=http://127.0.0.1:1 --feature-gates=A=true --runtime-config=api/all=true \
                    --service-cluster-ip-range=fd00::/108,10.0.0.0/24 --disable-admission-plugins=ServiceAccount \
                    --enable-admission-plugins=PodSecurity,AlwaysPullImages";
        let (node, ignored) = translate(&parse_flags(line.split_whitespace().map(str::to_owned)));
        assert_eq!(
            ignored.join(" "),
            "--v=4 --profiling=true --feature-gates=A=true --runtime-config=api/all=true \
             --service-cluster-ip-range=fd00::/108 --enable-admission-plugins=AlwaysPullImages"
        );
        let node: Vec<_> = node
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        let config = Config::in_memory(&node).unwrap();
        assert_eq!(
            config.listen_api_urls[0].to_string(),
            "https://127.0.0.1:7443"
        );
        assert_eq!(config.service_cidr.to_string(), "10.0.0.0/24");
        assert_eq!(
            config.api_auth.disabled_plugins,
            [
                AdmissionPlugin::ServiceAccount,
                AdmissionPlugin::NodeRestriction
            ]
        );
    }
}

//! The banner, which suggests first commands to an interactive user.

use std::net::SocketAddr;

use holdfast_net::tls::{ClientAuthMode, Settings};
use holdfast_store::version::HOLDFAST_VERSION;

use crate::config::Config;
use crate::config::layout::{ETCDCTL_ENV, SYSTEM_DATA_DIR};
use crate::pki::kubeconfig::KUBECONFIG;
use crate::shell;

/// Returns the banner of a node whose first client listener has this address.
pub(super) fn banner(config: &Config, address: SocketAddr) -> String {
    if config.is_managed {
        return managed(config);
    }
    let data_dir = shell::path(&config.store.data_dir);
    let is_secure = config.listen_client_urls[0].is_secure();
    let certificates = config.client_tls.as_ref().filter(|_| is_secure);
    let certificates = certificates.map(certificate_flags).unwrap_or_default();
    let scheme = if is_secure { "https" } else { "http" };
    let etcdctl = match address.to_string().as_str() {
        "127.0.0.1:2379" if !is_secure => "etcdctl".to_owned(),
        other if !is_secure => format!("etcdctl --endpoints={other}"),
        other => format!("etcdctl --endpoints=https://{other}{certificates}"),
    };
    format!(
        "Holdfast {HOLDFAST_VERSION} is ready on {scheme}://{address}, with its data in {data_dir}.\n\n\
         Try it in another terminal:\n  \
         {etcdctl} put greeting hello\n  \
         {etcdctl} get greeting\n  \
         {etcdctl} watch greeting\n\
         {}  curl{certificates} {scheme}://{address}/health\n\n\
         Press Ctrl-C to stop; the data is kept. Settings: {} --help\n",
        kubectl_commands(config),
        shell::program(),
    )
}

/// Returns the banner of a member from `holdfast init` or `holdfast join`.
pub(crate) fn managed(config: &Config) -> String {
    let (program, data_dir) = (shell::program(), shell::path(&config.store.data_dir));
    let flag = match data_dir.as_str() {
        SYSTEM_DATA_DIR => String::new(),
        other => format!(" --data-dir {other}"),
    };
    format!(
        "Holdfast {HOLDFAST_VERSION}: member {} is ready, with its settings in {}.\n\n\
         Try it on this machine:\n  \
         {program} status{flag}\n\
         {}  . {} && etcdctl member list\n  \
         {program} token create{flag}\n",
        config.store.name,
        shell::path(&config.layout().config_file()),
        kubectl_commands(config),
        shell::path(&config.layout().client_dir().join(ETCDCTL_ENV)),
    )
}

fn kubectl_commands(config: &Config) -> String {
    let url = config.listen_api_urls.first();
    match url.filter(|_| config.api_identity.is_none()) {
        None => String::new(),
        Some(url) if url.is_secure() => {
            let kubectl = format!(
                "kubectl --kubeconfig {}",
                shell::path(&config.layout().client_dir().join(KUBECONFIG))
            );
            format!(
                "  {kubectl} get namespaces\n  {kubectl} proxy    # then open http://127.0.0.1:8001/\n"
            )
        }
        Some(url) => format!("  kubectl --server {url} get namespaces\n"),
    }
}

/// Returns the flags that etcdctl or curl needs to connect to a node with TLS.
fn certificate_flags(tls: &Settings) -> String {
    let server_cert = tls.identity.as_ref().map(|identity| &identity.certificate);
    let trusted = tls.ca_file.as_ref().or(server_cert);
    let mut flags = trusted.map_or_else(String::new, |file| {
        format!(" --cacert {}", shell::path(file))
    });
    if tls.client_auth == ClientAuthMode::Required {
        flags.push_str(" --cert CLIENT.crt --key CLIENT.key");
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_banner_shows_the_endpoint_only_if_it_is_not_etcdctls_default() {
        let text = |address: &str| banner(&Config::default(), address.parse().unwrap());
        assert!(text("127.0.0.1:2379").contains("\n  etcdctl put greeting hello\n"));
        assert!(
            text("127.0.0.1:9")
                .contains("\n  etcdctl --endpoints=127.0.0.1:9 put greeting hello\n")
        );
        assert!(text("127.0.0.1:9").contains("/default.etcd"));
    }
}

//! The files that a member derives from the [`ClusterState`]. All functions block.

use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

use holdfast_net::url::parse_host_port;

use super::state::ClusterState;
use crate::config::Config;
use crate::config::layout::{ETCDCTL_ENV, Layout};
use crate::pki::kubeconfig::{Credentials, KUBECONFIG};
use crate::pki::write_if_changed;
use crate::shell;

/// Reads the member's copy of the state.
pub(crate) fn load(layout: &Layout) -> io::Result<ClusterState> {
    let path = layout.state_file();
    let state = fs::read(&path).and_then(|json| Ok(serde_json::from_slice(&json)?));
    state.map_err(|error| {
        let advice = match error.kind() {
            io::ErrorKind::PermissionDenied => "run this as root, or as the user of the node",
            _ => "copy that file from another member, or use `holdfast restore`",
        };
        io::Error::new(
            error.kind(),
            format!("cannot read {}: {error}; {advice}", path.display()),
        )
    })
}

/// Saves the state, and brings the certificates, the kubeconfig and the settings for etcdctl up to date.
pub(crate) fn write(config: &Config, state: &ClusterState) -> io::Result<()> {
    let (layout, now) = (config.layout(), SystemTime::now());
    write_if_changed(&layout.state_file(), &state.to_json())?;
    let (api, etcd) = (layout.api_pki(), layout.etcd_pki());
    api.install(&state.api_ca.current, &state.api_ca.previous)?;
    api.ensure_api(&config.api_names(), now)?;
    etcd.install(&state.etcd_ca.current, &state.etcd_ca.previous)?;
    // Peers are identified by these names, so the certificate must not have shared ones such as a load balancer's.
    let store = &config.store;
    let urls = store
        .advertise_client_urls
        .iter()
        .chain(&store.initial_advertise_peer_urls);
    let hosts = urls.filter_map(|url| Some(parse_host_port(url).ok()?.0.to_owned()));
    etcd.ensure_member(&hosts.collect::<Vec<_>>(), now)?;
    etcd.ensure_join(now)?;
    etcd.ensure_admin("client", "root", now)?;

    if layout.client_dir() != layout.data_dir {
        return Ok(());
    }
    write_client_settings(config, state, &layout.data_dir, Credentials::Embedded)
}

/// Returns the administrator's kubeconfig, with a context for each member.
pub(crate) fn kubeconfig(
    config: &Config,
    state: &ClusterState,
    credentials: Credentials,
) -> io::Result<String> {
    let (own_name, own_url) = (config.store.name.as_str(), config.join_url());
    let others = state.members.iter().filter(|(name, _)| *name != own_name);
    let mut servers = vec![(own_name, own_url.as_str())];
    servers.extend(others.map(|(name, member)| (name.as_str(), member.api_url.as_str())));
    config.layout().api_pki().kubeconfig(&servers, credentials)
}

/// Writes the settings for kubectl and etcdctl.
pub(crate) fn write_client_settings(
    config: &Config,
    state: &ClusterState,
    directory: &Path,
    credentials: Credentials,
) -> io::Result<()> {
    if !config.listen_api_urls.is_empty() {
        write_if_changed(
            &directory.join(KUBECONFIG),
            &kubeconfig(config, state, credentials)?,
        )?;
    }
    let (store, etcd) = (&config.store, config.layout().etcd_pki());
    let client = etcd.identity("client");
    let settings = format!(
        "export ETCDCTL_ENDPOINTS={}\nexport ETCDCTL_CACERT={}\nexport ETCDCTL_CERT={}\nexport ETCDCTL_KEY={}\n",
        // Only this member, because `etcdctl snapshot save` rejects a list.
        shell::quote(
            store
                .advertise_client_urls
                .first()
                .map_or("", String::as_str)
        ),
        shell::path(&etcd.ca_file()),
        shell::path(&client.certificate),
        shell::path(&client.key),
    );
    write_if_changed(&directory.join(ETCDCTL_ENV), &settings)
}

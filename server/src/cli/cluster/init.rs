//! `holdfast init`: creates the first member of a secure cluster.

use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::setup::{MemberArgs, NewMember, Settings, join_command};
use super::{Result, print};
use crate::config::HAS_KUBERNETES;
use crate::managed::state::ClusterState;
use crate::pki::authority::{hex, random};

const TOKEN_TTL: Duration = Duration::from_secs(24 * 3600);

/// Create a secure cluster, and print the command that joins it
///
/// Generates the CAs and the key that encrypts Secrets, and starts the first member. Peers and etcd
/// clients use mutual TLS, and the Kubernetes API uses RBAC. If the systemd unit is installed, it is
/// enabled and started; otherwise the member runs in the foreground.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct InitArgs {
    /// Serve only etcd's API, on all members
    #[arg(long)]
    no_kubernetes: bool,
    /// Additional names or IP addresses for the certificates of the Kubernetes API, such as a load balancer's
    #[arg(long, value_delimiter = ',')]
    tls_san: Vec<String>,
    #[command(flatten)]
    member: MemberArgs,
}

pub(super) fn run(args: &InitArgs) -> Result {
    let member = args.member.check(None)?;
    let mut settings = Settings::new();
    if !args.tls_san.is_empty() {
        settings.insert("tls-san".to_owned(), args.tls_san.join(","));
    }
    let has_api = HAS_KUBERNETES && !args.no_kubernetes;
    let settings = first_member_settings(&member, settings, has_api);
    let encryption = format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  \
         providers:\n  - secretbox:\n      keys:\n      - name: key1\n        secret: {}\n",
        BASE64_STANDARD.encode(random::<32>())
    );
    let state = ClusterState::generate(SystemTime::now())?;
    let encryption = Some(encryption.as_str()).filter(|_| has_api);
    member.begin()?;
    create(&args.member, &member, &settings, state, encryption)
}

/// Returns the settings of a member that is alone in a new cluster.
pub(super) fn first_member_settings(
    member: &NewMember<'_>,
    mut settings: Settings,
    serves_kubernetes: bool,
) -> Settings {
    // Two clusters on the same addresses get different IDs.
    settings.insert("initial-cluster-token".to_owned(), hex(&random::<8>()));
    member.settings(settings, serves_kubernetes)
}

/// Writes the files of the first member, prints the join command, and starts the member.
pub(super) fn create(
    args: &MemberArgs,
    member: &NewMember<'_>,
    settings: &Settings,
    mut state: ClusterState,
    encryption: Option<&str>,
) -> Result {
    let token = state.create_token(TOKEN_TTL, SystemTime::now());
    let config = member.write(settings, &state, encryption)?;
    print(&format!(
        "Created member {} in {}. To add a member, run this on its machine within 24 hours:\n\n  {}\n",
        member.name,
        member.layout.data_dir.display(),
        join_command(&config, &token)
    ))?;
    args.start(&config)
}

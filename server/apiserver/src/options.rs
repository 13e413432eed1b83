//! The options of the API server. The flags are those of kube-apiserver.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use holdfast_machinery::auth::oidc;
use holdfast_net::tls::Identity;

use crate::faults::FaultInjector;

/// An authorizer (`--authorization-mode`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorizationMode {
    /// Allows every request of an authenticated user.
    AlwaysAllow,
    /// Allows nothing.
    AlwaysDeny,
    /// Allows kubelets what their pods need.
    Node,
    /// Role-based access control.
    Rbac,
    /// Delegates to a SubjectAccessReview webhook.
    Webhook,
}

/// The admission plugins that Holdfast implements, in upstream's order: its default ones, and NodeRestriction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are upstream's")]
pub enum AdmissionPlugin {
    NamespaceLifecycle,
    LimitRanger,
    ServiceAccount,
    NodeRestriction,
    TaintNodesByCondition,
    PodSecurity,
    Priority,
    DefaultTolerationSeconds,
    DefaultStorageClass,
    StorageObjectInUseProtection,
    /// Has nothing to do, as in upstream by default: PodGroups are not served.
    PodGroupProtection,
    PersistentVolumeClaimResize,
    RuntimeClass,
    CertificateApproval,
    CertificateSigning,
    ClusterTrustBundleAttest,
    CertificateSubjectRestriction,
    DefaultIngressClass,
    PodTopologyLabels,
    NodeDeclaredFeatureValidator,
    PodResizeValidator,
    MutatingAdmissionPolicy,
    MutatingAdmissionWebhook,
    ValidatingAdmissionPolicy,
    ValidatingAdmissionWebhook,
    ResourceQuota,
}

impl AdmissionPlugin {
    /// All plugins.
    pub const ALL: [Self; 26] = [
        Self::NamespaceLifecycle,
        Self::LimitRanger,
        Self::ServiceAccount,
        Self::NodeRestriction,
        Self::TaintNodesByCondition,
        Self::PodSecurity,
        Self::Priority,
        Self::DefaultTolerationSeconds,
        Self::DefaultStorageClass,
        Self::StorageObjectInUseProtection,
        Self::PodGroupProtection,
        Self::PersistentVolumeClaimResize,
        Self::RuntimeClass,
        Self::CertificateApproval,
        Self::CertificateSigning,
        Self::ClusterTrustBundleAttest,
        Self::CertificateSubjectRestriction,
        Self::DefaultIngressClass,
        Self::PodTopologyLabels,
        Self::NodeDeclaredFeatureValidator,
        Self::PodResizeValidator,
        Self::MutatingAdmissionPolicy,
        Self::MutatingAdmissionWebhook,
        Self::ValidatingAdmissionPolicy,
        Self::ValidatingAdmissionWebhook,
        Self::ResourceQuota,
    ];
}

/// Authentication by a front proxy that names the user in request headers (`--requestheader-*`).
#[derive(Clone, Debug)]
pub struct RequestHeaderOptions {
    /// The CAs of the proxy's client certificate.
    pub client_ca_file: PathBuf,
    /// The allowed common names of that certificate. If empty, any name is allowed.
    pub allowed_names: Vec<String>,
    /// The headers that contain the user name.
    pub username_headers: Vec<String>,
    /// The headers that contain the UID.
    pub uid_headers: Vec<String>,
    /// The headers that contain groups.
    pub group_headers: Vec<String>,
    /// The prefixes of the headers that contain extra attributes.
    pub extra_prefixes: Vec<String>,
}

/// The options of the audit log.
#[derive(Clone, Debug)]
pub struct AuditOptions {
    /// The file, or `-` for standard output.
    pub path: PathBuf,
    /// The policy file. Without one, each request is logged once, at the `Metadata` level.
    pub policy: Option<PathBuf>,
    /// The size at which the file is rotated.
    pub max_bytes: u64,
    /// The number of rotated files to keep; 0 keeps all.
    pub max_backups: usize,
    /// The number of days for which rotated files are kept; 0 keeps them forever.
    pub max_age_days: u64,
}

/// The options of connections to kubelets, pods and extension API servers.
#[derive(Clone, Debug)]
pub struct ProxyOptions {
    /// The CAs of the kubelets' certificates. Without them, these are not verified.
    pub kubelet_ca_file: Option<PathBuf>,
    /// The client certificate for kubelets.
    pub kubelet_identity: Option<Identity>,
    /// The types of node addresses, in order of preference.
    pub kubelet_address_types: Vec<String>,
    /// The client certificate for extension API servers.
    pub aggregator_identity: Option<Identity>,
    /// Whether nodes and pods may have loopback addresses.
    pub allows_loopback: bool,
}

/// The options of authentication, authorization, admission and auditing.
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// Whether requests without credentials are allowed.
    pub anonymous_auth: bool,
    /// The CAs of client certificates, in addition to the server's own CA.
    pub client_ca_file: Option<PathBuf>,
    /// The front proxy, if any.
    pub request_header: Option<RequestHeaderOptions>,
    /// The static token file.
    pub token_auth_file: Option<PathBuf>,
    /// Whether bootstrap tokens are accepted.
    pub bootstrap_token_auth: bool,
    /// The accepted issuers of service account tokens. New tokens get the first one.
    pub issuers: Vec<String>,
    /// The audiences that identify this API.
    pub audiences: Vec<String>,
    /// The key that signs service account tokens. Without it, the cluster generates one and keeps it in the store.
    pub signing_key_file: Option<PathBuf>,
    /// Additional keys that verify service account tokens.
    pub key_files: Vec<PathBuf>,
    /// The URL of the public keys, if they are not served at the issuer.
    pub jwks_uri: String,
    /// The maximum lifetime of a token, in seconds.
    pub max_token_expiration: Option<i64>,
    /// Whether the lifetime of projected tokens is extended, for clients that never reload them.
    pub extend_token_expiration: bool,
    /// The structured authentication configuration.
    pub authentication_config: Option<PathBuf>,
    /// The OIDC issuer from the `--oidc-*` flags, and its CA file.
    pub oidc: Option<(oidc::JwtAuthenticatorConfig, Option<PathBuf>)>,
    /// The kubeconfig of the TokenReview webhook.
    pub token_webhook: Option<PathBuf>,
    /// The authorizers, in order.
    pub modes: Vec<AuthorizationMode>,
    /// The kubeconfig of the SubjectAccessReview webhook.
    pub authorization_webhook: Option<PathBuf>,
    /// The disabled admission plugins.
    pub disabled_plugins: Vec<AdmissionPlugin>,
    /// The `AdmissionConfiguration`, which configures PodSecurity.
    pub admission_config: Option<PathBuf>,
    /// Whether pods may have privileged containers.
    pub allow_privileged: bool,
    /// The audit log, if enabled.
    pub audit: Option<AuditOptions>,
    /// How the server authenticates to kubelets and extension API servers.
    pub proxy: ProxyOptions,
}

/// The general options of the API server.
#[derive(Clone, Debug)]
pub struct Options {
    /// The version of Holdfast, which `/version` reports.
    pub holdfast_version: &'static str,
    /// The maximum size of a transaction, in bytes.
    pub max_request_bytes: usize,
    /// The port that is advertised in the endpoints of `default/kubernetes`.
    pub port: u16,
    /// The address that this member advertises there while it has a leader.
    pub advertise_address: Option<IpAddr>,
    /// The deadline of all requests except the long-running ones.
    pub request_timeout: Duration,
    /// Requests that take longer than this are logged.
    pub slow_request_threshold: Duration,
    /// The range of cluster IPs.
    pub service_cidr: ServiceCidr,
    /// The CAs of the front proxy's certificate, as PEM.
    pub request_header_ca: String,
    /// Whether the controllers that stand in for kube-controller-manager run.
    pub runs_controllers: bool,
    /// The faults of a test server.
    pub faults: Option<Arc<FaultInjector>>,
}

/// The range of cluster IPs (`--service-cluster-ip-range`).
#[derive(Clone, Copy, Debug)]
pub struct ServiceCidr {
    pub(crate) base: u32,
    prefix_len: u32,
}

impl ServiceCidr {
    /// Returns the range that contains an address, or `None` unless the prefix length is between 8 and 30.
    fn new(address: Ipv4Addr, prefix_len: u32) -> Option<Self> {
        (8..=30).contains(&prefix_len).then(|| Self {
            base: u32::from(address) & (u32::MAX << (32 - prefix_len)),
            prefix_len,
        })
    }

    /// Parses a range such as `10.96.0.0/12`.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, prefix_len) = text.split_once('/')?;
        Self::new(address.parse().ok()?, prefix_len.parse().ok()?)
    }

    /// Returns the first IP, which belongs to the `default/kubernetes` Service.
    pub fn first(self) -> Ipv4Addr {
        Ipv4Addr::from(self.base + 1)
    }

    pub(crate) fn size(self) -> u32 {
        1 << (32 - self.prefix_len)
    }

    /// Returns false for the network address and the broadcast address.
    pub(crate) fn contains(self, address: Ipv4Addr) -> bool {
        (1..self.size() - 1).contains(&u32::from(address).wrapping_sub(self.base))
    }
}

impl Display for ServiceCidr {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}/{}", Ipv4Addr::from(self.base), self.prefix_len)
    }
}

/// Reads and parses the file that a flag names. An error names both the flag and the file.
pub(crate) fn load_file<T, E: Display>(
    flag: &str,
    path: &Path,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, String> {
    let contents = std::fs::read_to_string(path).map_err(|error| error.to_string());
    let built = contents.and_then(|contents| parse(&contents).map_err(|error| error.to_string()));
    built.map_err(|message| format!("--{flag}: {} cannot be used: {message}", path.display()))
}

/// What the API server needs from the process that embeds it, besides [`Storage`](crate::storage::Storage).
pub trait Host: Send + Sync {
    /// Returns the current CAs of client certificates as PEM, the member's own first. They are published for extension
    /// API servers.
    fn client_ca(&self) -> String;

    /// Returns whether the member has not caught up with a quorum since it started.
    fn is_starting(&self) -> bool;

    /// Sets or clears a problem that the member's status reports.
    fn set_warning(&self, warning: Option<&'static str>);

    /// Returns the content type and the body of the response to `/metrics`.
    fn render_metrics(&self) -> (&'static str, String);
}

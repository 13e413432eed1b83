//! What the flags say about users, rights and the audit log. The flags are kube-apiserver's.

use std::path::PathBuf;

use holdfast_machinery::auth::claims;

/// Who decides about requests (`--authorization-mode`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Everybody who is known may do everything.
    AlwaysAllow,
    /// Allows nothing.
    AlwaysDeny,
    /// Kubelets may do what their pods need.
    Node,
    /// Roles and bindings.
    Rbac,
    /// Another server.
    Webhook,
}

/// The admission plugins of kube-apiserver that Holdfast has, and that can be switched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are upstream's")]
pub enum Plugin {
    CertificateApproval,
    CertificateSigning,
    CertificateSubjectRestriction,
    ClusterTrustBundleAttest,
    DefaultTolerationSeconds,
    LimitRanger,
    NodeRestriction,
    Priority,
    ResourceQuota,
    ServiceAccount,
    StorageObjectInUseProtection,
}

impl Plugin {
    /// All of them.
    pub const ALL: [Self; 11] = [
        Self::CertificateApproval,
        Self::CertificateSigning,
        Self::CertificateSubjectRestriction,
        Self::ClusterTrustBundleAttest,
        Self::DefaultTolerationSeconds,
        Self::LimitRanger,
        Self::NodeRestriction,
        Self::Priority,
        Self::ResourceQuota,
        Self::ServiceAccount,
        Self::StorageObjectInUseProtection,
    ];
}

/// A proxy that has found out the user, and names it in headers.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// The authorities of its certificate.
    pub authorities: PathBuf,
    /// The common names that its certificate may have; any if there are none.
    pub names: Vec<String>,
    /// The headers with the user's name.
    pub user_headers: Vec<String>,
    /// Those with the uid.
    pub uid_headers: Vec<String>,
    /// Those with groups.
    pub group_headers: Vec<String>,
    /// How the names of headers begin that say more about the user.
    pub extra_prefixes: Vec<String>,
}

/// Where the audit log goes, and what it holds.
#[derive(Clone, Debug)]
pub struct AuditSettings {
    /// The file, or `-` for the standard output.
    pub path: PathBuf,
    /// Without a policy, each request gets one line.
    pub policy: Option<PathBuf>,
    /// At this size a new file begins.
    pub most_bytes: u64,
    /// How many old files are kept; 0 for all.
    pub backups: usize,
    /// For how many days old files are kept; 0 for ever.
    pub days: u64,
}

/// All of it.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Whether requests without a user are let in.
    pub has_anonymous: bool,
    /// Authorities of clients' certificates, beside the API's own.
    pub client_authorities: Option<PathBuf>,
    /// The proxy, if there is one.
    pub proxy: Option<Proxy>,
    /// A file with tokens and their users.
    pub token_file: Option<PathBuf>,
    /// Whether the tokens count with which new nodes join.
    pub has_bootstrap_tokens: bool,
    /// Issuers in the tokens of service accounts. New tokens get the first one.
    pub issuers: Vec<String>,
    /// The audiences that stand for this API.
    pub audiences: Vec<String>,
    /// The key that signs these tokens. Without it, the cluster makes one and keeps it in the store.
    pub signing_key: Option<PathBuf>,
    /// More keys whose tokens count.
    pub keys: Vec<PathBuf>,
    /// Where others find the keys, if not at the issuer.
    pub keys_url: String,
    /// The longest life of a token, in seconds.
    pub longest_token: Option<i64>,
    /// Whether the tokens that kubelets give to pods outlive their hour, for programs that never read them again.
    pub extends_tokens: bool,
    /// A file with other issuers of tokens.
    pub authentication: Option<PathBuf>,
    /// One such issuer from flags, and the file with its authorities.
    pub oidc: Option<(claims::Settings, Option<PathBuf>)>,
    /// The kubeconfig of a server that knows tokens.
    pub token_webhook: Option<PathBuf>,
    /// Who decides, in this order.
    pub modes: Vec<Mode>,
    /// The kubeconfig of a server that decides.
    pub authorization_webhook: Option<PathBuf>,
    /// The plugins that are switched off.
    pub disabled: Vec<Plugin>,
    /// The audit log, if there is one.
    pub audit: Option<AuditSettings>,
}

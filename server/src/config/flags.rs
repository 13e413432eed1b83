//! The node's flags. The command line, `ETCD_*` variables, the config file and `--help` all derive from this table.

use ValueType::{Bool, Choice, Duration, Int, List, Size, Str};

/// A flag of the node.
#[derive(Debug)]
pub(crate) struct Flag {
    /// The name, without leading dashes.
    pub(crate) name: &'static str,
    pub(crate) value_type: ValueType,
    /// The default, in the syntax of the command line.
    pub(crate) default: &'static str,
    pub(crate) support: Support,
    pub(crate) group: Group,
    pub(crate) help: &'static str,
}

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueType {
    /// `--f`, `--f=true`, `--f=false`.
    Bool,
    /// An integer in this inclusive range.
    Int(i64, i64),
    /// A Go duration: `100ms`, `1m30s`.
    Duration,
    /// A number of bytes: `512MiB`, `1073741824`.
    Size,
    /// Any string.
    Str,
    /// A comma-separated list.
    List,
    /// One of these strings.
    Choice(&'static [&'static str]),
}

/// Whether a flag is implemented.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Support {
    /// Implemented.
    Supported,
    /// Ignored with a warning, so that existing etcd command lines work.
    NoEffect,
    /// Rejected unless it has its default value, because ignoring it would be dangerous.
    Rejected,
}

/// A section of `--help`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    /// The basic settings.
    Member,
    /// Flags that etcd does not have.
    Holdfast,
    /// kube-apiserver's flags. A repeated list flag appends.
    Api,
    /// Bootstrap and membership.
    Cluster,
    /// Limits for clients.
    Limits,
    /// Logs and metrics.
    Monitoring,
    /// TLS and authentication.
    Security,
    /// Timings and internals.
    Tuning,
    /// Flags of older etcd versions. Hidden from the help.
    Legacy,
}

/// The upper bound of unlimited integers.
const MAX: i64 = i64::MAX;
const U32_MAX: i64 = 4_294_967_295;

macro_rules! flags {
    ($( [$group:ident] $( $name:literal $value_type:expr, $default:literal $support:ident $help:literal; )* )*) => {
        &[ $( $( Flag {
            name: $name,
            value_type: $value_type,
            default: $default,
            support: Support::$support,
            group: Group::$group,
            help: $help,
        }, )* )* ]
    };
}

/// All flags of the node.
pub(crate) const FLAGS: &[Flag] = flags! {
    [Member]
    "name" Str, "default" Supported "Human-readable name of this member.";
    "data-dir" Str, "" Supported "Path to the data directory, created with mode 0700. Defaults to <name>.etcd.";
    "wal-dir" Str, "" Supported "Path to a dedicated WAL directory.";
    "listen-client-urls" List, "http://localhost:2379" Supported "URLs to listen on for client gRPC and HTTP traffic.";
    "advertise-client-urls" List, "http://localhost:2379" Supported "Client URLs to advertise. Required if --listen-client-urls is set.";
    "listen-client-http-urls" List, "" Supported "Additional URLs that serve only HTTP.";
    "enable-grpc-gateway" Bool, "true" Supported "Enable the gRPC gateway: JSON over HTTP under /v3/ on the client port.";
    "listen-metrics-urls" List, "" Supported "Additional URLs that serve only /metrics, /health, /livez and /readyz.";
    "config-file" Str, "" Supported "Path to a YAML or JSON config file. If set, all other flags and variables are ignored.";
    "version" Bool, "false" Supported "Print the version and exit.";

    [Holdfast]
    "listen-api-urls" List, "" Supported "URLs of the Kubernetes API; http only on loopback. Defaults to port 6443 if none of etcd's URL and cluster flags is set.";
    "api-cert-dir" Str, "" Supported "Certificate directory of the Kubernetes API; missing certificates are generated. Defaults to pki in the data directory.";
    "tls-san" List, "" Supported "Additional names and IP addresses for the generated certificate of the Kubernetes API.";
    "managed" Bool, "false" Supported "Use and renew the certificates and keys that holdfast init or holdfast join put in the data directory.";
    "listen-join-urls" List, "" Supported "URLs for holdfast join, on a managed member without the Kubernetes API.";
    "guard-registry" Bool, "true" Supported "Reject writes and anonymous reads of the Kubernetes API's keys (/registry/) through the etcd API.";
    "insecure-peers" Bool, "false" Supported "Allow the Kubernetes API with a peer port that lacks mTLS. Also set by HOLDFAST_INSECURE_PEERS.";
    "allow-loopback-backends" Bool, "false" Supported "Connect to nodes and pods that have loopback addresses. For clusters on one machine.";
    "client-shards" Int(0, 1024), "0" Supported "Number of threads that serve client connections; 0 means one per core.";
    "memory-budget" Size, "512MiB" Supported "Approximate total memory, at least 64MiB. The key index has priority; values and caches share the rest.";
    "wal-direct-writes" Bool, "true" Supported "Write the WAL with direct I/O, if the file system supports it.";
    "scrub-rate" Size, "4MiB" Supported "Amount of stored data to check for corruption per second in the background; 0 disables it.";
    "accept-copied-data" Str, "" Supported "Start on a copied data directory. Without this flag, startup fails and reports the value to pass.";
    "end-with-stdin" Bool, "false" Supported "Shut down when standard input is closed, so that the node exits with its parent process.";

    [Api]
    "secure-port" Int(0, 65535), "0" Supported "Port of the Kubernetes API with TLS, as an alternative to --listen-api-urls.";
    "bind-address" Str, "0.0.0.0" Supported "IP address for --secure-port.";
    "advertise-address" Str, "" Supported "IP address at which pods reach this member's API. By default, that of its API or client URL.";
    "tls-cert-file" Str, "" Supported "Serving certificate of the Kubernetes API. With it, nothing is generated in --api-cert-dir.";
    "tls-private-key-file" Str, "" Supported "Key of --tls-cert-file.";
    "authorization-mode" List, "Node,RBAC" Supported "Ordered list of authorizers: Node, RBAC, Webhook, AlwaysAllow, AlwaysDeny.";
    "anonymous-auth" Bool, "true" Supported "Allow anonymous requests. They can read health and version, unless RBAC grants more.";
    "client-ca-file" Str, "" Supported "CA for client certificates, in addition to ca.crt in --api-cert-dir.";
    "token-auth-file" Str, "" Supported "Static token file with lines of token,user,uid and optionally a quoted list of groups.";
    "enable-bootstrap-token-auth" Bool, "false" Supported "Accept the bootstrap tokens that kubeadm uses to join nodes.";
    "service-account-issuer" List, "https://kubernetes.default.svc.cluster.local" Supported "Accepted issuers of service account tokens. New tokens use the first one.";
    "service-account-signing-key-file" Str, "" Supported "Key that signs service account tokens. By default, the cluster generates and stores one.";
    "service-account-key-file" List, "" Supported "Files with additional keys that verify service account tokens: PEM or JWKS.";
    "service-account-jwks-uri" Str, "" Supported "URI of the JSON Web Key Set, if it is not served by the issuer.";
    "service-account-max-token-expiration" Duration, "0s" Supported "Maximum validity of a service account token; 0s means no limit.";
    "service-account-extend-token-expiration" Bool, "true" Supported "Extend the validity of pod tokens to one year, for clients that never reload them.";
    "api-audiences" List, "" Supported "Audiences that identify this API. Defaults to the issuers.";
    "authentication-config" Str, "" Supported "File with an AuthenticationConfiguration: OIDC issuers and their CEL rules.";
    "oidc-issuer-url" Str, "" Supported "URL of a single OIDC issuer, as an alternative to --authentication-config.";
    "oidc-client-id" Str, "" Supported "Required audience of OIDC tokens.";
    "oidc-ca-file" Str, "" Supported "CA of the OIDC issuer's certificate. Defaults to the system's CAs.";
    "oidc-username-claim" Str, "sub" Supported "Claim to use as the user name.";
    "oidc-username-prefix" Str, "" Supported "Prefix of user names; - for none. Defaults to the issuer and #, unless the claim is email.";
    "oidc-groups-claim" Str, "" Supported "Claim to use as the user's groups.";
    "oidc-groups-prefix" Str, "" Supported "Prefix of group names.";
    "oidc-required-claim" List, "" Supported "Required claims, as claim=value,...";
    "authentication-token-webhook-config-file" Str, "" Supported "Kubeconfig of the token authentication webhook.";
    "authorization-webhook-config-file" Str, "" Supported "Kubeconfig of the authorization webhook, for --authorization-mode=Webhook.";
    "requestheader-client-ca-file" Str, "" Supported "CA of an authenticating proxy that identifies users in request headers.";
    "requestheader-allowed-names" List, "" Supported "Allowed common names of the proxy's certificate. By default, any is allowed.";
    "requestheader-username-headers" List, "X-Remote-User" Supported "Request headers with the user name.";
    "requestheader-uid-headers" List, "" Supported "Request headers with the user's UID.";
    "requestheader-group-headers" List, "X-Remote-Group" Supported "Request headers with the user's groups.";
    "requestheader-extra-headers-prefix" List, "X-Remote-Extra-" Supported "Prefixes of request headers with extra user attributes.";
    "proxy-client-cert-file" Str, "" Supported "Client certificate for requests that are forwarded to extension API servers.";
    "proxy-client-key-file" Str, "" Supported "Key of --proxy-client-cert-file.";
    "kubelet-client-certificate" Str, "" Supported "Client certificate for requests to kubelets, such as for logs and exec.";
    "kubelet-client-key" Str, "" Supported "Key of --kubelet-client-certificate.";
    "kubelet-certificate-authority" Str, "" Supported "CA of the kubelets' serving certificates. Without it, they are not verified.";
    "kubelet-preferred-address-types" List, "Hostname,InternalDNS,InternalIP,ExternalDNS,ExternalIP" Supported "Types of node addresses for connections to kubelets, in order of preference.";
    "enable-admission-plugins" List, "" Supported "Admission plugins that must be enabled. All supported ones are by default; others are rejected.";
    "disable-admission-plugins" List, "" Supported "Admission plugins to disable, such as ServiceAccount.";
    "admission-control-config-file" Str, "" Supported "File with an AdmissionConfiguration that sets the defaults and exemptions of PodSecurity.";
    "allow-privileged" Bool, "true" Supported "Allow privileged containers. Unlike in kube-apiserver, this is the default.";
    "service-cluster-ip-range" Str, "10.96.0.0/12" Supported "IPv4 CIDR for Service cluster IPs. Must be the same on all members.";
    "request-timeout" Duration, "1m0s" Supported "Deadline for Kubernetes requests, except watches, logs, exec, attach, port forwarding and proxies.";
    "http2-max-streams-per-connection" Int(0, U32_MAX), "0" Supported "Maximum number of concurrent streams per connection to the Kubernetes API; 0 means 128.";
    "api-max-connections" Int(0, U32_MAX), "0" Supported "Maximum number of connections to the Kubernetes API, if the open file limit allows as many; 0 means one for each MiB of memory.";
    "audit-log-path" Str, "" Supported "Path of the audit log, or - for standard output.";
    "audit-policy-file" Str, "" Supported "File with the audit Policy. By default, each request is logged in one line.";
    "audit-log-maxsize" Int(0, 1 << 30), "100" Supported "Size in megabytes at which the audit log is rotated; 0 disables rotation.";
    "audit-log-maxbackup" Int(0, MAX), "100" Supported "Maximum number of rotated audit logs to keep; 0 means no limit.";
    "audit-log-maxage" Int(0, MAX), "366" Supported "Maximum number of days to keep rotated audit logs; 0 means no limit.";
    "etcd-servers" List, "" NoEffect "etcd servers. The Kubernetes API always uses the store of its own member.";
    "etcd-cafile" Str, "" NoEffect "CA of --etcd-servers.";
    "etcd-certfile" Str, "" NoEffect "Client certificate for --etcd-servers.";
    "etcd-keyfile" Str, "" NoEffect "Key of --etcd-certfile.";
    "service-account-lookup" Bool, "true" NoEffect "Check that a token's service account exists. Always enabled.";
    "authentication-token-webhook-version" Choice(&["v1"]), "v1" NoEffect "API version of TokenReview. Always v1.";
    "authorization-webhook-version" Choice(&["v1"]), "v1" NoEffect "API version of SubjectAccessReview. Always v1.";
    "authentication-token-webhook-cache-ttl" Duration, "0s" NoEffect "How long to cache webhook responses. Holdfast does not cache them.";
    "authorization-webhook-cache-authorized-ttl" Duration, "0s" NoEffect "How long to cache webhook responses. Holdfast does not cache them.";
    "authorization-webhook-cache-unauthorized-ttl" Duration, "0s" NoEffect "How long to cache webhook responses. Holdfast does not cache them.";
    "encryption-provider-config" Str, "" Supported "File with an EncryptionConfiguration that encrypts Secrets at rest: aesgcm, aescbc, secretbox or identity.";

    [Cluster]
    "initial-advertise-peer-urls" List, "http://localhost:2380" Supported "Peer URLs to advertise. The member ID is derived from them at bootstrap.";
    "listen-peer-urls" List, "http://localhost:2380" Supported "URLs to listen on for peer traffic. A node without any peer flag opens no peer port.";
    "initial-cluster" Str, "" Supported "Initial members, as name=url,... Must be the same on all members.";
    "initial-cluster-state" Choice(&["new", "existing"]), "new" Supported "new bootstraps a cluster; existing joins one to which this member has been added.";
    "initial-cluster-token" Str, "etcd-cluster" Supported "Distinguishes clusters: the cluster ID is derived from it at bootstrap.";
    "strict-reconfig-check" Bool, "true" Supported "Reject membership changes that would cause a loss of quorum.";
    "pre-vote" Bool, "true" NoEffect "Use Raft's pre-vote phase. Always enabled.";
    "max-learners" Int(0, MAX), "1" Supported "Maximum number of learners in the cluster.";
    "force-new-cluster" Bool, "false" Rejected "Create a single-member cluster from this member's data. Use holdfast recover instead.";
    "discovery" Str, "" Rejected "Bootstrap through a discovery service.";
    "discovery-srv" Str, "" Rejected "Bootstrap through DNS SRV records.";
    "discovery-srv-name" Str, "" Rejected "Suffix of the DNS SRV name.";
    "discovery-endpoints" List, "" Rejected "Bootstrap through another etcd cluster.";
    "discovery-token" Str, "" Rejected "Token for the discovery service.";
    "discovery-fallback" Str, "" NoEffect "Behavior if discovery fails.";
    "discovery-proxy" Str, "" NoEffect "HTTP proxy for the discovery service.";
    "discovery-dial-timeout" Duration, "2s" NoEffect "Dial timeout for the discovery service.";
    "discovery-request-timeout" Duration, "5s" NoEffect "Request timeout for the discovery service.";
    "discovery-keepalive-time" Duration, "2s" NoEffect "Keepalive interval for the discovery service.";
    "discovery-keepalive-timeout" Duration, "6s" NoEffect "Keepalive timeout for the discovery service.";
    "discovery-insecure-transport" Bool, "true" NoEffect "Connect to the discovery service without TLS.";
    "discovery-insecure-skip-tls-verify" Bool, "false" NoEffect "Do not verify the discovery service's certificate.";
    "discovery-cert" Str, "" NoEffect "Client certificate for the discovery service.";
    "discovery-key" Str, "" NoEffect "Client key for the discovery service.";
    "discovery-cacert" Str, "" NoEffect "CA of the discovery service.";
    "discovery-user" Str, "" NoEffect "User name for the discovery service.";
    "discovery-password" Str, "" NoEffect "Password for the discovery service.";

    [Limits]
    "max-request-bytes" Int(1, 1 << 30), "1572864" Supported "Maximum size of a client request in bytes.";
    "max-txn-ops" Int(1, 1 << 20), "128" Supported "Maximum number of operations in a transaction.";
    "max-concurrent-streams" Int(1, U32_MAX), "4294967295" Supported "Maximum number of concurrent streams per client connection.";
    "grpc-keepalive-min-time" Duration, "5s" NoEffect "Minimum interval between a client's pings.";
    "grpc-keepalive-interval" Duration, "2h" Supported "Interval between pings on an idle client connection; 0 disables them.";
    "shutdown-delay-duration" Duration, "0s" Supported "How long to keep serving after a SIGTERM has failed /readyz, so that load balancers notice.";
    "grpc-keepalive-timeout" Duration, "20s" Supported "Timeout of a keepalive ping.";
    "quota-backend-bytes" Int(i64::MIN, MAX), "0" Supported "Database size above which writes are rejected; 0 means 2 GiB, negative means no limit.";
    "auto-compaction-mode" Choice(&["periodic", "revision"]), "periodic" Supported "Unit of --auto-compaction-retention: time (periodic) or revisions.";
    "auto-compaction-retention" Str, "0" Supported "History to retain: hours, a duration such as 30m, or revisions; 0 disables auto compaction. Defaults to 1h with the Kubernetes API, or less near the quota.";

    [Monitoring]
    "log-level" Choice(&["debug", "info", "warn", "error", "panic", "fatal"]), "info" Supported "Minimum level to log.";
    "log-format" Choice(&["json", "console"]), "json" Supported "json: one JSON object per line; console: tab-separated text. Unless it is set, a terminal gets plain text.";
    "log-outputs" List, "default" Supported "Log destinations: stderr (the default), stdout or file paths.";
    "warning-unary-request-duration" Duration, "300ms" Supported "Log a warning for requests slower than this.";
    "metrics" Choice(&["basic", "extensive"]), "basic" Supported "extensive adds a latency histogram for each gRPC method.";
    "warning-apply-duration" Duration, "100ms" NoEffect "Log a warning for applies slower than this.";
    "logger" Choice(&["zap"]), "zap" NoEffect "Logger. Only zap is supported.";
    "enable-log-rotation" Bool, "false" NoEffect "Rotate the log file. Use logrotate instead.";
    "log-rotation-config-json" Str, "" NoEffect "Log rotation settings.";
    "disable-log-sampling" Bool, "false" NoEffect "Disable log sampling. Holdfast never samples.";
    "enable-pprof" Bool, "false" NoEffect "Serve Go profiles over HTTP.";
    "enable-distributed-tracing" Bool, "false" NoEffect "Send OpenTelemetry traces.";
    "distributed-tracing-address" Str, "localhost:4317" NoEffect "Address of the trace collector.";
    "distributed-tracing-service-name" Str, "etcd" NoEffect "Service name in traces.";
    "distributed-tracing-instance-id" Str, "" NoEffect "Instance ID in traces.";
    "distributed-tracing-sampling-rate" Int(0, MAX), "0" NoEffect "Traces per million requests.";

    [Security]
    "cert-file" Str, "" Supported "Server certificate for client connections. Required for https URLs.";
    "key-file" Str, "" Supported "Key of --cert-file.";
    "client-cert-auth" Bool, "false" Supported "Require client certificates. The common name is used as the user name.";
    "trusted-ca-file" Str, "" Supported "CA for client certificates. If set, client certificates are required.";
    "auto-tls" Bool, "false" Supported "Generate a self-signed server certificate if none is given.";
    "client-cert-file" Str, "" Supported "Client certificate for requests to other members' client ports. Defaults to --cert-file.";
    "client-key-file" Str, "" Supported "Key of --client-cert-file.";
    "client-crl-file" Str, "" Supported "Certificate revocation list for clients.";
    "client-cert-allowed-cn" List, "" Supported "Allowed common names of client certificates. etcd accepts this only in its config file.";
    "client-cert-allowed-hostname" List, "" Supported "Allowed host names or IP addresses of client certificates.";
    "peer-cert-file" Str, "" Supported "Certificate for peer connections. Required for https peer URLs.";
    "peer-key-file" Str, "" Supported "Key of --peer-cert-file.";
    "peer-client-cert-auth" Bool, "false" Supported "Require peers to present a certificate that is valid for one of their peer URLs.";
    "peer-trusted-ca-file" Str, "" Supported "CA for peer certificates. If set, peer certificates are required.";
    "peer-auto-tls" Bool, "false" Supported "Generate a self-signed peer certificate if none is given. Encrypts but does not authenticate.";
    "peer-client-cert-file" Str, "" Supported "Client certificate for outgoing peer connections. Defaults to --peer-cert-file.";
    "peer-client-key-file" Str, "" Supported "Key of --peer-client-cert-file.";
    "peer-cert-allowed-cn" List, "" Supported "Allowed common names of peer certificates.";
    "peer-cert-allowed-hostname" List, "" Supported "Allowed host names or IP addresses of peer certificates.";
    "peer-crl-file" Str, "" Supported "Certificate revocation list for peers.";
    "host-whitelist" List, "*" Supported "Allowed Host headers of HTTP requests without TLS; * allows all.";
    "peer-skip-client-san-verification" Bool, "false" Supported "Skip SAN verification of peers' client certificates.";
    "self-signed-cert-validity" Int(0, 1000), "1" Supported "Validity of self-signed certificates in years.";
    "cipher-suites" List, "" Supported "TLS 1.2 cipher suites, by IANA name. Defaults to all secure ones.";
    "tls-min-version" Choice(&["", "TLS1.2", "TLS1.3"]), "TLS1.2" Supported "Minimum TLS version.";
    "tls-max-version" Choice(&["", "TLS1.2", "TLS1.3"]), "" Supported "Maximum TLS version.";
    "cors" List, "" Supported "Allowed CORS origins; * allows all. Defaults to none, whereas etcd defaults to all.";
    "auth-token" Str, "simple" Supported "Token type: simple, jwt with its options (docs/reference/etcd-auth.md), or empty for none.";
    "auth-token-ttl" Int(0, MAX), "300" Supported "TTL of a simple token after its last use, in seconds.";
    "bcrypt-cost" Int(0, 31), "10" Supported "bcrypt cost of password hashes, from 4 to 31. Each step doubles the time.";

    [Tuning]
    "heartbeat-interval" Int(1, 50_000), "100" Supported "Heartbeat interval in milliseconds.";
    "election-timeout" Int(1, 50_000), "1000" Supported "Election timeout in milliseconds; at least 5 heartbeat intervals.";
    "watch-progress-notify-interval" Duration, "10m" Supported "Interval of progress notifications for idle watchers that request them.";
    "feature-gates" Str, "" NoEffect "Feature gates, as Name=true,... Known names are accepted.";
    "snapshot-count" Int(0, MAX), "10000" NoEffect "Entries between snapshots; Holdfast counts bytes instead.";
    "snapshot-catchup-entries" Int(0, MAX), "5000" NoEffect "Entries retained for a slow follower; Holdfast counts bytes instead.";
    "max-wals" Int(0, MAX), "5" NoEffect "Maximum number of WAL files to retain; Holdfast retains those that it needs.";
    "initial-election-tick-advance" Bool, "true" NoEffect "Shorten the first election.";
    "backend-bbolt-freelist-type" Str, "map" NoEffect "A setting of bbolt.";
    "backend-batch-interval" Duration, "100ms" NoEffect "A setting of bbolt.";
    "backend-batch-limit" Int(0, MAX), "10000" NoEffect "A setting of bbolt.";
    "bootstrap-defrag-threshold-megabytes" Int(0, MAX), "0" NoEffect "A setting of bbolt.";
    "memory-mlock" Bool, "false" NoEffect "Lock the database's pages in memory.";
    "socket-reuse-port" Bool, "false" NoEffect "Share the port with other processes.";
    "socket-reuse-address" Bool, "false" NoEffect "Allow binding to an address in TIME_WAIT. Always enabled.";
    "raft-read-timeout" Duration, "5s" NoEffect "Read timeout of peer connections.";
    "raft-write-timeout" Duration, "5s" NoEffect "Write timeout of peer connections.";
    "corrupt-check-time" Duration, "1h" Supported "Interval of the corruption check between members, which also runs once after startup; 0s disables it.";
    "compact-hash-check-time" Duration, "1m" NoEffect "Interval of the compaction hash check between members.";
    "compaction-batch-limit" Int(0, MAX), "1000" Supported "Maximum number of revisions processed in one compaction batch.";
    "compaction-sleep-interval" Duration, "10ms" Supported "Delay between compaction batches.";
    "downgrade-check-time" Duration, "5s" NoEffect "Interval of the downgrade status check.";
    "unsafe-no-fsync" Bool, "false" NoEffect "Skip fsync. Holdfast never does.";

    [Legacy]
    "initial-corrupt-check" Bool, "false" NoEffect "Now a feature gate.";
    "compact-hash-check-enabled" Bool, "false" NoEffect "Now a feature gate.";
    "enable-lease-checkpoint" Bool, "false" NoEffect "The remaining TTL of long leases is always checkpointed.";
    "enable-lease-checkpoint-persist" Bool, "false" NoEffect "The remaining TTL of long leases is always checkpointed.";
    "txn-mode-write-with-shared-buffer" Bool, "true" NoEffect "Now a feature gate.";
    "stop-grpc-service-on-defrag" Bool, "false" NoEffect "Now a feature gate.";
    "max-snapshots" Int(0, MAX), "5" NoEffect "Snapshot files to keep.";
    "enable-v2" Bool, "false" NoEffect "etcd's v2 API.";
    "enable-v2v3" Str, "" NoEffect "etcd's v2 API.";
    "v2-deprecation" Str, "" NoEffect "etcd's v2 API.";
    "proxy" Choice(&["off"]), "off" NoEffect "etcd's v2 proxy.";
    "proxy-failure-wait" Int(0, MAX), "5000" NoEffect "etcd's v2 proxy.";
    "proxy-refresh-interval" Int(0, MAX), "30000" NoEffect "etcd's v2 proxy.";
    "proxy-dial-timeout" Int(0, MAX), "1000" NoEffect "etcd's v2 proxy.";
    "proxy-write-timeout" Int(0, MAX), "5000" NoEffect "etcd's v2 proxy.";
    "proxy-read-timeout" Int(0, MAX), "0" NoEffect "etcd's v2 proxy.";
    "cluster-active-size" Bool, "false" NoEffect "Removed from etcd.";
    "cluster-remove-delay" Bool, "false" NoEffect "Removed from etcd.";
    "cluster-sync-interval" Bool, "false" NoEffect "Removed from etcd.";
    "config" Bool, "false" NoEffect "Removed from etcd.";
    "force" Bool, "false" NoEffect "Removed from etcd.";
    "max-result-buffer" Bool, "false" NoEffect "Removed from etcd.";
    "max-retry-attempts" Bool, "false" NoEffect "Removed from etcd.";
    "peer-heartbeat-interval" Bool, "false" NoEffect "Removed from etcd.";
    "peer-election-timeout" Bool, "false" NoEffect "Removed from etcd.";
    "retry-interval" Bool, "false" NoEffect "Removed from etcd.";
    "snapshot" Bool, "false" NoEffect "Removed from etcd.";
    "v" Bool, "false" NoEffect "Removed from etcd.";
    "vv" Bool, "false" NoEffect "Removed from etcd.";
};

/// The accepted feature gates. None of them has an effect yet.
pub(crate) const FEATURE_GATES: &[&str] = &[
    "AllAlpha",
    "AllBeta",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
    "InitialCorruptCheck",
    "CompactHashCheck",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "SetMemberLocalAddr",
    "FastLeaseKeepAlive",
    "PriorityRequest",
];

/// The prefix that some flags had in earlier etcd versions.
pub(crate) const EXPERIMENTAL_PREFIX: &str = "experimental-";

/// Looks up a flag by its name, with or without [`EXPERIMENTAL_PREFIX`].
pub(crate) fn find(name: &str) -> Option<&'static Flag> {
    let name = name.strip_prefix(EXPERIMENTAL_PREFIX).unwrap_or(name);
    FLAGS.iter().find(|flag| flag.name == name)
}

/// Returns the name of the environment variable that sets a flag.
pub(crate) fn variable_name(flag: &str) -> String {
    format!("ETCD_{}", flag.to_uppercase().replace('-', "_"))
}

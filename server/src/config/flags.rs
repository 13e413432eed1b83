//! The table of flags: parsing, the environment, the config file and `--help` are all made from it.

use Kind::{Bool, Choice, Duration, List, Number, Size, Text};

/// One flag of the command line.
#[derive(Debug)]
pub(crate) struct Flag {
    /// Its name, without dashes.
    pub(crate) name: &'static str,
    /// What values it takes.
    pub(crate) kind: Kind,
    /// Its value when nothing sets it, in the form a user would write.
    pub(crate) default: &'static str,
    /// What setting it does today.
    pub(crate) standing: Standing,
    /// Where `--help` lists it.
    pub(crate) group: Group,
    /// One sentence for `--help`.
    pub(crate) help: &'static str,
}

/// What values a flag takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// `--f`, `--f=true`, `--f=false`.
    Bool,
    /// A whole number from the first to the second.
    Number(i64, i64),
    /// A Go duration: `100ms`, `1m30s`.
    Duration,
    /// A number of bytes: `512MiB`, `1073741824`.
    Size,
    /// Anything.
    Text,
    /// Comma-separated.
    List,
    /// One of these words.
    Choice(&'static [&'static str]),
}

/// What setting a flag does today.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// What it says.
    Works,
    /// Accepted so that an existing etcd command line starts; changes nothing.
    NoEffect,
    /// Refused when it would change anything: ignoring it would be dangerous.
    NotBuilt,
}

/// A section of `--help`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    /// What most people set.
    Member,
    /// What only Holdfast has.
    Own,
    /// Users and rights of the resource API, with the flags of kube-apiserver. A list may be given more than once.
    Api,
    /// Who the member is and whom it joins.
    Cluster,
    /// Limits for clients.
    Limits,
    /// Logs and metrics.
    Monitoring,
    /// TLS and authentication.
    Security,
    /// Timings and internals.
    Tuning,
    /// Names of older etcd versions.
    Legacy,
}

/// For numbers without an upper limit.
const MAX: i64 = i64::MAX;
const U32: i64 = 4_294_967_295;

macro_rules! flags {
    ($( [$group:ident] $( $name:literal $kind:expr, $default:literal $standing:ident $help:literal; )* )*) => {
        &[ $( $( Flag {
            name: $name,
            kind: $kind,
            default: $default,
            standing: Standing::$standing,
            group: Group::$group,
            help: $help,
        }, )* )* ]
    };
}

/// Every flag of the node.
pub(crate) const NODE: &[Flag] = flags! {
    [Member]
    "name" Text, "default" Works "A name for this member.";
    "data-dir" Text, "" Works "Where the data is kept; <name>.etcd if not given. Created with mode 0700.";
    "wal-dir" Text, "" Works "Where the raft log is kept, if not inside the data folder.";
    "listen-client-urls" List, "http://localhost:2379" Works "Where clients connect: gRPC and HTTP on one port.";
    "advertise-client-urls" List, "http://localhost:2379" Works "The addresses that clients are told; needed when --listen-client-urls is given.";
    "listen-client-http-urls" List, "" Works "Extra addresses that serve HTTP only.";
    "enable-grpc-gateway" Bool, "true" Works "JSON over HTTP on the client port, below /v3/.";
    "listen-metrics-urls" List, "" Works "Extra addresses that serve /metrics, /health, /livez and /readyz only.";
    "config-file" Text, "" Works "Read the settings from this YAML or JSON file; every other flag and variable is then ignored.";
    "version" Bool, "false" Works "Print the version and exit.";

    [Own]
    "listen-api-urls" List, "" Works "Where kubectl connects; http only on loopback. Without etcd's URL/cluster flags: port 6443.";
    "api-cert-dir" Text, "" Works "Folder of the API's certificates; missing ones are made. If not given: pki in the data folder.";
    "guard-registry" Bool, "true" Works "On etcd's port, refuse writes and anonymous reads of the Kubernetes API's keys (/registry/).";
    "insecure-peers" Bool, "false" Works "Allow the Kubernetes API beside a peer port without mTLS. Also HOLDFAST_INSECURE_PEERS.";
    "client-shards" Number(0, 1024), "0" Works "Threads that serve client connections; 0 means one per core.";
    "memory-budget" Size, "512MiB" Works "Total memory, roughly. The index of all keys comes first; values and caches share the rest.";
    "wal-direct-writes" Bool, "true" Works "Write the raft log without the page cache, if the file system supports that.";
    "scrub-rate" Size, "4MiB" Works "How much stored data to check for damage in the background, per second; 0 turns it off.";
    "accept-copied-data" Text, "" Works "Start on a copied data folder. Without this flag the node refuses, and names the value to use.";
    "end-with-stdin" Bool, "false" Works "Stop when standard input is closed, so that the node ends with the program that started it.";

    [Api]
    "authorization-mode" List, "Node,RBAC" Works "Who decides about requests, in this order: Node, RBAC, Webhook, AlwaysAllow, AlwaysDeny.";
    "anonymous-auth" Bool, "true" Works "Let in requests without a user. They may read health and version, unless roles allow more.";
    "client-ca-file" Text, "" Works "CA of the API's client certificates, beside ca.crt of --api-cert-dir.";
    "token-auth-file" Text, "" Works "A file with lines of token,user,uid and, if you like, groups in quotes.";
    "enable-bootstrap-token-auth" Bool, "false" Works "Accept the tokens with which kubeadm joins new nodes.";
    "service-account-issuer" List, "https://kubernetes.default.svc.cluster.local" Works "The issuers of service accounts' tokens. New tokens get the first one.";
    "service-account-signing-key-file" Text, "" Works "The key that signs those tokens. If not given, the cluster makes one and stores it.";
    "service-account-key-file" List, "" Works "Files with more keys whose tokens are accepted: PEM, or a JSON Web Key Set.";
    "service-account-jwks-uri" Text, "" Works "Where others find the public keys, if not at the issuer.";
    "service-account-max-token-expiration" Duration, "0s" Works "The longest life of a token; 0s for no limit.";
    "service-account-extend-token-expiration" Bool, "true" Works "Let the tokens in pods last a year, for programs that never read them again.";
    "api-audiences" List, "" Works "The audiences that stand for this API; the issuers if not given.";
    "authentication-config" Text, "" Works "An AuthenticationConfiguration: other issuers of tokens (OIDC), with rules in CEL.";
    "oidc-issuer-url" Text, "" Works "One such issuer, without a file.";
    "oidc-client-id" Text, "" Works "The audience that its tokens must have.";
    "oidc-ca-file" Text, "" Works "CA of the issuer's certificate; those of the system if not given.";
    "oidc-username-claim" Text, "sub" Works "The claim with the user's name.";
    "oidc-username-prefix" Text, "" Works "Put before that name; - for nothing. Default: the issuer and #, unless the claim is email.";
    "oidc-groups-claim" Text, "" Works "The claim with the user's groups.";
    "oidc-groups-prefix" Text, "" Works "Put before each group.";
    "oidc-required-claim" List, "" Works "Claims that a token must have, as claim=value,...";
    "authentication-token-webhook-config-file" Text, "" Works "The kubeconfig of a server that is asked about unknown tokens.";
    "authorization-webhook-config-file" Text, "" Works "The kubeconfig of the server that decides in the mode Webhook.";
    "requestheader-client-ca-file" Text, "" Works "CA of a proxy that names users in headers.";
    "requestheader-allowed-names" List, "" Works "The common names that its certificate may have; any if not given.";
    "requestheader-username-headers" List, "X-Remote-User" Works "Its headers with the user's name.";
    "requestheader-uid-headers" List, "" Works "Its headers with the user's uid.";
    "requestheader-group-headers" List, "X-Remote-Group" Works "Its headers with the user's groups.";
    "requestheader-extra-headers-prefix" List, "X-Remote-Extra-" Works "How its headers begin that say more about the user.";
    "enable-admission-plugins" List, "" Works "Plugins that must be on. All that Holdfast has are on already; it refuses others.";
    "disable-admission-plugins" List, "" Works "Plugins to switch off, such as ServiceAccount.";
    "service-cluster-ip-range" Text, "10.96.0.0/12" Works "The IPv4 network for the addresses of services. Give all members the same one.";
    "audit-log-path" Text, "" Works "Where to write who did what: a file, or - for the standard output.";
    "audit-policy-file" Text, "" Works "An audit Policy: what is written of which requests. If not given: one line for each.";
    "audit-log-maxsize" Number(0, 1 << 30), "100" Works "Megabytes after which a new audit log begins; 0 for never.";
    "audit-log-maxbackup" Number(0, MAX), "100" Works "How many old audit logs are kept; 0 for all.";
    "audit-log-maxage" Number(0, MAX), "366" Works "For how many days they are kept; 0 for ever.";
    "service-account-lookup" Bool, "true" NoEffect "Check that the account of a token exists. Always on.";
    "authentication-token-webhook-version" Choice(&["v1"]), "v1" NoEffect "The version of the webhook's messages. Always v1.";
    "authorization-webhook-version" Choice(&["v1"]), "v1" NoEffect "The version of the webhook's messages. Always v1.";
    "authentication-token-webhook-cache-ttl" Duration, "0s" NoEffect "How long answers of the webhook are kept. Holdfast keeps none.";
    "authorization-webhook-cache-authorized-ttl" Duration, "0s" NoEffect "How long answers of the webhook are kept. Holdfast keeps none.";
    "authorization-webhook-cache-unauthorized-ttl" Duration, "0s" NoEffect "How long answers of the webhook are kept. Holdfast keeps none.";
    "encryption-provider-config" Text, "" NotBuilt "Encrypt Secrets in the store. Use an encrypted file system instead.";

    [Cluster]
    "initial-advertise-peer-urls" List, "http://localhost:2380" Works "This member's peer addresses; its id is made from them at the first start.";
    "listen-peer-urls" List, "http://localhost:2380" Works "Where other members connect. A node without any peer flag opens no peer port.";
    "initial-cluster" Text, "" Works "All members at the first start, as name=url,...; give each member the same list.";
    "initial-cluster-state" Choice(&["new", "existing"]), "new" Works "new: the first start makes a cluster; existing: it joins one to which this member was added.";
    "initial-cluster-token" Text, "etcd-cluster" Works "Keeps clusters apart: the cluster id is made from it at the first start.";
    "strict-reconfig-check" Bool, "true" Works "Refuse member changes that would leave the cluster without a running quorum.";
    "pre-vote" Bool, "true" NoEffect "Ask before standing for election. Always on.";
    "max-learners" Number(0, MAX), "1" Works "How many learners a cluster may have.";
    "force-new-cluster" Bool, "false" NotBuilt "Make a new cluster of one from this member's data. Use the command holdfast recover instead.";
    "discovery" Text, "" NotBuilt "Find the members through a discovery service.";
    "discovery-srv" Text, "" NotBuilt "Find the members through DNS.";
    "discovery-srv-name" Text, "" NotBuilt "The suffix of the DNS service name.";
    "discovery-endpoints" List, "" NotBuilt "Find the members through another etcd.";
    "discovery-token" Text, "" NotBuilt "The token at the discovery service.";
    "discovery-fallback" Text, "" NoEffect "What to do when discovery fails.";
    "discovery-proxy" Text, "" NoEffect "A proxy on the way to the discovery service.";
    "discovery-dial-timeout" Duration, "2s" NoEffect "Timeout of connecting to the discovery service.";
    "discovery-request-timeout" Duration, "5s" NoEffect "Timeout of a request to the discovery service.";
    "discovery-keepalive-time" Duration, "2s" NoEffect "Keep-alive of the connection to the discovery service.";
    "discovery-keepalive-timeout" Duration, "6s" NoEffect "Timeout of that keep-alive.";
    "discovery-insecure-transport" Bool, "true" NoEffect "Speak to the discovery service without TLS.";
    "discovery-insecure-skip-tls-verify" Bool, "false" NoEffect "Do not verify the discovery service's certificate.";
    "discovery-cert" Text, "" NoEffect "Client certificate for the discovery service.";
    "discovery-key" Text, "" NoEffect "Key of that certificate.";
    "discovery-cacert" Text, "" NoEffect "CA of the discovery service.";
    "discovery-user" Text, "" NoEffect "User at the discovery service.";
    "discovery-password" Text, "" NoEffect "Password at the discovery service.";

    [Limits]
    "max-request-bytes" Number(1, 1 << 30), "1572864" Works "The largest request a client may send, in bytes.";
    "max-txn-ops" Number(1, 1 << 20), "128" Works "The most operations in one transaction.";
    "max-concurrent-streams" Number(1, U32), "4294967295" Works "The most open requests on one client connection.";
    "grpc-keepalive-min-time" Duration, "5s" NoEffect "The shortest interval at which a client may ping.";
    "grpc-keepalive-interval" Duration, "2h" Works "How often an idle client connection is pinged; 0 turns it off.";
    "grpc-keepalive-timeout" Duration, "20s" Works "How long the answer to that ping may take.";
    "quota-backend-bytes" Number(i64::MIN, MAX), "0" Works "Size limit of the database; 0 means 2 GiB, negative no limit. Above it, writes are refused.";
    "auto-compaction-mode" Choice(&["periodic", "revision"]), "periodic" Works "What --auto-compaction-retention counts: time or revisions.";
    "auto-compaction-retention" Text, "0" Works "History to keep: hours, a time such as 30m, or revisions; 0 keeps all (with the API: 1h).";

    [Monitoring]
    "log-level" Choice(&["debug", "info", "warn", "error", "panic", "fatal"]), "info" Works "The least important lines to log.";
    "log-format" Choice(&["json", "console"]), "json" Works "json: one JSON object per line; console: text for people.";
    "log-outputs" List, "default" Works "Where the log goes: stderr (the default), stdout, and files.";
    "warning-unary-request-duration" Duration, "300ms" Works "Requests slower than this are logged.";
    "metrics" Choice(&["basic", "extensive"]), "basic" Works "extensive adds a latency histogram for each gRPC method.";
    "warning-apply-duration" Duration, "100ms" NoEffect "Applying slower than this is logged.";
    "logger" Choice(&["zap"]), "zap" NoEffect "The format of log lines. Only zap's is supported.";
    "enable-log-rotation" Bool, "false" NoEffect "Rotate the log file; use logrotate.";
    "log-rotation-config-json" Text, "" NoEffect "How to rotate it.";
    "disable-log-sampling" Bool, "false" NoEffect "Log every line. Always on.";
    "enable-pprof" Bool, "false" NoEffect "Go profiles over HTTP.";
    "enable-distributed-tracing" Bool, "false" NoEffect "Send OpenTelemetry traces.";
    "distributed-tracing-address" Text, "localhost:4317" NoEffect "Where to send traces.";
    "distributed-tracing-service-name" Text, "etcd" NoEffect "The service name in traces.";
    "distributed-tracing-instance-id" Text, "" NoEffect "The instance in traces.";
    "distributed-tracing-sampling-rate" Number(0, MAX), "0" NoEffect "Traces per million requests.";

    [Security]
    "cert-file" Text, "" Works "The certificate that clients are shown; needed for addresses with https.";
    "key-file" Text, "" Works "Key of that certificate.";
    "client-cert-auth" Bool, "false" Works "Clients need a certificate. Its common name is their user.";
    "trusted-ca-file" Text, "" Works "CA of the clients' certificates. If set, clients need one.";
    "auto-tls" Bool, "false" Works "Make a certificate for clients if none is given. Nobody has signed it.";
    "client-cert-file" Text, "" Works "Certificate with which this node asks other members' client ports; else that of --cert-file.";
    "client-key-file" Text, "" Works "Key of that certificate.";
    "client-crl-file" Text, "" Works "List of client certificates that are revoked (CRL).";
    "client-cert-allowed-cn" List, "" Works "Clients need a certificate with one of these common names. In etcd only in the config file.";
    "client-cert-allowed-hostname" List, "" Works "Clients need a certificate for one of these names or addresses.";
    "peer-cert-file" Text, "" Works "The certificate that this member shows to others; needed for addresses with https.";
    "peer-key-file" Text, "" Works "Key of that certificate.";
    "peer-client-cert-auth" Bool, "false" Works "Members need a certificate for one of their peer addresses.";
    "peer-trusted-ca-file" Text, "" Works "CA of the members' certificates. If set, members need one.";
    "peer-auto-tls" Bool, "false" Works "Make a certificate for peers if none is given. It encrypts, and proves nothing.";
    "peer-client-cert-file" Text, "" Works "Certificate for connections to other members; else that of --peer-cert-file.";
    "peer-client-key-file" Text, "" Works "Key of that certificate.";
    "peer-cert-allowed-cn" List, "" Works "Members need a certificate with one of these common names.";
    "peer-cert-allowed-hostname" List, "" Works "Members need a certificate for one of these names or addresses.";
    "peer-crl-file" Text, "" Works "List of peer certificates that are revoked (CRL).";
    "host-whitelist" List, "*" Works "Host names that HTTP requests without TLS may carry; * for all.";
    "peer-skip-client-san-verification" Bool, "false" Works "Accept any certificate of the CA from any member.";
    "self-signed-cert-validity" Number(0, 1000), "1" Works "Years that a certificate made at start is valid.";
    "cipher-suites" List, "" Works "Cipher suites for TLS 1.2, by their IANA names; all safe ones if not given.";
    "tls-min-version" Choice(&["", "TLS1.2", "TLS1.3"]), "TLS1.2" Works "The oldest TLS version.";
    "tls-max-version" Choice(&["", "TLS1.2", "TLS1.3"]), "" Works "The newest TLS version.";
    "cors" List, "" Works "Origins whose web pages may call over HTTP; * for all. None if not given; in etcd, all.";
    "auth-token" Text, "simple" Works "Tokens of users: simple, jwt with its options (docs/users.md), or empty for none.";
    "auth-token-ttl" Number(0, MAX), "300" Works "Seconds that a simple token lives after its last use.";
    "bcrypt-cost" Number(0, 31), "10" Works "The cost of hashing a password, from 4 to 31; one more doubles the time.";

    [Tuning]
    "heartbeat-interval" Number(1, 50_000), "100" Works "Milliseconds between a leader's heartbeats.";
    "election-timeout" Number(1, 50_000), "700" Works "Milliseconds without a leader before an election; at least 5 heartbeats.";
    "watch-progress-notify-interval" Duration, "10m" Works "How often an idle watcher gets a progress notification, if it asked for them.";
    "feature-gates" Text, "" NoEffect "Features by name, as Name=true,...; known names are accepted.";
    "snapshot-count" Number(0, MAX), "10000" NoEffect "Entries between snapshots; Holdfast counts bytes instead.";
    "snapshot-catchup-entries" Number(0, MAX), "5000" NoEffect "Entries kept for a slow member; Holdfast counts bytes instead.";
    "max-wals" Number(0, MAX), "5" NoEffect "Log files to keep; Holdfast keeps what it needs.";
    "initial-election-tick-advance" Bool, "true" NoEffect "Shorten the first election.";
    "backend-bbolt-freelist-type" Text, "map" NoEffect "A setting of bbolt.";
    "backend-batch-interval" Duration, "100ms" NoEffect "A setting of bbolt.";
    "backend-batch-limit" Number(0, MAX), "10000" NoEffect "A setting of bbolt.";
    "bootstrap-defrag-threshold-megabytes" Number(0, MAX), "0" NoEffect "A setting of bbolt.";
    "memory-mlock" Bool, "false" NoEffect "Keep the database's pages in memory.";
    "socket-reuse-port" Bool, "false" NoEffect "Share the port with other processes.";
    "socket-reuse-address" Bool, "false" NoEffect "Bind to an address in TIME_WAIT. Always on.";
    "raft-read-timeout" Duration, "5s" NoEffect "Timeout of reading from a peer.";
    "raft-write-timeout" Duration, "5s" NoEffect "Timeout of writing to a peer.";
    "corrupt-check-time" Duration, "1h" Works "How often members compare their data. They also do so once after the start. 0s: never.";
    "compact-hash-check-time" Duration, "1m" NoEffect "How often members compare what they compacted.";
    "compaction-batch-limit" Number(0, MAX), "1000" Works "How many changes a compaction processes in one step.";
    "compaction-sleep-interval" Duration, "10ms" Works "Pause between two such steps.";
    "downgrade-check-time" Duration, "5s" NoEffect "How often a downgrade's progress is checked.";
    "unsafe-no-fsync" Bool, "false" NoEffect "Skip fsync. Holdfast never does.";

    [Legacy]
    "initial-corrupt-check" Bool, "false" NoEffect "Now a feature gate.";
    "compact-hash-check-enabled" Bool, "false" NoEffect "Now a feature gate.";
    "enable-lease-checkpoint" Bool, "false" NoEffect "The remaining time of long leases is always saved.";
    "enable-lease-checkpoint-persist" Bool, "false" NoEffect "The remaining time of long leases is always saved.";
    "txn-mode-write-with-shared-buffer" Bool, "true" NoEffect "Now a feature gate.";
    "stop-grpc-service-on-defrag" Bool, "false" NoEffect "Now a feature gate.";
    "max-snapshots" Number(0, MAX), "5" NoEffect "Snapshot files to keep.";
    "enable-v2" Bool, "false" NoEffect "etcd's v2 API.";
    "enable-v2v3" Text, "" NoEffect "etcd's v2 API.";
    "v2-deprecation" Text, "" NoEffect "etcd's v2 API.";
    "proxy" Choice(&["off"]), "off" NoEffect "etcd's v2 proxy.";
    "proxy-failure-wait" Number(0, MAX), "5000" NoEffect "etcd's v2 proxy.";
    "proxy-refresh-interval" Number(0, MAX), "30000" NoEffect "etcd's v2 proxy.";
    "proxy-dial-timeout" Number(0, MAX), "1000" NoEffect "etcd's v2 proxy.";
    "proxy-write-timeout" Number(0, MAX), "5000" NoEffect "etcd's v2 proxy.";
    "proxy-read-timeout" Number(0, MAX), "0" NoEffect "etcd's v2 proxy.";
    "cluster-active-size" Bool, "false" NoEffect "Gone from etcd.";
    "cluster-remove-delay" Bool, "false" NoEffect "Gone from etcd.";
    "cluster-sync-interval" Bool, "false" NoEffect "Gone from etcd.";
    "config" Bool, "false" NoEffect "Gone from etcd.";
    "force" Bool, "false" NoEffect "Gone from etcd.";
    "max-result-buffer" Bool, "false" NoEffect "Gone from etcd.";
    "max-retry-attempts" Bool, "false" NoEffect "Gone from etcd.";
    "peer-heartbeat-interval" Bool, "false" NoEffect "Gone from etcd.";
    "peer-election-timeout" Bool, "false" NoEffect "Gone from etcd.";
    "retry-interval" Bool, "false" NoEffect "Gone from etcd.";
    "snapshot" Bool, "false" NoEffect "Gone from etcd.";
    "v" Bool, "false" NoEffect "Gone from etcd.";
    "vv" Bool, "false" NoEffect "Gone from etcd.";
};

/// The flags of `holdfast dump log`.
pub(crate) const DUMP: &[Flag] = flags! {
    [Member]
    "data-dir" Text, "default.etcd" Works "The data folder of a node that is not running.";
    "wal-dir" Text, "" Works "Where the raft log is, if not inside the data folder.";
    "from" Number(0, MAX), "0" Works "The first log index to print.";
    "to" Number(0, MAX), "9223372036854775807" Works "The last log index to print.";
};

/// The flags of `holdfast dump state`.
pub(crate) const DUMP_STATE: &[Flag] = flags! {
    [Member]
    "data-dir" Text, "default.etcd" Works "The data folder of a node that is not running.";
    "family" Choice(&["all", "meta", "tip", "kv", "log"]), "all" Works "meta: about the database; tip: live keys; kv: all versions; log: changes.";
    "prefix" Text, "" Works "Only keys that begin with this.";
    "from-revision" Number(0, MAX), "0" Works "Only this revision and later ones.";
    "limit" Number(0, MAX), "9223372036854775807" Works "How many items of each family to print at most; 0 prints only the summary.";
    "values" Bool, "false" Works "Print values, too, not only their lengths.";
    "json" Bool, "false" Works "One JSON object per line.";
};

/// The flags of `holdfast snapshot status`.
pub(crate) const SNAPSHOT_STATUS: &[Flag] = flags! {
    [Member]
    "write-out" Choice(&["simple", "table", "json", "fields"]), "simple" Works "How to print it (also -w): simple, table, json or fields.";
};

/// The flags of `holdfast snapshot restore`.
pub(crate) const SNAPSHOT_RESTORE: &[Flag] = flags! {
    [Member]
    "data-dir" Text, "" Works "The new data folder, which must be missing or empty; <name>.etcd if not given.";
    "wal-dir" Text, "" Works "Where to put the raft log, if not inside the data folder.";
    "name" Text, "default" Works "The member's name.";
    "initial-cluster" List, "" Works "All members of the new cluster, as name=url,...; only this member if not given.";
    "initial-cluster-token" Text, "etcd-cluster" Works "Gives clusters with the same addresses different ids.";
    "initial-advertise-peer-urls" List, "http://localhost:2380" Works "What peers will connect to; the member's id is made from it.";
    "skip-hash-check" Bool, "false" Works "Accept a file whose digest is missing or wrong, such as a copy of member/snap/db.";
    "bump-revision" Number(0, MAX), "0" Works "Raise the revision by this. If not given, Kubernetes data gets 10^9 and is marked compacted.";
    "mark-compacted" Bool, "false" Works "Mark everything up to the raised revision as compacted; needs --bump-revision.";
    "initial-memory-map-size" Number(0, MAX), "0" NoEffect "The database is not mapped.";
};

/// The flags of `holdfast snapshot save`.
pub(crate) const SNAPSHOT_SAVE: &[Flag] = flags! {
    [Member]
    "endpoints" Text, "127.0.0.1:2379" Works "The address of the member that makes the snapshot.";
    "cacert" Text, "" Works "CA of the members' certificates; without it, those that the system trusts.";
    "cert" Text, "" Works "Certificate to show to members that ask for one.";
    "key" Text, "" Works "Key of that certificate.";
};

/// The flags of `holdfast recover`.
pub(crate) const RECOVER: &[Flag] = flags! {
    [Member]
    "data-dir" Text, "default.etcd" Works "The data folder of the surviving member, which must not run.";
    "dry-run" Bool, "false" Works "Say what is in the folder and what would be done; change nothing.";
    "yes" Bool, "false" Works "Do not ask for confirmation; for scripts without a terminal.";
};

/// The flags of `holdfast status`.
pub(crate) const STATUS: &[Flag] = flags! {
    [Member]
    "endpoints" List, "127.0.0.1:2379" Works "The client addresses to ask, as host:port,...";
    "cluster" Bool, "false" Works "Ask one of them for the list of members, then ask all members.";
    "json" Bool, "false" Works "Print one JSON object instead of a table.";
    "timeout" Duration, "3s" Works "How long an answer may take.";
    "cacert" Text, "" Works "CA of the members' certificates; without it, those that the system trusts.";
    "cert" Text, "" Works "Certificate to show to members that ask for one.";
    "key" Text, "" Works "Key of that certificate.";
};

/// The flags of `holdfast kubeconfig`.
pub(crate) const KUBECONFIG: &[Flag] = flags! {
    [Member]
    "data-dir" Text, "default.etcd" Works "The data folder of a node that serves the resource API.";
};

/// The flags of `holdfast dev`.
pub(crate) const DEV: &[Flag] = flags! {
    [Member]
    "nodes" Choice(&["1", "3", "5"]), "3" Works "How many nodes: 1, 3 or 5. Any one of three may fail, any two of five.";
    "data-dir" Text, "holdfast-dev" Works "Where the nodes' folders n1, n2, .. and their logs n1.log, n2.log, .. are kept.";
    "base-port" Number(1, 65_000), "2379" Works "The first node's client port. The next two are for peers and the API. Each further node: +10.";
    "fresh" Bool, "false" Works "Start from scratch: remove the nodes and logs that holdfast dev made in the folder.";
    "tls" Bool, "false" Works "Use TLS everywhere, with certificates that are made in the folder.";
    "etcd-only" Bool, "false" Works "Leave out the resource API. So a real kube-apiserver can keep its objects here.";
};

/// The flags of `holdfast dev restart`.
pub(crate) const DEV_RESTART: &[Flag] = flags! {
    [Member]
    "data-dir" Text, "holdfast-dev" Works "The folder that holdfast dev was started with.";
};

/// Names of feature gates; none changes anything yet.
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

/// The flag that a user's spelling means. etcd's former names with `experimental-` mean the present flags.
pub(crate) fn find(table: &'static [Flag], name: &str) -> Option<usize> {
    let exact = |name: &str| table.iter().position(|flag| flag.name == name);
    exact(name).or_else(|| name.strip_prefix("experimental-").and_then(exact))
}

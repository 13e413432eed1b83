//! The table of all etcd RPCs, from which dispatch, metrics and the JSON gateway's routes are derived.
//!
//! An RPC without an authorization rule, or without an arm in `dispatch`, does not compile.

/// Who may call an RPC when authentication is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthRule {
    /// Any client, authenticated or not.
    Public,
    /// Any authenticated user.
    User,
    /// Users with the role `root`.
    Root,
    /// Depends on the request, so the handler authorizes it.
    Request,
}

macro_rules! rpcs {
    ($( $rpc:ident $kind:ident $rule:ident $path:literal $( $gateway_path:literal )*; )*) => {
        /// An RPC of etcd's API.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rpc {
            $( #[doc = concat!("`", $path, "`")] $rpc, )*
        }

        impl Rpc {
            /// All RPCs, ordered by discriminant.
            pub const ALL: &'static [Self] = &[ $( Self::$rpc, )* ];

            /// Returns the RPC with the given request path.
            pub fn find(path: &str) -> Option<Self> {
                match path {
                    $( $path => Some(Self::$rpc), )*
                    _ => None,
                }
            }

            /// The request path.
            pub fn path(self) -> &'static str {
                match self {
                    $( Self::$rpc => $path, )*
                }
            }

            /// The value of the `grpc_type` metric label: unary, server streaming or bidirectional.
            pub fn kind(self) -> &'static str {
                match self {
                    $( Self::$rpc => stringify!($kind), )*
                }
            }

            /// The authorization rule.
            pub fn rule(self) -> AuthRule {
                match self {
                    $( Self::$rpc => AuthRule::$rule, )*
                }
            }

            /// The JSON gateway paths, relative to `/v3/`.
            pub fn gateway_paths(self) -> &'static [&'static str] {
                match self {
                    $( Self::$rpc => &[ $( $gateway_path, )* ], )*
                }
            }
        }
    };
}

impl Rpc {
    /// The full service name and the method name, such as `etcdserverpb.KV` and `Put`.
    pub fn names(self) -> (&'static str, &'static str) {
        let names = self.path().trim_start_matches('/').split_once('/');
        names.unwrap_or_default()
    }
}

// Columns: name, type, authorization rule, path, and JSON gateway paths. Request paths are compared in this order, so
// the most frequent RPCs come first.
rpcs! {
    Range                unary         Request "/etcdserverpb.KV/Range"                     "kv/range";
    Put                  unary         Request "/etcdserverpb.KV/Put"                       "kv/put";
    Txn                  unary         Request "/etcdserverpb.KV/Txn"                       "kv/txn";
    DeleteRange          unary         Request "/etcdserverpb.KV/DeleteRange"               "kv/deleterange";
    Compact              unary         Root    "/etcdserverpb.KV/Compact"                   "kv/compaction";
    RangeStream          server_stream Request "/etcdserverpb.KV/RangeStream";

    Watch                bidi_stream   Request "/etcdserverpb.Watch/Watch"                  "watch";

    LeaseGrant           unary         User    "/etcdserverpb.Lease/LeaseGrant"             "lease/grant";
    LeaseRevoke          unary         Request "/etcdserverpb.Lease/LeaseRevoke"            "lease/revoke" "kv/lease/revoke";
    LeaseTimeToLive      unary         Request "/etcdserverpb.Lease/LeaseTimeToLive"        "lease/timetolive" "kv/lease/timetolive";
    LeaseLeases          unary         Request "/etcdserverpb.Lease/LeaseLeases"            "lease/leases" "kv/lease/leases";
    LeaseKeepAlive       bidi_stream   Request "/etcdserverpb.Lease/LeaseKeepAlive"         "lease/keepalive";

    MemberAdd            unary         Root    "/etcdserverpb.Cluster/MemberAdd"            "cluster/member/add";
    MemberRemove         unary         Root    "/etcdserverpb.Cluster/MemberRemove"         "cluster/member/remove";
    MemberUpdate         unary         Root    "/etcdserverpb.Cluster/MemberUpdate"         "cluster/member/update";
    MemberList           unary         User    "/etcdserverpb.Cluster/MemberList"           "cluster/member/list";
    MemberPromote        unary         Root    "/etcdserverpb.Cluster/MemberPromote"        "cluster/member/promote";

    Alarm                unary         Request "/etcdserverpb.Maintenance/Alarm"            "maintenance/alarm";
    Status               unary         User    "/etcdserverpb.Maintenance/Status"           "maintenance/status";
    Defragment           unary         Root    "/etcdserverpb.Maintenance/Defragment"       "maintenance/defragment";
    Hash                 unary         Root    "/etcdserverpb.Maintenance/Hash"             "maintenance/hash";
    HashKV               unary         Root    "/etcdserverpb.Maintenance/HashKV"           "maintenance/hashkv";
    MoveLeader           unary         Root    "/etcdserverpb.Maintenance/MoveLeader"       "maintenance/transfer-leadership";
    Downgrade            unary         Root    "/etcdserverpb.Maintenance/Downgrade"        "maintenance/downgrade";
    Snapshot             server_stream Root    "/etcdserverpb.Maintenance/Snapshot"         "maintenance/snapshot";

    AuthEnable           unary         Root    "/etcdserverpb.Auth/AuthEnable"              "auth/enable";
    AuthDisable          unary         Root    "/etcdserverpb.Auth/AuthDisable"             "auth/disable";
    AuthStatus           unary         Request "/etcdserverpb.Auth/AuthStatus"              "auth/status";
    Authenticate         unary         Public  "/etcdserverpb.Auth/Authenticate"            "auth/authenticate";
    UserAdd              unary         Root    "/etcdserverpb.Auth/UserAdd"                 "auth/user/add";
    UserGet              unary         Request "/etcdserverpb.Auth/UserGet"                 "auth/user/get";
    UserList             unary         Root    "/etcdserverpb.Auth/UserList"                "auth/user/list";
    UserDelete           unary         Root    "/etcdserverpb.Auth/UserDelete"              "auth/user/delete";
    UserChangePassword   unary         Root    "/etcdserverpb.Auth/UserChangePassword"      "auth/user/changepw";
    UserGrantRole        unary         Root    "/etcdserverpb.Auth/UserGrantRole"           "auth/user/grant";
    UserRevokeRole       unary         Root    "/etcdserverpb.Auth/UserRevokeRole"          "auth/user/revoke";
    RoleAdd              unary         Root    "/etcdserverpb.Auth/RoleAdd"                 "auth/role/add";
    RoleGet              unary         Request "/etcdserverpb.Auth/RoleGet"                 "auth/role/get";
    RoleList             unary         Root    "/etcdserverpb.Auth/RoleList"                "auth/role/list";
    RoleDelete           unary         Root    "/etcdserverpb.Auth/RoleDelete"              "auth/role/delete";
    RoleGrantPermission  unary         Root    "/etcdserverpb.Auth/RoleGrantPermission"     "auth/role/grant";
    RoleRevokePermission unary         Root    "/etcdserverpb.Auth/RoleRevokePermission"    "auth/role/revoke";

    Lock                 unary         Request "/v3lockpb.Lock/Lock"                        "lock/lock";
    Unlock               unary         Request "/v3lockpb.Lock/Unlock"                      "lock/unlock";

    Campaign             unary         Request "/v3electionpb.Election/Campaign"            "election/campaign";
    Proclaim             unary         Request "/v3electionpb.Election/Proclaim"            "election/proclaim";
    Leader               unary         Request "/v3electionpb.Election/Leader"              "election/leader";
    Resign               unary         Request "/v3electionpb.Election/Resign"              "election/resign";
    Observe              server_stream Request "/v3electionpb.Election/Observe"             "election/observe";

    HealthCheck          unary         Public  "/grpc.health.v1.Health/Check";
    HealthWatch          server_stream Public  "/grpc.health.v1.Health/Watch";
}

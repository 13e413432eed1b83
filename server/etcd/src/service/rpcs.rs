//! Every RPC of etcd, in one table. The dispatch, the counters and the JSON gateway are made from it.
//!
//! An RPC without an arm in the dispatch (`Service::grpc`), or without a rule, does not compile.

/// Who may call an RPC once users must log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Everybody, also without a login.
    Anybody,
    /// Every user.
    User,
    /// Users with the role `root`.
    Root,
    /// That depends on the request, so the handler asks: [`holdfast_store::raft::node::Node::permit`] and the like.
    Request,
}

macro_rules! rpcs {
    ($( $rpc:ident $kind:ident $rule:ident $path:literal $( $gateway_path:literal )*; )*) => {
        /// An RPC of etcd.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rpc {
            $( #[doc = concat!("`", $path, "`")] $rpc, )*
        }

        impl Rpc {
            /// All of them, in the order of their numbers.
            pub const ALL: &'static [Self] = &[ $( Self::$rpc, )* ];

            /// The RPC that a request names by its path.
            pub fn find(path: &str) -> Option<Self> {
                match path {
                    $( $path => Some(Self::$rpc), )*
                    _ => None,
                }
            }

            /// Its path.
            pub fn path(self) -> &'static str {
                match self {
                    $( Self::$rpc => $path, )*
                }
            }

            /// Who sends one message, and who sends many. The counters carry this as a label.
            pub fn kind(self) -> &'static str {
                match self {
                    $( Self::$rpc => stringify!($kind), )*
                }
            }

            /// Who may call it.
            pub fn rule(self) -> Rule {
                match self {
                    $( Self::$rpc => Rule::$rule, )*
                }
            }

            /// Its paths below `/v3/` of the JSON gateway.
            pub fn gateway_paths(self) -> &'static [&'static str] {
                match self {
                    $( Self::$rpc => &[ $( $gateway_path, )* ], )*
                }
            }
        }
    };
}

impl Rpc {
    /// The full name of its service, and its own: `etcdserverpb.KV` and `Put`.
    pub fn names(self) -> (&'static str, &'static str) {
        let names = self.path().trim_start_matches('/').split_once('/');
        names.unwrap_or_default()
    }
}

// Name, kind, rule, path, and paths of the JSON gateway; whatever else must be known of every RPC is another column.
// A request's path is compared in this order, so what is called most comes first.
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
    Authenticate         unary         Anybody "/etcdserverpb.Auth/Authenticate"            "auth/authenticate";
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

    HealthCheck          unary         Anybody "/grpc.health.v1.Health/Check";
    HealthWatch          server_stream Anybody "/grpc.health.v1.Health/Watch";
}

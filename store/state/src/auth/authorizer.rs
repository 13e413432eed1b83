//! Authorization of all requests.
//!
//! The server checks a request when it arrives, and the state machine checks it again when it applies the command:
//! permissions and the keys attached to leases may have changed in between.

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};

use super::{Account, Auth};
use crate::lease::Leases;
use crate::types::auth_error::AuthError;

/// The identity under which a request is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller<'a> {
    /// The node itself, which has all permissions.
    Node,
    /// A client.
    Client {
        /// The user name; empty if the client is unauthenticated.
        user: &'a str,
        /// The auth revision at which the request was authorized or its token was issued.
        revision: u64,
    },
}

/// The access that a request needs. A request may need several.
#[derive(Clone, Copy, Debug)]
pub enum Access<'a> {
    /// Open to all clients, even unauthenticated ones.
    Public,
    /// Open to every authenticated user.
    Authenticated,
    /// Restricted to the role `root`.
    Root,
    /// Read a user. Users may read their own data.
    User(&'a str),
    /// Read a role. Users may read their own roles.
    Role(&'a str),
    /// Read a key range, given as etcd's `key` and `range_end`.
    Read(&'a [u8], &'a [u8]),
    /// Execute a transaction.
    Txn(&'a TxnRequest),
    /// Propose a command.
    Command(&'a Op),
    /// Renew a lease, which keeps its keys alive.
    LeaseRenew(i64),
    /// List the keys attached to a lease.
    LeaseKeys(i64),
    /// List all leases.
    ListLeases,
}

impl Auth {
    /// Checks that the caller has the requested access.
    pub fn authorize(
        &self,
        caller: Caller<'_>,
        access: Access<'_>,
        leases: &Leases,
    ) -> Result<(), AuthError> {
        match caller {
            Caller::Client { user, revision } if self.is_enabled() => {
                let authorizer = Authorizer {
                    auth: self,
                    user,
                    revision,
                    leases,
                };
                authorizer.check(access)
            }
            Caller::Client { .. } | Caller::Node => Ok(()),
        }
    }
}

/// Authorizes the requests of one client.
struct Authorizer<'a> {
    auth: &'a Auth,
    user: &'a str,
    revision: u64,
    leases: &'a Leases,
}

impl Authorizer<'_> {
    fn check(&self, access: Access<'_>) -> Result<(), AuthError> {
        match access {
            Access::Public => Ok(()),
            Access::Authenticated => self.authenticated(),
            Access::Root => self.root(),
            Access::User(name) if self.is_user(name) => Ok(()),
            Access::Role(name) if self.has_role(name) => Ok(()),
            Access::User(_) | Access::Role(_) => self.root(),
            Access::Read(key, range_end) => self.read(key, range_end),
            Access::Txn(request) => self.txn(request),
            Access::Command(op) => self.command(op),
            Access::LeaseRenew(id) => self.lease(id, AccessMode::Write),
            Access::LeaseKeys(id) => self.lease(id, AccessMode::Read),
            Access::ListLeases => {
                self.authenticated()?;
                let mut all = self.leases.all().into_iter();
                all.try_for_each(|(id, _)| self.lease(id, AccessMode::Read))
            }
        }
    }

    fn command(&self, op: &Op) -> Result<(), AuthError> {
        match op {
            Op::Put(request) | Op::NextPut(request) => self.put(request),
            Op::DeleteRange(request) => self.delete_range(request),
            Op::Txn(request) => self.txn(request),
            Op::LeaseGrant(_) => self.authenticated(),
            Op::LeaseRevoke(request) => self.lease(request.id, AccessMode::Write),
            Op::Alarm(request) if request.action() == AlarmAction::Get => self.authenticated(),
            // Only the leader proposes these.
            Op::LeaseCheckpoints(_) | Op::LeaseExpiry(_) => Err(AuthError::PermissionDenied),
            Op::Compact(_)
            | Op::BumpRevision(_)
            | Op::Alarm(_)
            | Op::MemberChange(_)
            | Op::AuthChange(_) => self.root(),
            // The password has already been verified.
            Op::Authenticate(_) => Ok(()),
        }
    }

    /// A transaction may take either branch, so it needs the permissions for both.
    fn txn(&self, request: &TxnRequest) -> Result<(), AuthError> {
        for compare in &request.compare {
            self.read(&compare.key, &compare.range_end)?;
        }
        let mut operations = request.success.iter().chain(&request.failure);
        operations.try_for_each(|RequestOp { request }| match request {
            Some(Request::RequestRange(request)) => self.read(&request.key, &request.range_end),
            Some(Request::RequestPut(request)) => self.put(request),
            Some(Request::RequestDeleteRange(request)) => self.delete_range(request),
            Some(Request::RequestTxn(request)) => self.txn(request),
            None => Ok(()),
        })
    }

    fn put(&self, request: &PutRequest) -> Result<(), AuthError> {
        self.write(&request.key, &[])?;
        // Attaching a key to a lease needs the same permission as revoking it: write access to all of its keys.
        if request.lease != 0 {
            self.lease(request.lease, AccessMode::Write)?;
        }
        if request.prev_kv {
            self.read(&request.key, &[])?;
        }
        Ok(())
    }

    fn delete_range(&self, request: &DeleteRangeRequest) -> Result<(), AuthError> {
        self.write(&request.key, &request.range_end)?;
        if request.prev_kv {
            self.read(&request.key, &request.range_end)?;
        }
        Ok(())
    }

    /// Checks all keys attached to a lease. A missing lease, or one without keys, needs no permission.
    fn lease(&self, id: i64, mode: AccessMode) -> Result<(), AuthError> {
        self.authenticated()?;
        if self.root().is_ok() {
            return Ok(());
        }
        let result = self.leases.with_keys(id, |keys| {
            if keys.is_empty() {
                return Ok(());
            }
            allow(mode.ranges(self.account()?).covers_all(keys))
        });
        result.unwrap_or(Ok(()))
    }

    fn read(&self, key: &[u8], range_end: &[u8]) -> Result<(), AuthError> {
        self.keys(AccessMode::Read, key, range_end)
    }

    fn write(&self, key: &[u8], range_end: &[u8]) -> Result<(), AuthError> {
        self.keys(AccessMode::Write, key, range_end)
    }

    fn keys(&self, mode: AccessMode, key: &[u8], range_end: &[u8]) -> Result<(), AuthError> {
        let account = self.account()?;
        allow(account.is_root || mode.ranges(account).covers(key, range_end))
    }

    fn authenticated(&self) -> Result<(), AuthError> {
        if self.user.is_empty() {
            return Err(AuthError::UserEmpty);
        }
        Ok(())
    }

    /// Returns the user, unless the auth revision has changed since the request was authorized.
    fn account(&self) -> Result<&Account, AuthError> {
        self.authenticated()?;
        if self.revision < self.auth.revision {
            return Err(AuthError::OldRevision);
        }
        self.find().ok_or(AuthError::PermissionDenied)
    }

    /// As in etcd, the revision does not matter here.
    fn root(&self) -> Result<(), AuthError> {
        self.authenticated()?;
        allow(self.find().ok_or(AuthError::UserNotFound)?.is_root)
    }

    fn find(&self) -> Option<&Account> {
        self.auth.users.get(self.user).map(|account| &**account)
    }

    fn is_user(&self, name: &str) -> bool {
        !name.is_empty() && name == self.user
    }

    fn has_role(&self, role: &str) -> bool {
        let account = self.find();
        account.is_some_and(|account| account.user.roles.iter().any(|existing| existing == role))
    }
}

#[derive(Clone, Copy)]
enum AccessMode {
    Read,
    Write,
}

impl AccessMode {
    fn ranges(self, account: &Account) -> &super::Ranges {
        match self {
            Self::Read => &account.reads,
            Self::Write => &account.writes,
        }
    }
}

fn allow(is_allowed: bool) -> Result<(), AuthError> {
    if is_allowed {
        Ok(())
    } else {
        Err(AuthError::PermissionDenied)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::command::auth_change::Change;
    use holdfast_proto::etcd::authpb::permission::Type;
    use holdfast_proto::etcd::authpb::{Permission, User};
    use holdfast_proto::etcd::etcdserverpb::{
        AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest,
        AuthUserGrantRoleRequest, Compare, LeaseRevokeRequest, RangeRequest,
    };

    use super::*;
    use crate::types::lease_ttl::LeaseTtl;

    /// `root`; `ann`, who reads and writes `a..c`, and also reads `x`; `bob` without roles.
    fn auth() -> Auth {
        let mut auth = Auth::default();
        let user = |name: &'static str| {
            Change::AddUser(User {
                name: name.into(),
                ..User::default()
            })
        };
        let grant = |user: &str, role: &str| {
            Change::GrantRole(AuthUserGrantRoleRequest {
                user: user.to_owned(),
                role: role.to_owned(),
            })
        };
        let permit = |perm_type: Type, key: &'static str, end: &'static str| {
            Change::GrantPermission(AuthRoleGrantPermissionRequest {
                name: "team".to_owned(),
                perm: Some(Permission {
                    perm_type: perm_type as i32,
                    key: key.into(),
                    range_end: end.into(),
                }),
            })
        };
        let team = AuthRoleAddRequest {
            name: "team".to_owned(),
        };
        for change in [
            user("root"),
            user("ann"),
            user("bob"),
            Change::AddRole(team),
            permit(Type::Readwrite, "a", "c"),
            permit(Type::Read, "x", ""),
            grant("root", "root"),
            grant("ann", "team"),
            Change::Enable(AuthEnableRequest {}),
        ] {
            auth.apply(&change).unwrap();
        }
        auth
    }

    fn authorize(
        auth: &Auth,
        user: &str,
        access: Access<'_>,
        leases: &Leases,
    ) -> Result<(), AuthError> {
        let revision = auth.revision();
        auth.authorize(Caller::Client { user, revision }, access, leases)
    }

    fn put(key: &'static str) -> PutRequest {
        PutRequest {
            key: key.into(),
            ..PutRequest::default()
        }
    }

    fn op(request: Request) -> RequestOp {
        RequestOp {
            request: Some(request),
        }
    }

    const DENIED: Result<(), AuthError> = Err(AuthError::PermissionDenied);

    #[test]
    fn every_part_of_a_transaction_needs_permission() {
        let (auth, leases) = (auth(), Leases::default());
        let allowed = TxnRequest {
            compare: vec![Compare {
                key: "x".into(),
                ..Compare::default()
            }],
            success: vec![op(Request::RequestPut(put("a")))],
            failure: vec![op(Request::RequestRange(RangeRequest {
                key: "a".into(),
                range_end: "c".into(),
                ..RangeRequest::default()
            }))],
        };
        assert_eq!(
            authorize(&auth, "ann", Access::Txn(&allowed), &leases),
            Ok(())
        );
        let secret = || op(Request::RequestPut(put("s")));
        let nested = |inner: TxnRequest| op(Request::RequestTxn(inner));
        let with = |success: Vec<RequestOp>, failure: Vec<RequestOp>| TxnRequest {
            success,
            failure,
            ..TxnRequest::default()
        };
        let previous = |key| PutRequest {
            prev_kv: true,
            ..put(key)
        };
        let rejected = [
            TxnRequest {
                compare: vec![Compare {
                    key: "x".into(),
                    range_end: "z".into(),
                    ..Compare::default()
                }],
                ..TxnRequest::default()
            },
            with(vec![secret()], vec![]),
            with(vec![], vec![secret()]),
            with(
                vec![nested(with(
                    vec![],
                    vec![nested(with(vec![secret()], vec![]))],
                ))],
                vec![],
            ),
            with(vec![op(Request::RequestPut(previous("x")))], vec![]),
            with(
                vec![op(Request::RequestDeleteRange(DeleteRangeRequest {
                    key: "a".into(),
                    range_end: vec![0].into(),
                    ..DeleteRangeRequest::default()
                }))],
                vec![],
            ),
        ];
        for request in rejected {
            assert_eq!(
                authorize(&auth, "ann", Access::Txn(&request), &leases),
                DENIED,
                "{request:?}"
            );
            assert_eq!(
                authorize(&auth, "root", Access::Txn(&request), &leases),
                Ok(())
            );
            let anonymous = authorize(&auth, "", Access::Txn(&request), &leases);
            assert_eq!(anonymous, Err(AuthError::UserEmpty));
        }
    }

    #[test]
    fn a_lease_needs_permission_to_all_of_its_keys() {
        let (auth, leases) = (auth(), Leases::default());
        let lease_ttl = LeaseTtl {
            ttl: 60,
            ..LeaseTtl::default()
        };
        leases.grant(7, lease_ttl);
        leases.grant(8, lease_ttl);
        leases.move_key(b"a", 0, 7);
        leases.move_key(b"a", 0, 8);
        leases.move_key(b"s", 0, 8);
        let revoke = |id| Op::LeaseRevoke(LeaseRevokeRequest { id });
        let attach = |lease| Op::Put(PutRequest { lease, ..put("b") });
        for (id, expected) in [(7, Ok(())), (8, DENIED), (9, Ok(()))] {
            for op in [revoke(id), attach(id)] {
                assert_eq!(
                    authorize(&auth, "ann", Access::Command(&op), &leases),
                    expected
                );
            }
            for access in [Access::LeaseRenew(id), Access::LeaseKeys(id)] {
                assert_eq!(
                    authorize(&auth, "ann", access, &leases),
                    expected,
                    "{access:?}"
                );
                assert_eq!(authorize(&auth, "root", access, &leases), Ok(()));
                assert_eq!(
                    authorize(&auth, "", access, &leases),
                    Err(AuthError::UserEmpty)
                );
            }
        }
        assert_eq!(authorize(&auth, "ann", Access::ListLeases, &leases), DENIED);
        assert_eq!(
            authorize(&auth, "bob", Access::LeaseKeys(7), &leases),
            DENIED
        );
    }

    #[test]
    fn users_see_their_own_data_and_root_sees_all() {
        let (auth, leases) = (auth(), Leases::default());
        for (user, access, expected) in [
            ("ann", Access::User("ann"), Ok(())),
            ("ann", Access::User("bob"), DENIED),
            ("ann", Access::Role("team"), Ok(())),
            ("bob", Access::Role("team"), DENIED),
            ("root", Access::Role("team"), Ok(())),
            ("ann", Access::Root, DENIED),
            ("eve", Access::Root, Err(AuthError::UserNotFound)),
            ("eve", Access::Read(b"a", b""), DENIED),
            ("", Access::User(""), Err(AuthError::UserEmpty)),
            ("", Access::Public, Ok(())),
        ] {
            assert_eq!(
                authorize(&auth, user, access, &leases),
                expected,
                "{user} {access:?}"
            );
        }
    }

    #[test]
    fn a_request_that_was_checked_against_older_permissions_is_rejected() {
        let (auth, leases) = (auth(), Leases::default());
        let at = |revision| Caller::Client {
            user: "ann",
            revision,
        };
        let read = Access::Read(b"a", b"");
        let now = auth.revision();
        assert_eq!(auth.authorize(at(now), read, &leases), Ok(()));
        let old = auth.authorize(at(now - 1), read, &leases);
        assert_eq!(old, Err(AuthError::OldRevision));
        assert_eq!(auth.authorize(Caller::Node, Access::Root, &leases), Ok(()));
    }
}

//! The one rule that decides about every request: who may have what is asked for.
//!
//! The server asks it when a request arrives, and the machine again when it applies a command: rights, and the keys of
//! leases, may have changed in between.

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};

use super::{Account, Auth, Denial};
use crate::lease::Leases;

/// In whose name something is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller<'a> {
    /// The node itself, which may do everything.
    Node,
    /// A client.
    Client {
        /// The user; empty if the client has not logged in.
        user: &'a str,
        /// The revision of the auth data that the request was checked against, or that its token was made at.
        revision: u64,
    },
}

/// What is asked for. A request is one of these, or several.
#[derive(Clone, Copy, Debug)]
pub enum Asked<'a> {
    /// Something that everybody may have, also without a login.
    Anything,
    /// Something that every user may have.
    Login,
    /// Something that only the role `root` may have.
    Root,
    /// What is known of a user. Users may see their own data.
    User(&'a str),
    /// What is known of a role. Users may see their own roles.
    Role(&'a str),
    /// To read a range of keys, in etcd's form.
    Read(&'a [u8], &'a [u8]),
    /// To carry out a transaction.
    Txn(&'a TxnRequest),
    /// To put a command into the log.
    Command(&'a Op),
    /// To keep a lease alive, which keeps its keys alive.
    Renewal(i64),
    /// To see the keys of a lease.
    KeysOfLease(i64),
    /// To see all leases.
    AllLeases,
}

impl Auth {
    /// Whether a caller may have what is asked for.
    pub fn permits(
        &self,
        caller: Caller<'_>,
        asked: Asked<'_>,
        leases: &Leases,
    ) -> Result<(), Denial> {
        match caller {
            Caller::Client { user, revision } if self.is_enabled() => {
                let judge = Judge {
                    auth: self,
                    user,
                    revision,
                    leases,
                };
                judge.judge(asked)
            }
            Caller::Client { .. } | Caller::Node => Ok(()),
        }
    }
}

/// A client whose request is judged.
struct Judge<'a> {
    auth: &'a Auth,
    user: &'a str,
    revision: u64,
    leases: &'a Leases,
}

impl Judge<'_> {
    fn judge(&self, asked: Asked<'_>) -> Result<(), Denial> {
        match asked {
            Asked::Anything => Ok(()),
            Asked::Login => self.login(),
            Asked::Root => self.root(),
            Asked::User(name) if self.is(name) => Ok(()),
            Asked::Role(name) if self.has(name) => Ok(()),
            Asked::User(_) | Asked::Role(_) => self.root(),
            Asked::Read(key, range_end) => self.read(key, range_end),
            Asked::Txn(request) => self.txn(request),
            Asked::Command(op) => self.command(op),
            Asked::Renewal(id) => self.lease(id, Right::Write),
            Asked::KeysOfLease(id) => self.lease(id, Right::Read),
            Asked::AllLeases => {
                self.login()?;
                let mut all = self.leases.all().into_iter();
                all.try_for_each(|(id, _)| self.lease(id, Right::Read))
            }
        }
    }

    fn command(&self, op: &Op) -> Result<(), Denial> {
        match op {
            Op::Put(request) | Op::NextPut(request) => self.put(request),
            Op::DeleteRange(request) => self.delete_range(request),
            Op::Txn(request) => self.txn(request),
            Op::LeaseGrant(_) => self.login(),
            Op::LeaseRevoke(request) => self.lease(request.id, Right::Write),
            Op::Alarm(request) if request.action() == AlarmAction::Get => self.login(),
            // These are the leader's own.
            Op::LeaseCheckpoints(_) | Op::LeaseExpiry(_) => Err(Denial::Forbidden),
            Op::Compact(_) | Op::Alarm(_) | Op::MemberChange(_) | Op::AuthChange(_) => self.root(),
            // What it needs is a password, which was checked.
            Op::Login(_) => Ok(()),
        }
    }

    /// A transaction may take either branch, so it needs the rights for both.
    fn txn(&self, request: &TxnRequest) -> Result<(), Denial> {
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

    fn put(&self, request: &PutRequest) -> Result<(), Denial> {
        self.write(&request.key, &[])?;
        // Who adds a key to a lease can end the lease, and with it all of its keys.
        if request.lease != 0 {
            self.lease(request.lease, Right::Write)?;
        }
        if request.prev_kv {
            self.read(&request.key, &[])?;
        }
        Ok(())
    }

    fn delete_range(&self, request: &DeleteRangeRequest) -> Result<(), Denial> {
        self.write(&request.key, &request.range_end)?;
        if request.prev_kv {
            self.read(&request.key, &request.range_end)?;
        }
        Ok(())
    }

    /// All keys of a lease. A lease without keys, or one that does not exist, needs no right.
    fn lease(&self, id: i64, right: Right) -> Result<(), Denial> {
        self.login()?;
        if self.root().is_ok() {
            return Ok(());
        }
        let judged = self.leases.with_keys(id, |keys| {
            if keys.is_empty() {
                return Ok(());
            }
            allow(right.ranges(self.account()?).cover_all(keys))
        });
        judged.unwrap_or(Ok(()))
    }

    fn read(&self, key: &[u8], range_end: &[u8]) -> Result<(), Denial> {
        self.keys(Right::Read, key, range_end)
    }

    fn write(&self, key: &[u8], range_end: &[u8]) -> Result<(), Denial> {
        self.keys(Right::Write, key, range_end)
    }

    fn keys(&self, right: Right, key: &[u8], range_end: &[u8]) -> Result<(), Denial> {
        let account = self.account()?;
        allow(account.is_root || right.ranges(account).cover(key, range_end))
    }

    fn login(&self) -> Result<(), Denial> {
        if self.user.is_empty() {
            return Err(Denial::NoUser);
        }
        Ok(())
    }

    /// The user, if the rights are still those that the request was checked against.
    fn account(&self) -> Result<&Account, Denial> {
        self.login()?;
        if self.revision < self.auth.revision {
            return Err(Denial::OldRevision);
        }
        self.find().ok_or(Denial::Forbidden)
    }

    /// As in etcd, the revision does not matter here.
    fn root(&self) -> Result<(), Denial> {
        self.login()?;
        allow(self.find().ok_or(Denial::UnknownUser)?.is_root)
    }

    fn find(&self) -> Option<&Account> {
        self.auth.users.get(self.user).map(|account| &**account)
    }

    fn is(&self, name: &str) -> bool {
        !name.is_empty() && name == self.user
    }

    fn has(&self, role: &str) -> bool {
        let account = self.find();
        account.is_some_and(|account| account.user.roles.iter().any(|known| known == role))
    }
}

#[derive(Clone, Copy)]
enum Right {
    Read,
    Write,
}

impl Right {
    fn ranges(self, account: &Account) -> &super::Ranges {
        match self {
            Self::Read => &account.reads,
            Self::Write => &account.writes,
        }
    }
}

fn allow(is_allowed: bool) -> Result<(), Denial> {
    if is_allowed {
        Ok(())
    } else {
        Err(Denial::Forbidden)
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
    use crate::lease::Term;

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
            auth.change(&change).unwrap();
        }
        auth
    }

    fn asks(auth: &Auth, user: &str, asked: Asked<'_>, leases: &Leases) -> Result<(), Denial> {
        let revision = auth.revision();
        auth.permits(Caller::Client { user, revision }, asked, leases)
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

    const NO: Result<(), Denial> = Err(Denial::Forbidden);

    #[test]
    fn every_part_of_a_transaction_needs_its_right() {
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
        assert_eq!(asks(&auth, "ann", Asked::Txn(&allowed), &leases), Ok(()));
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
        let refused = [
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
        for request in refused {
            assert_eq!(
                asks(&auth, "ann", Asked::Txn(&request), &leases),
                NO,
                "{request:?}"
            );
            assert_eq!(asks(&auth, "root", Asked::Txn(&request), &leases), Ok(()));
            let nobody = asks(&auth, "", Asked::Txn(&request), &leases);
            assert_eq!(nobody, Err(Denial::NoUser));
        }
    }

    #[test]
    fn a_lease_needs_the_right_to_all_of_its_keys() {
        let (auth, leases) = (auth(), Leases::default());
        let term = Term {
            ttl: 60,
            ..Term::default()
        };
        leases.grant(7, term);
        leases.grant(8, term);
        leases.moved(b"a", 0, 7);
        leases.moved(b"a", 0, 8);
        leases.moved(b"s", 0, 8);
        let revoke = |id| Op::LeaseRevoke(LeaseRevokeRequest { id });
        let attach = |lease| Op::Put(PutRequest { lease, ..put("b") });
        for (id, expected) in [(7, Ok(())), (8, NO), (9, Ok(()))] {
            for op in [revoke(id), attach(id)] {
                assert_eq!(asks(&auth, "ann", Asked::Command(&op), &leases), expected);
            }
            for asked in [Asked::Renewal(id), Asked::KeysOfLease(id)] {
                assert_eq!(asks(&auth, "ann", asked, &leases), expected, "{asked:?}");
                assert_eq!(asks(&auth, "root", asked, &leases), Ok(()));
                assert_eq!(asks(&auth, "", asked, &leases), Err(Denial::NoUser));
            }
        }
        assert_eq!(asks(&auth, "ann", Asked::AllLeases, &leases), NO);
        assert_eq!(asks(&auth, "bob", Asked::KeysOfLease(7), &leases), NO);
    }

    #[test]
    fn users_see_their_own_data_and_root_sees_all() {
        let (auth, leases) = (auth(), Leases::default());
        for (user, asked, expected) in [
            ("ann", Asked::User("ann"), Ok(())),
            ("ann", Asked::User("bob"), NO),
            ("ann", Asked::Role("team"), Ok(())),
            ("bob", Asked::Role("team"), NO),
            ("root", Asked::Role("team"), Ok(())),
            ("ann", Asked::Root, NO),
            ("eve", Asked::Root, Err(Denial::UnknownUser)),
            ("eve", Asked::Read(b"a", b""), NO),
            ("", Asked::User(""), Err(Denial::NoUser)),
            ("", Asked::Anything, Ok(())),
        ] {
            assert_eq!(
                asks(&auth, user, asked, &leases),
                expected,
                "{user} {asked:?}"
            );
        }
    }

    #[test]
    fn a_request_that_was_checked_against_older_rights_is_refused() {
        let (auth, leases) = (auth(), Leases::default());
        let at = |revision| Caller::Client {
            user: "ann",
            revision,
        };
        let read = Asked::Read(b"a", b"");
        let now = auth.revision();
        assert_eq!(auth.permits(at(now), read, &leases), Ok(()));
        let old = auth.permits(at(now - 1), read, &leases);
        assert_eq!(old, Err(Denial::OldRevision));
        assert_eq!(auth.permits(Caller::Node, Asked::Root, &leases), Ok(()));
    }
}

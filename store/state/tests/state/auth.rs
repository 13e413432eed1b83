//! Users and roles: changes, persistence, and authorization of each command at apply time.

use std::sync::Arc;

use holdfast_proto::command::auth_change::Change;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::{AuthChange, Authenticate, Batch, Command};
use holdfast_proto::etcd::authpb::permission::Type;
use holdfast_proto::etcd::authpb::{Permission, User, UserAddOptions};
use holdfast_proto::etcd::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserDeleteRequest,
    AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest, CompactionRequest, LeaseGrantRequest,
    LeaseRevokeRequest, PutRequest,
};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::{
    BATCH_FORMAT, CommandResponse, Entry, FEATURE_LEVEL, LogId, Options, Payload, RequestError,
    StateMachine, TokenChange,
};
use prost::Message as _;

use crate::commands::{apply, apply_one, delete, put};

fn machine() -> (StateMachine, Arc<MemoryEngine>) {
    let engine = Arc::new(MemoryEngine::new());
    let machine = StateMachine::open(engine.clone(), Options::default()).unwrap();
    (machine, engine)
}

fn change(change: Change) -> Op {
    Op::AuthChange(AuthChange {
        change: Some(change),
    })
}

fn add_user(name: &str) -> Op {
    change(Change::AddUser(User {
        name: name.to_owned().into(),
        password: "hash".into(),
        ..User::default()
    }))
}

fn grant(user: &str, role: &str) -> Op {
    change(Change::GrantRole(AuthUserGrantRoleRequest {
        user: user.to_owned(),
        role: role.to_owned(),
    }))
}

fn add_role(name: &str) -> Op {
    change(Change::AddRole(AuthRoleAddRequest {
        name: name.to_owned(),
    }))
}

fn permit(role: &str, perm_type: Type, key: &str, range_end: &str) -> Op {
    change(Change::GrantPermission(AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(Permission {
            perm_type: perm_type as i32,
            key: key.to_owned().into(),
            range_end: range_end.to_owned().into(),
        }),
    }))
}

fn forbid(role: &str, key: &str, range_end: &str) -> Op {
    change(Change::RevokePermission(AuthRoleRevokePermissionRequest {
        role: role.to_owned(),
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
    }))
}

fn enable() -> Op {
    change(Change::Enable(AuthEnableRequest {}))
}

fn disable() -> Op {
    change(Change::Disable(AuthDisableRequest {}))
}

/// Applies a command that a client sent, after it was checked against a revision of the auth data.
fn send(
    machine: &mut StateMachine,
    user: &str,
    revision: u64,
    op: Op,
) -> Result<CommandResponse, RequestError> {
    let index = machine.applied().map_or(1, |applied| applied.index + 1);
    let batch = Batch {
        format: BATCH_FORMAT,
        feature_level: FEATURE_LEVEL,
        leader_time_ms: 0,
        commands: vec![Command {
            user: user.to_owned(),
            auth_revision: revision,
            op: Some(op),
            ..Command::default()
        }],
    };
    let entry = Entry {
        id: LogId { term: 1, index },
        payload: Payload::Commands(batch.encode_to_vec().into()),
    };
    machine.apply(&[entry]).unwrap().results.remove(0).result
}

fn revision(machine: &StateMachine) -> u64 {
    machine.reader().view().auth.revision()
}

/// Creates `root`, and `ann` with the role `team`, which may read and write `a..c`. Enables authentication.
pub(crate) fn with_users() -> (StateMachine, Arc<MemoryEngine>) {
    let (mut machine, engine) = machine();
    for op in [
        add_user("root"),
        add_user("ann"),
        add_role("team"),
        permit("team", Type::Readwrite, "a", "c"),
        grant("root", "root"),
        grant("ann", "team"),
        enable(),
    ] {
        apply_one(&mut machine, op).unwrap();
    }
    (machine, engine)
}

#[test]
fn changes_of_users_and_roles_follow_the_rules_of_etcd() {
    let (mut machine, _) = machine();
    let delete_user = |name: &str| {
        change(Change::DeleteUser(AuthUserDeleteRequest {
            name: name.to_owned(),
        }))
    };
    let revoke = |name: &str, role: &str| {
        change(Change::RevokeRole(AuthUserRevokeRoleRequest {
            name: name.to_owned(),
            role: role.to_owned(),
        }))
    };
    let delete_role = |role: &str| {
        change(Change::DeleteRole(AuthRoleDeleteRequest {
            role: role.to_owned(),
        }))
    };
    let no_permission = change(Change::GrantPermission(AuthRoleGrantPermissionRequest {
        name: "team".to_owned(),
        perm: None,
    }));
    // Each command with its expected error or auth revision increment.
    let table = [
        (enable(), Err(AuthError::RootUserNotFound)),
        (disable(), Ok(0)),
        (add_user(""), Err(AuthError::UserEmpty)),
        (add_user("root"), Ok(1)),
        (add_user("root"), Err(AuthError::UserExists)),
        (enable(), Err(AuthError::RootRoleNotFound)),
        (grant("root", "root"), Ok(1)),
        (grant("root", "root"), Ok(0)),
        (grant("eve", "root"), Err(AuthError::UserNotFound)),
        (grant("root", "team"), Err(AuthError::RoleNotFound)),
        (add_role(""), Err(AuthError::RoleEmpty)),
        (add_role("team"), Ok(1)),
        (add_role("team"), Err(AuthError::RoleExists)),
        (no_permission, Err(AuthError::PermissionNotGiven)),
        (
            permit("team", Type::Read, "", ""),
            Err(AuthError::InvalidAuthMgmt),
        ),
        (
            permit("team", Type::Read, "b", "a"),
            Err(AuthError::InvalidAuthMgmt),
        ),
        (
            permit("none", Type::Read, "a", ""),
            Err(AuthError::RoleNotFound),
        ),
        (permit("team", Type::Read, "a", "b"), Ok(1)),
        (permit("team", Type::Read, "a", "c"), Ok(1)),
        (permit("team", Type::Write, "a", "c"), Ok(1)),
        (permit("team", Type::Read, "b", "\0"), Ok(1)),
        (
            forbid("team", "a", "z"),
            Err(AuthError::PermissionNotGranted),
        ),
        (forbid("team", "a", "b"), Ok(1)),
        (add_user("ann"), Ok(1)),
        (revoke("ann", "team"), Err(AuthError::RoleNotGranted)),
        (grant("ann", "team"), Ok(1)),
        (enable(), Ok(0)),
        (enable(), Ok(0)),
        (delete_user("root"), Err(AuthError::InvalidAuthMgmt)),
        (delete_role("root"), Err(AuthError::InvalidAuthMgmt)),
        (revoke("root", "root"), Err(AuthError::InvalidAuthMgmt)),
        (delete_user("eve"), Err(AuthError::UserNotFound)),
        (delete_role("team"), Ok(1)),
        (disable(), Ok(1)),
        (delete_user("root"), Ok(1)),
    ];
    assert_eq!(revision(&machine), 1);
    for (op, expected) in table {
        let before = revision(&machine);
        let response = apply_one(&mut machine, op.clone());
        let raised = revision(&machine) - before;
        match expected {
            Ok(expected) => assert_eq!((response.is_ok(), raised), (true, expected), "{op:?}"),
            Err(error) => {
                assert_eq!((response, raised), (Err(error.into()), 0), "{op:?}");
            }
        }
    }
    let view = machine.reader().view();
    assert_eq!(view.auth.users(), ["ann"]);
    assert!(view.auth.roles().is_empty());
    let ann = view.auth.user("ann").unwrap();
    assert!(ann.roles.is_empty(), "its role is gone");
    assert_eq!(view.revision, 1, "the keys have their own revision");
}

#[test]
fn a_permission_for_the_same_range_replaces_the_one_before() {
    let (mut machine, _) = with_users();
    for op in [
        permit("team", Type::Readwrite, "a", "b"),
        permit("team", Type::Read, "a", "c"),
        permit("team", Type::Read, "a", "b"),
    ] {
        apply_one(&mut machine, op).unwrap();
    }
    let permissions = machine.reader().view().auth.permissions("team").unwrap();
    assert_eq!(permissions.len(), 2);
    let now = revision(&machine);
    let rejected = send(&mut machine, "ann", now, Op::Put(put("a", "1")));
    assert_eq!(rejected, Err(AuthError::PermissionDenied.into()));
}

#[test]
fn a_command_is_rejected_if_its_user_lost_permission_after_it_was_checked() {
    let (mut machine, _) = with_users();
    let checked = revision(&machine);
    let write = || Op::Put(put("a", "1"));
    assert!(send(&mut machine, "ann", checked, write()).is_ok());
    apply_one(&mut machine, forbid("team", "a", "c")).unwrap();
    let late = send(&mut machine, "ann", checked, write());
    assert_eq!(late, Err(AuthError::OldRevision.into()));
    let now = revision(&machine);
    let rejected = send(&mut machine, "ann", now, write());
    assert_eq!(rejected, Err(AuthError::PermissionDenied.into()));
    // The request was in flight when authentication was enabled.
    let anonymous = send(&mut machine, "", 1, write());
    assert_eq!(anonymous, Err(AuthError::UserEmpty.into()));
    assert!(apply_one(&mut machine, write()).is_ok(), "the node's own");
    let compact = Op::Compact(CompactionRequest {
        revision: 2,
        physical: false,
    });
    let rejected = send(&mut machine, "ann", now, compact.clone());
    assert_eq!(rejected, Err(AuthError::PermissionDenied.into()));
    assert!(send(&mut machine, "root", checked, compact).is_ok());
}

/// The keys of a lease change without a new revision of the auth data.
#[test]
fn a_lease_that_got_a_foreign_key_after_the_check_is_not_revoked() {
    let (mut machine, _) = with_users();
    let now = revision(&machine);
    let lease = LeaseGrantRequest { ttl: 60, id: 7 };
    assert!(send(&mut machine, "ann", now, Op::LeaseGrant(lease)).is_ok());
    let foreign = PutRequest {
        lease: 7,
        ..put("secret", "1")
    };
    assert!(send(&mut machine, "root", now, Op::Put(foreign)).is_ok());
    let revoke = Op::LeaseRevoke(LeaseRevokeRequest { id: 7 });
    let rejected = send(&mut machine, "ann", now, revoke);
    assert_eq!(rejected, Err(AuthError::PermissionDenied.into()));
    assert!(send(&mut machine, "ann", now, Op::DeleteRange(delete("a", "c"))).is_ok());
}

#[test]
fn a_login_needs_the_revision_at_which_the_password_was_checked() {
    let (mut machine, _) = with_users();
    let login = || {
        Op::Authenticate(Authenticate {
            token_hash: vec![7; 32].into(),
        })
    };
    let now = revision(&machine);
    assert!(send(&mut machine, "ann", now, login()).is_ok());
    let old = send(&mut machine, "ann", now - 1, login());
    assert_eq!(old, Err(AuthError::OldRevision.into()));
    let unknown = send(&mut machine, "eve", now, login());
    assert_eq!(unknown, Err(AuthError::AuthFailed.into()));
    let without_password = change(Change::AddUser(User {
        name: "robot".into(),
        options: Some(UserAddOptions { no_password: true }),
        ..User::default()
    }));
    let password = change(Change::ChangePassword(User {
        name: "robot".into(),
        password: "hash".into(),
        ..User::default()
    }));
    let outcome = apply(&mut machine, vec![without_password, password]);
    let ended = TokenChange::Revoked {
        user: "robot".to_owned(),
    };
    assert_eq!(outcome.tokens, [ended]);
    let now = revision(&machine);
    let robot = send(&mut machine, "robot", now, login());
    assert_eq!(robot, Err(AuthError::AuthFailed.into()));
    let outcome = apply(&mut machine, vec![disable()]);
    assert_eq!(outcome.tokens, [TokenChange::AllRevoked]);
    let off = send(&mut machine, "ann", now + 1, login());
    assert_eq!(off, Err(AuthError::NotEnabled.into()));
}

#[test]
fn users_and_roles_survive_restarts_and_come_with_an_installed_state() {
    let (machine, engine) = with_users();
    let before = machine.reader().view().auth.clone();
    drop(machine);
    let machine = StateMachine::open(engine.clone(), Options::default()).unwrap();
    assert_eq!(machine.reader().view().auth, before);
    let (mut other, _) = self::machine();
    other.install(&*engine).unwrap();
    assert_eq!(other.reader().view().auth, before);
    let now = revision(&other);
    let rejected = send(&mut other, "ann", now, Op::Put(put("z", "1")));
    assert_eq!(rejected, Err(AuthError::PermissionDenied.into()));
}

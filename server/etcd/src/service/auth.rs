//! The Auth service: users, roles, and logins. The table of RPCs says who may call what.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_proto::command::AuthChange;
use holdfast_proto::command::auth_change::Change;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::authpb::User;
use holdfast_proto::etcd::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthEnableResponse, AuthRoleAddRequest,
    AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleGrantPermissionRequest,
    AuthRoleListRequest, AuthRoleListResponse, AuthRoleRevokePermissionRequest, AuthStatusRequest,
    AuthStatusResponse, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGetResponse, AuthUserGrantRoleRequest, AuthUserListRequest,
    AuthUserListResponse, AuthUserRevokeRoleRequest, AuthenticateRequest, AuthenticateResponse,
};
use holdfast_state::auth::{Access, has_no_password};
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::{CommandResponse, RequestError};
use holdfast_store::auth::{Caller, new_token};
use holdfast_store::raft::node::Call;
use holdfast_store::types::CallError;

use super::error::{self, Status};
use super::{Context, Outcome, Service, kv};
use crate::authentication::{Tokens, wall};

/// The longest password: bcrypt would ignore the rest.
const LONGEST_PASSWORD: usize = 72;

/// Changes users or roles. The answers to all of these requests have the same form: a header.
async fn change(service: &Service, context: &Context, change: Change) -> Result<Outcome, Status> {
    let op = Op::AuthChange(AuthChange {
        change: Some(change),
    });
    let CommandResponse::Auth(mut header) = service.node.propose(&context.call, op).await? else {
        return Err(kv::mismatch());
    };
    kv::complete(service, &mut header);
    Ok(Outcome::of_message(&AuthEnableResponse { header }))
}

/// Makes the handlers of requests that go into the log as they are.
macro_rules! changes {
    ($( $handler:ident $request:ident $change:ident; )*) => {
        $(
            pub(super) async fn $handler(
                service: &Service,
                context: &Context,
                request: $request,
            ) -> Result<Outcome, Status> {
                change(service, context, Change::$change(request)).await
            }
        )*
    };
}

changes! {
    enable                 AuthEnableRequest               Enable;
    disable                AuthDisableRequest              Disable;
    user_delete            AuthUserDeleteRequest           DeleteUser;
    user_grant_role        AuthUserGrantRoleRequest        GrantRole;
    user_revoke_role       AuthUserRevokeRoleRequest       RevokeRole;
    role_add               AuthRoleAddRequest              AddRole;
    role_delete            AuthRoleDeleteRequest           DeleteRole;
    role_grant_permission  AuthRoleGrantPermissionRequest  GrantPermission;
    role_revoke_permission AuthRoleRevokePermissionRequest RevokePermission;
}

/// Answers `UserAdd`. Only the hash of the password goes into the log.
pub(super) async fn user_add(
    service: &Service,
    context: &Context,
    request: AuthUserAddRequest,
) -> Result<Outcome, Status> {
    let options = request.options.unwrap_or_default();
    let password = if options.no_password {
        String::new()
    } else {
        hashed(service, context, request.password).await?
    };
    let user = User {
        name: request.name.into(),
        password: password.into(),
        roles: Vec::new(),
        options: Some(options),
    };
    change(service, context, Change::AddUser(user)).await
}

/// Answers `UserChangePassword`.
pub(super) async fn user_change_password(
    service: &Service,
    context: &Context,
    request: AuthUserChangePasswordRequest,
) -> Result<Outcome, Status> {
    let password = if request.password.is_empty() {
        // As in etcd, a client may have hashed it.
        let hash = STANDARD.decode(&request.hashed_password);
        hash.map_err(|_| AuthError::NoPasswordUser)?
    } else {
        hashed(service, context, request.password).await?.into()
    };
    let user = User {
        name: request.name.into(),
        password: password.into(),
        ..User::default()
    };
    change(service, context, Change::ChangePassword(user)).await
}

async fn hashed(service: &Service, context: &Context, password: String) -> Result<String, Status> {
    if password.len() > LONGEST_PASSWORD {
        return Err(error::PASSWORD_TOO_LONG);
    }
    let hashed = service.login.passwords.hash(context.peer, password);
    Ok(hashed.await?)
}

/// What counts of a password. Anybody may send one of 2 MiB, and many may wait, so the rest is dropped first.
fn significant(password: String) -> Box<[u8]> {
    let mut password = password.into_bytes();
    password.truncate(LONGEST_PASSWORD);
    password.into_boxed_slice()
}

/// Answers `Authenticate` with a token.
pub(super) async fn authenticate(
    service: &Service,
    context: &Context,
    request: AuthenticateRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    // If a name comes twice, its string has room for the longer one.
    let name = request.name.into_boxed_str();
    let password = significant(request.password);
    loop {
        let view = node.read(&context.call, Access::Public, false).await?;
        if !view.auth.is_enabled() {
            return Err(AuthError::NotEnabled.into());
        }
        let user = view.auth.user(&name).ok_or(AuthError::AuthFailed)?;
        if has_no_password(user) {
            return Err(AuthError::NoPasswordUser.into());
        }
        // Whoever gave a user an empty password did not mean to let everybody in.
        if password.is_empty() {
            return Err(AuthError::AuthFailed.into());
        }
        let hash = String::from_utf8_lossy(&user.password).into_owned();
        let (state, revision) = (view.revision, view.auth.revision());
        drop(view);
        let passwords = &service.login.passwords;
        let is_right = passwords.check(context.peer, password.clone(), hash);
        if !is_right.await? {
            tracing::info!(user = &*name, peer = %context.peer, "a login with a wrong password");
            return Err(AuthError::AuthFailed.into());
        }
        let signer = match &service.login.tokens {
            Tokens::Off => return Err(AuthError::AuthFailed.into()),
            Tokens::Simple => None,
            Tokens::Signed(signer) => Some(signer),
        };
        if let Some(signer) = signer {
            let token = signer.sign(&name, revision, wall(node));
            return Ok(Outcome::of_message(&AuthenticateResponse {
                header: Some(node.header(state)),
                token: token.ok_or(error::CANNOT_SIGN)?,
            }));
        }
        let (token, hash) = new_token().ok_or(error::NO_RANDOMNESS)?;
        // The password may have waited for longer than a request may take.
        let timeout = service.member.config.request_timeout;
        let call = Call::of(Caller::checked(&name, revision), timeout);
        let login = Op::Login(holdfast_proto::command::Login { token: hash.into() });
        match node.propose(&call, login).await {
            Ok(CommandResponse::Auth(mut header)) => {
                kv::complete(service, &mut header);
                return Ok(Outcome::of_message(&AuthenticateResponse { header, token }));
            }
            Ok(_) => return Err(kv::mismatch()),
            // Something has changed since the password was checked, perhaps the password. So check again.
            Err(CallError::Refused(RequestError::Denied(AuthError::OldRevision))) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Answers `AuthStatus`. Everybody may know this.
pub(super) async fn status(
    service: &Service,
    context: &Context,
    _: AuthStatusRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    let view = node.read(&context.call, Access::Public, false).await?;
    Ok(Outcome::of_message(&AuthStatusResponse {
        header: Some(node.header(view.revision)),
        enabled: view.auth.is_enabled(),
        auth_revision: view.auth.revision(),
    }))
}

/// Answers `UserGet`.
pub(super) async fn user_get(
    service: &Service,
    context: &Context,
    request: AuthUserGetRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    let asked = Access::User(&request.name);
    let view = node.read(&context.call, asked, false).await?;
    let user = view
        .auth
        .user(&request.name)
        .ok_or(AuthError::UserNotFound)?;
    Ok(Outcome::of_message(&AuthUserGetResponse {
        header: Some(node.header(view.revision)),
        roles: user.roles.clone(),
    }))
}

/// Answers `UserList`.
pub(super) async fn user_list(
    service: &Service,
    context: &Context,
    _: AuthUserListRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    let view = node.read(&context.call, Access::Root, false).await?;
    Ok(Outcome::of_message(&AuthUserListResponse {
        header: Some(node.header(view.revision)),
        users: view.auth.users(),
    }))
}

/// Answers `RoleGet`.
pub(super) async fn role_get(
    service: &Service,
    context: &Context,
    request: AuthRoleGetRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    let asked = Access::Role(&request.role);
    let view = node.read(&context.call, asked, false).await?;
    let permissions = view.auth.permissions(&request.role);
    Ok(Outcome::of_message(&AuthRoleGetResponse {
        header: Some(node.header(view.revision)),
        perm: permissions.ok_or(AuthError::RoleNotFound)?,
    }))
}

/// Answers `RoleList`.
pub(super) async fn role_list(
    service: &Service,
    context: &Context,
    _: AuthRoleListRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    let view = node.read(&context.call, Access::Root, false).await?;
    Ok(Outcome::of_message(&AuthRoleListResponse {
        header: Some(node.header(view.revision)),
        roles: view.auth.roles(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_long_password_only_what_counts_is_kept() {
        let mut password = "p".repeat(2 << 20);
        assert_eq!(*significant(password.clone()), [b'p'; LONGEST_PASSWORD]);
        password.truncate(5);
        assert_eq!(*significant(password), *b"ppppp");
    }
}

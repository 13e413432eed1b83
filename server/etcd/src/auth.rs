//! The Auth service: users, roles and authentication. The RPC table defines who may call each method.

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
use holdfast_store::request::{NodeError, RequestContext};

use crate::authentication::{TokenProvider, unix_time};
use crate::grpc::{Status, status};
use crate::service::{Context, Reply, Service, fill_header, unexpected_response};

/// bcrypt ignores everything beyond this length.
const MAX_PASSWORD_BYTES: usize = 72;

/// Proposes a change to users or roles. The responses to all such requests consist of only a header.
async fn change(service: &Service, context: &Context, change: Change) -> Result<Reply, Status> {
    let op = Op::AuthChange(AuthChange {
        change: Some(change),
    });
    let CommandResponse::Auth(mut header) = service.store.propose(&context.ctx, op).await? else {
        return Err(unexpected_response());
    };
    fill_header(service, &mut header);
    Ok(Reply::unary(&AuthEnableResponse { header }))
}

/// Defines the handlers of requests that are proposed unchanged.
macro_rules! changes {
    ($( $handler:ident $request:ident $change:ident; )*) => {
        $(
            pub(crate) async fn $handler(
                service: &Service,
                context: &Context,
                request: $request,
            ) -> Result<Reply, Status> {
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

/// Handles `UserAdd`. Only the hash of the password is written to the Raft log.
pub(crate) async fn user_add(
    service: &Service,
    context: &Context,
    request: AuthUserAddRequest,
) -> Result<Reply, Status> {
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

/// Handles `UserChangePassword`.
pub(crate) async fn user_change_password(
    service: &Service,
    context: &Context,
    request: AuthUserChangePasswordRequest,
) -> Result<Reply, Status> {
    let password = if request.password.is_empty() {
        // As in etcd, the client may send a hash instead.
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
    if password.len() > MAX_PASSWORD_BYTES {
        return Err(status::PASSWORD_TOO_LONG);
    }
    let hashed = service
        .authenticator
        .password_hasher
        .hash(context.peer, password);
    Ok(hashed.await?)
}

/// Truncates a password to the part that bcrypt uses. Unauthenticated clients can queue many passwords of 2 MiB each,
/// so the excess is freed before waiting.
fn truncate_password(password: String) -> Box<[u8]> {
    let mut password = password.into_bytes();
    password.truncate(MAX_PASSWORD_BYTES);
    password.into_boxed_slice()
}

/// Handles `Authenticate`.
pub(crate) async fn authenticate(
    service: &Service,
    context: &Context,
    request: AuthenticateRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    // Release excess capacity: if the field occurs twice in the message, the string was sized for the longer value.
    let name = request.name.into_boxed_str();
    let password = truncate_password(request.password);
    loop {
        let view = store.read(&context.ctx, Access::Public).await?;
        if !view.auth.is_enabled() {
            return Err(AuthError::NotEnabled.into());
        }
        let user = view.auth.user(&name).ok_or(AuthError::AuthFailed)?;
        if has_no_password(user) {
            return Err(AuthError::NoPasswordUser.into());
        }
        // An empty password never authenticates, even if the user was created with one.
        if password.is_empty() {
            return Err(AuthError::AuthFailed.into());
        }
        let hash = String::from_utf8_lossy(&user.password).into_owned();
        let (state, revision) = (view.revision, view.auth.revision());
        drop(view);
        let password_hasher = &service.authenticator.password_hasher;
        let is_valid = password_hasher.verify(context.peer, password.clone(), hash);
        if !is_valid.await? {
            tracing::info!(user = &*name, peer = %context.peer, "authentication failed: invalid password");
            return Err(AuthError::AuthFailed.into());
        }
        let signer = match &service.authenticator.token_provider {
            TokenProvider::Disabled => return Err(AuthError::AuthFailed.into()),
            TokenProvider::Simple => None,
            TokenProvider::Jwt(signer) => Some(signer),
        };
        if let Some(signer) = signer {
            let token = signer.sign(&name, revision, unix_time(store));
            return Ok(Reply::unary(&AuthenticateResponse {
                header: Some(store.header(state)),
                token: token.ok_or(status::VERIFY_ONLY_KEY)?,
            }));
        }
        let (token, hash) = new_token().ok_or(status::RNG_FAILURE)?;
        // Use a fresh timeout: waiting for password verification may have used up the request's.
        let timeout = service.store.config().request_timeout;
        let ctx = RequestContext::for_caller(Caller::authenticated(&name, revision), timeout);
        let login = Op::Authenticate(holdfast_proto::command::Authenticate {
            token_hash: hash.into(),
        });
        match store.propose(&ctx, login).await {
            Ok(CommandResponse::Auth(mut header)) => {
                fill_header(service, &mut header);
                return Ok(Reply::unary(&AuthenticateResponse { header, token }));
            }
            Ok(_) => return Err(unexpected_response()),
            // The auth store has changed since the password was verified, so verify it again.
            Err(NodeError::Rejected(RequestError::Denied(AuthError::OldRevision))) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Handles `AuthStatus`, which requires no permission.
pub(crate) async fn status(
    service: &Service,
    context: &Context,
    _: AuthStatusRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    let view = store.read(&context.ctx, Access::Public).await?;
    Ok(Reply::unary(&AuthStatusResponse {
        header: Some(store.header(view.revision)),
        enabled: view.auth.is_enabled(),
        auth_revision: view.auth.revision(),
    }))
}

/// Handles `UserGet`.
pub(crate) async fn user_get(
    service: &Service,
    context: &Context,
    request: AuthUserGetRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    let access = Access::User(&request.name);
    let view = store.read(&context.ctx, access).await?;
    let user = view
        .auth
        .user(&request.name)
        .ok_or(AuthError::UserNotFound)?;
    Ok(Reply::unary(&AuthUserGetResponse {
        header: Some(store.header(view.revision)),
        roles: user.roles.clone(),
    }))
}

/// Handles `UserList`.
pub(crate) async fn user_list(
    service: &Service,
    context: &Context,
    _: AuthUserListRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    let view = store.read(&context.ctx, Access::Root).await?;
    Ok(Reply::unary(&AuthUserListResponse {
        header: Some(store.header(view.revision)),
        users: view.auth.users(),
    }))
}

/// Handles `RoleGet`.
pub(crate) async fn role_get(
    service: &Service,
    context: &Context,
    request: AuthRoleGetRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    let access = Access::Role(&request.role);
    let view = store.read(&context.ctx, access).await?;
    let permissions = view.auth.permissions(&request.role);
    Ok(Reply::unary(&AuthRoleGetResponse {
        header: Some(store.header(view.revision)),
        perm: permissions.ok_or(AuthError::RoleNotFound)?,
    }))
}

/// Handles `RoleList`.
pub(crate) async fn role_list(
    service: &Service,
    context: &Context,
    _: AuthRoleListRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    let view = store.read(&context.ctx, Access::Root).await?;
    Ok(Reply::unary(&AuthRoleListResponse {
        header: Some(store.header(view.revision)),
        roles: view.auth.roles(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_passwords_are_truncated() {
        let mut password = "p".repeat(2 << 20);
        assert_eq!(
            *truncate_password(password.clone()),
            [b'p'; MAX_PASSWORD_BYTES]
        );
        password.truncate(5);
        assert_eq!(*truncate_password(password), *b"ppppp");
    }
}

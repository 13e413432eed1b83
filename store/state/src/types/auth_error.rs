//! Authentication and authorization errors.

/// An authentication or authorization failure, or an invalid change to users and roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The user `root` does not exist, so authentication cannot be enabled.
    #[error("root user does not exist")]
    RootUserNotFound,
    /// The user `root` lacks the role `root`, so authentication cannot be enabled.
    #[error("root user does not have root role")]
    RootRoleNotFound,
    /// The user already exists.
    #[error("user already exists")]
    UserExists,
    /// The request is unauthenticated, or the user name is empty.
    #[error("user name is empty")]
    UserEmpty,
    /// There is no such user.
    #[error("user not found")]
    UserNotFound,
    /// The role already exists.
    #[error("role already exists")]
    RoleExists,
    /// There is no such role.
    #[error("role not found")]
    RoleNotFound,
    /// The role name is empty.
    #[error("role name is empty")]
    RoleEmpty,
    /// The user does not have this role.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// The request contains no permission.
    #[error("permission not given")]
    PermissionNotGiven,
    /// The role does not have this permission.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// The change would lock out all users, or the key range of a permission is invalid.
    #[error("invalid auth management")]
    InvalidAuthMgmt,
    /// The user name or password is invalid.
    #[error("authentication failed, invalid user or password")]
    AuthFailed,
    /// The user authenticates by client certificate only.
    #[error("the user has no password")]
    NoPasswordUser,
    /// Authentication is not enabled.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// The auth revision has changed since the request was authorized or its token was issued.
    #[error("auth revision is old")]
    OldRevision,
    /// The token is unknown or expired. Only the server can detect this.
    #[error("invalid auth token")]
    InvalidToken,
    /// The user lacks the required permission.
    #[error("permission denied")]
    PermissionDenied,
}

//! Users, roles and permissions.

use holdfast_proto::etcd::authpb;
use holdfast_proto::etcd::authpb::permission::Type;
use holdfast_proto::etcd::etcdserverpb::auth_client::AuthClient;
use holdfast_proto::etcd::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};
use tonic::transport::Channel;

use crate::client::Client;
use crate::error::Error;
use crate::keys::Keys;
use crate::remote::MAX_MESSAGE_BYTES;

/// A role's access to a key range.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Permission {
    /// The type of access.
    pub access: Access,
    /// The key range.
    pub keys: Keys,
}

impl Permission {
    /// Creates a permission.
    pub fn new(access: Access, keys: impl Into<Keys>) -> Permission {
        Permission {
            access,
            keys: keys.into(),
        }
    }
}

/// The type of access that a [`Permission`] grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access {
    /// Read and watch.
    Read,
    /// Write and delete.
    Write,
    /// Read, watch, write and delete.
    ReadWrite,
}

impl Client {
    /// Enables authentication. The user `root` must exist and have the role `root`.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::{Access, Keys, Permission};
    ///
    /// client.user_add("root", "secret").await?;
    /// client.user_grant_role("root", "root").await?;
    ///
    /// client.role_add("pods").await?;
    /// let permission = Permission::new(Access::Read, Keys::prefix("pods/"));
    /// client.role_grant_permission("pods", permission).await?;
    /// client.user_add("ann", "ann's secret").await?;
    /// client.user_grant_role("ann", "pods").await?;
    ///
    /// client.auth_enable().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn auth_enable(&self) -> Result<(), Error> {
        let enable = |channel, request| async move { auth(channel).auth_enable(request).await };
        self.write(AuthEnableRequest {}, enable).await.map(drop)
    }

    /// Disables authentication.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn auth_disable(&self) -> Result<(), Error> {
        let disable = |channel, request| async move { auth(channel).auth_disable(request).await };
        self.write(AuthDisableRequest {}, disable).await.map(drop)
    }

    /// Returns whether authentication is enabled.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn auth_is_enabled(&self) -> Result<bool, Error> {
        let send = |channel, request| async move { auth(channel).auth_status(request).await };
        Ok(self.read(AuthStatusRequest {}, send).await?.enabled)
    }

    /// Adds a user. With an empty password, the user can only authenticate with a client certificate.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_add(
        &self,
        name: impl Into<String>,
        password: impl Into<String>,
    ) -> Result<(), Error> {
        let password = password.into();
        let request = AuthUserAddRequest {
            name: name.into(),
            options: Some(authpb::UserAddOptions {
                no_password: password.is_empty(),
            }),
            password,
            ..AuthUserAddRequest::default()
        };
        let add = |channel, request| async move { auth(channel).user_add(request).await };
        self.write(request, add).await.map(drop)
    }

    /// Returns the roles of a user.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for user in client.user_list().await? {
    ///     println!("{user}: {:?}", client.user_get(&*user).await?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_get(&self, name: impl Into<String>) -> Result<Vec<String>, Error> {
        let request = AuthUserGetRequest { name: name.into() };
        let get = |channel, request| async move { auth(channel).user_get(request).await };
        Ok(self.read(request, get).await?.roles)
    }

    /// Returns the names of all users.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_list(&self) -> Result<Vec<String>, Error> {
        let list = |channel, request| async move { auth(channel).user_list(request).await };
        Ok(self.read(AuthUserListRequest {}, list).await?.users)
    }

    /// Deletes a user.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_delete(&self, name: impl Into<String>) -> Result<(), Error> {
        let request = AuthUserDeleteRequest { name: name.into() };
        let delete = |channel, request| async move { auth(channel).user_delete(request).await };
        self.write(request, delete).await.map(drop)
    }

    /// Changes the password of a user.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// client.user_change_password("ann", "another secret").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_change_password(
        &self,
        name: impl Into<String>,
        password: impl Into<String>,
    ) -> Result<(), Error> {
        let request = AuthUserChangePasswordRequest {
            name: name.into(),
            password: password.into(),
            ..AuthUserChangePasswordRequest::default()
        };
        let change =
            |channel, request| async move { auth(channel).user_change_password(request).await };
        self.write(request, change).await.map(drop)
    }

    /// Grants a role to a user.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_grant_role(
        &self,
        user: impl Into<String>,
        role: impl Into<String>,
    ) -> Result<(), Error> {
        let request = AuthUserGrantRoleRequest {
            user: user.into(),
            role: role.into(),
        };
        let grant = |channel, request| async move { auth(channel).user_grant_role(request).await };
        self.write(request, grant).await.map(drop)
    }

    /// Revokes a role from a user.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_revoke_role(
        &self,
        user: impl Into<String>,
        role: impl Into<String>,
    ) -> Result<(), Error> {
        let request = AuthUserRevokeRoleRequest {
            name: user.into(),
            role: role.into(),
        };
        let revoke =
            |channel, request| async move { auth(channel).user_revoke_role(request).await };
        self.write(request, revoke).await.map(drop)
    }

    /// Adds a role without permissions.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_add(&self, name: impl Into<String>) -> Result<(), Error> {
        let request = AuthRoleAddRequest { name: name.into() };
        let add = |channel, request| async move { auth(channel).role_add(request).await };
        self.write(request, add).await.map(drop)
    }

    /// Returns the permissions of a role.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for role in client.role_list().await? {
    ///     println!("{role}: {:?}", client.role_get(&*role).await?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_get(&self, name: impl Into<String>) -> Result<Vec<Permission>, Error> {
        let request = AuthRoleGetRequest { role: name.into() };
        let get = |channel, request| async move { auth(channel).role_get(request).await };
        let response = self.read(request, get).await?;
        let permissions = response.perm.into_iter().map(|wire| Permission {
            access: match wire.perm_type() {
                Type::Read => Access::Read,
                Type::Write => Access::Write,
                Type::Readwrite => Access::ReadWrite,
            },
            keys: Keys::from_wire(wire.key, wire.range_end),
        });
        Ok(permissions.collect())
    }

    /// Returns the names of all roles.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_list(&self) -> Result<Vec<String>, Error> {
        let list = |channel, request| async move { auth(channel).role_list(request).await };
        Ok(self.read(AuthRoleListRequest {}, list).await?.roles)
    }

    /// Deletes a role.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_delete(&self, name: impl Into<String>) -> Result<(), Error> {
        let request = AuthRoleDeleteRequest { role: name.into() };
        let delete = |channel, request| async move { auth(channel).role_delete(request).await };
        self.write(request, delete).await.map(drop)
    }

    /// Grants a permission to a role.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_grant_permission(
        &self,
        role: impl Into<String>,
        permission: Permission,
    ) -> Result<(), Error> {
        let perm_type = match permission.access {
            Access::Read => Type::Read,
            Access::Write => Type::Write,
            Access::ReadWrite => Type::Readwrite,
        };
        let (key, range_end) = permission.keys.into_wire();
        let request = AuthRoleGrantPermissionRequest {
            name: role.into(),
            perm: Some(authpb::Permission {
                perm_type: perm_type.into(),
                key,
                range_end,
            }),
        };
        let grant =
            |channel, request| async move { auth(channel).role_grant_permission(request).await };
        self.write(request, grant).await.map(drop)
    }

    /// Revokes a role's permission for exactly this key range.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::Keys;
    ///
    /// client.role_revoke_permission("pods", Keys::prefix("pods/")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_revoke_permission(
        &self,
        role: impl Into<String>,
        keys: impl Into<Keys>,
    ) -> Result<(), Error> {
        let (key, range_end) = keys.into().into_wire();
        let request = AuthRoleRevokePermissionRequest {
            role: role.into(),
            key,
            range_end,
        };
        let revoke =
            |channel, request| async move { auth(channel).role_revoke_permission(request).await };
        self.write(request, revoke).await.map(drop)
    }
}

fn auth(channel: Channel) -> AuthClient<Channel> {
    AuthClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

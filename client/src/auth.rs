//! Users, roles and what they may do.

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

use crate::client::MESSAGE_BYTES;
use crate::{Client, Error, Keys};

/// What a role may do with some keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// Reading, writing or both.
    pub access: Access,
    /// The keys.
    pub keys: Keys,
}

/// Kinds of access to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access {
    /// Read and watch.
    Read,
    /// Write and delete.
    Write,
    /// Both.
    ReadWrite,
}

impl Client {
    /// Has the cluster ask everybody who they are. There must be a user `root` with the role `root` by then.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::{Access, Keys, Permission};
    ///
    /// client.user_add("root", "secret").await?;
    /// client.user_grant_role("root", "root").await?;
    ///
    /// client.role_add("pods").await?;
    /// let permission = Permission { access: Access::Read, keys: Keys::prefix("pods/") };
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

    /// Lets everybody do everything again.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn auth_disable(&self) -> Result<(), Error> {
        let disable = |channel, request| async move { auth(channel).auth_disable(request).await };
        self.write(AuthDisableRequest {}, disable).await.map(drop)
    }

    /// Whether the cluster asks who everybody is.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn auth_is_enabled(&self) -> Result<bool, Error> {
        let ask = |channel, request| async move { auth(channel).auth_status(request).await };
        Ok(self.read(AuthStatusRequest {}, ask).await?.enabled)
    }

    /// Adds a user. Without a password, the user can only come with a certificate.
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

    /// The roles of a user.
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

    /// The names of all users.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn user_list(&self) -> Result<Vec<String>, Error> {
        let list = |channel, request| async move { auth(channel).user_list(request).await };
        Ok(self.read(AuthUserListRequest {}, list).await?.users)
    }

    /// Removes a user.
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

    /// Gives a user a role.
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

    /// Takes a role from a user.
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

    /// Adds a role that may do nothing yet.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_add(&self, name: impl Into<String>) -> Result<(), Error> {
        let request = AuthRoleAddRequest { name: name.into() };
        let add = |channel, request| async move { auth(channel).role_add(request).await };
        self.write(request, add).await.map(drop)
    }

    /// What a role may do.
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
        let answer = self.read(request, get).await?;
        let permissions = answer.perm.into_iter().map(|wire| Permission {
            access: match wire.perm_type() {
                Type::Read => Access::Read,
                Type::Write => Access::Write,
                Type::Readwrite => Access::ReadWrite,
            },
            keys: Keys::from_wire(wire.key, wire.range_end),
        });
        Ok(permissions.collect())
    }

    /// The names of all roles.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_list(&self) -> Result<Vec<String>, Error> {
        let list = |channel, request| async move { auth(channel).role_list(request).await };
        Ok(self.read(AuthRoleListRequest {}, list).await?.roles)
    }

    /// Removes a role.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn role_delete(&self, name: impl Into<String>) -> Result<(), Error> {
        let request = AuthRoleDeleteRequest { role: name.into() };
        let delete = |channel, request| async move { auth(channel).role_delete(request).await };
        self.write(request, delete).await.map(drop)
    }

    /// Lets a role do more.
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

    /// Takes a permission from a role: that for exactly these keys.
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
    AuthClient::new(channel).max_decoding_message_size(MESSAGE_BYTES)
}

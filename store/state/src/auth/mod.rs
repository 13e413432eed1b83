//! Users, roles and permissions. The data model is etcd's, and is stored with the keys and values of its buckets
//! `auth`, `authUsers` and `authRoles`.
//!
//! Only commands change the data, so it is identical on every member. Views share it with readers. `authorize` checks
//! every request, using the merged key ranges that `ranges` keeps for each user.

mod authorizer;
mod ranges;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use authorizer::{Access, Caller};
use bytes::Bytes;
use holdfast_proto::command::auth_change::Change;
use holdfast_proto::etcd::authpb::permission::Type;
use holdfast_proto::etcd::authpb::{Permission, Role, User};
use holdfast_proto::etcd::etcdserverpb::{
    AuthRoleGrantPermissionRequest, AuthUserGrantRoleRequest,
};

use self::ranges::Ranges;
use crate::engine::{StateEngine, Step};
use crate::schema;
use crate::schema::{AuthItem, ColumnFamily};
use crate::types::auth_error::AuthError;
use crate::types::error::StoreError;

/// The user that must exist while authentication is enabled, and the role that has all permissions.
const ROOT: &str = "root";

/// A command's effect on auth tokens. The server keeps the tokens, because only it has a clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenChange {
    /// A token was issued to a user.
    Issued {
        /// The user name.
        user: String,
        /// The SHA-256 of the token.
        token: Bytes,
    },
    /// All tokens of a user were revoked.
    Revoked {
        /// The user name.
        user: String,
    },
    /// All tokens were revoked.
    AllRevoked,
}

/// All users and roles. Each change makes a clone, which copies all names and shares the rest.
#[derive(Clone, Debug, PartialEq)]
pub struct Auth {
    /// Whether authentication is enabled; `None` if that was never set.
    enabled: Option<bool>,
    revision: u64,
    users: BTreeMap<String, Arc<Account>>,
    roles: BTreeMap<String, Arc<Role>>,
}

/// A user with the merged permissions of its roles.
#[derive(Clone, Debug, PartialEq)]
struct Account {
    user: User,
    /// Whether the user has the role `root`.
    is_root: bool,
    reads: Ranges,
    writes: Ranges,
}

/// An item that a change has written or removed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Edit {
    Put(AuthItem),
    /// Only the key of the item is used.
    Remove(AuthItem),
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            enabled: None,
            // As in etcd, before the first change.
            revision: 1,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
        }
    }
}

impl Auth {
    /// Loads the auth data of a database.
    pub(crate) fn read(engine: &dyn StateEngine) -> Result<Self, StoreError> {
        let (mut auth, mut failure) = (Self::default(), None);
        let mut users = Vec::new();
        let (start, end) = schema::auth_bounds();
        engine.scan(
            ColumnFamily::Meta,
            &start,
            Some(&end),
            &mut |key, value, _| {
                match schema::auth_item(key, value) {
                    Ok(AuthItem::Enabled(is_enabled)) => {
                        auth.enabled = Some(is_enabled);
                    }
                    // 0 is the revision of an etcd that was never started.
                    Ok(AuthItem::Revision(revision)) => auth.revision = revision.max(1),
                    Ok(AuthItem::Role(role)) => auth.insert_role(role),
                    Ok(AuthItem::User(user)) => users.push(user),
                    Err(error) => {
                        failure = Some(error);
                        return Step::Stop;
                    }
                }
                Step::Next
            },
        )?;
        if let Some(error) = failure {
            return Err(error);
        }
        for user in users {
            auth.insert_user(user);
        }
        Ok(auth)
    }

    /// Returns all items as etcd stores them.
    pub(crate) fn items(&self) -> impl Iterator<Item = AuthItem> {
        let users = self
            .users
            .values()
            .map(|one| AuthItem::User(one.user.clone()));
        let roles = self
            .roles
            .values()
            .map(|role| AuthItem::Role(Role::clone(role)));
        let revision = std::iter::once(AuthItem::Revision(self.revision));
        let enabled_item = self.enabled_item().into_iter();
        enabled_item.chain(revision).chain(users).chain(roles)
    }

    /// Returns the `authEnabled` flag as etcd stores it; `None` if it was never set.
    pub(crate) fn enabled_item(&self) -> Option<AuthItem> {
        self.enabled.map(AuthItem::Enabled)
    }

    /// Returns whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.enabled == Some(true)
    }

    /// The auth revision: starts at 1 and increases with each change to users and roles.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The names of all users, in order.
    pub fn users(&self) -> Vec<String> {
        self.users.keys().cloned().collect()
    }

    /// A user, with the hash of its password.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(|account| &account.user)
    }

    /// The names of all roles, in order.
    pub fn roles(&self) -> Vec<String> {
        self.roles.keys().cloned().collect()
    }

    /// Returns the permissions of a role.
    pub fn permissions(&self, role: &str) -> Option<Vec<Permission>> {
        let found = self.roles.get(role)?;
        if role == ROOT {
            return Some(vec![Permission {
                perm_type: Type::Readwrite as i32,
                key: Bytes::new(),
                range_end: Bytes::from_static(&[0]),
            }]);
        }
        Some(found.key_permission.clone())
    }

    /// Applies a change and returns the edits to persist. Follows etcd's rules and its order of checks.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<Vec<Edit>, AuthError> {
        let mut edits = match change {
            Change::Enable(_) => return self.enable(),
            Change::Disable(_) if !self.is_enabled() => return Ok(Vec::new()),
            Change::Disable(_) => {
                self.enabled = Some(false);
                vec![Edit::Put(AuthItem::Enabled(false))]
            }
            Change::AddUser(user) => {
                if user.name.is_empty() {
                    return Err(AuthError::UserEmpty);
                }
                if self.user(&String::from_utf8_lossy(&user.name)).is_some() {
                    return Err(AuthError::UserExists);
                }
                vec![self.put_user(User {
                    name: owned(&user.name),
                    password: owned(&user.password),
                    roles: Vec::new(),
                    options: Some(user.options.unwrap_or_default()),
                })]
            }
            Change::ChangePassword(changed) => {
                let mut user = self.existing_user(&String::from_utf8_lossy(&changed.name))?;
                user.password = if has_no_password(&user) {
                    Bytes::new()
                } else {
                    owned(&changed.password)
                };
                vec![self.put_user(user)]
            }
            Change::DeleteUser(request) => {
                if self.is_enabled() && request.name == ROOT {
                    return Err(AuthError::InvalidAuthMgmt);
                }
                let user = self.existing_user(&request.name)?;
                self.users.remove(&request.name);
                vec![Edit::Remove(AuthItem::User(user))]
            }
            Change::GrantRole(request) => match self.grant_role(request)? {
                Some(edit) => vec![edit],
                None => return Ok(Vec::new()),
            },
            Change::RevokeRole(request) => {
                if self.is_enabled() && request.name == ROOT && request.role == ROOT {
                    return Err(AuthError::InvalidAuthMgmt);
                }
                let mut user = self.existing_user(&request.name)?;
                let before = user.roles.len();
                user.roles.retain(|role| *role != request.role);
                if user.roles.len() == before {
                    return Err(AuthError::RoleNotGranted);
                }
                vec![self.put_user(user)]
            }
            Change::AddRole(request) => {
                if request.name.is_empty() {
                    return Err(AuthError::RoleEmpty);
                }
                if self.roles.contains_key(&request.name) {
                    return Err(AuthError::RoleExists);
                }
                self.put_role(Role {
                    name: request.name.clone().into(),
                    key_permission: Vec::new(),
                })
            }
            Change::DeleteRole(request) => self.delete_role(&request.role)?,
            Change::GrantPermission(request) => self.grant_permission(request)?,
            Change::RevokePermission(request) => {
                let mut role = self.existing_role(&request.role)?;
                let before = role.key_permission.len();
                role.key_permission
                    .retain(|existing| !has_range(existing, &request.key, &request.range_end));
                if role.key_permission.len() == before {
                    return Err(AuthError::PermissionNotGranted);
                }
                self.put_role(role)
            }
        };
        self.revision += 1;
        edits.push(Edit::Put(AuthItem::Revision(self.revision)));
        Ok(edits)
    }

    /// Enables authentication. As in etcd, this does not increase the auth revision.
    fn enable(&mut self) -> Result<Vec<Edit>, AuthError> {
        if self.is_enabled() {
            return Ok(Vec::new());
        }
        let root = self.users.get(ROOT).ok_or(AuthError::RootUserNotFound)?;
        if !root.is_root {
            return Err(AuthError::RootRoleNotFound);
        }
        self.enabled = Some(true);
        Ok(vec![Edit::Put(AuthItem::Enabled(true))])
    }

    /// Returns `None` if the user has the role already.
    fn grant_role(
        &mut self,
        request: &AuthUserGrantRoleRequest,
    ) -> Result<Option<Edit>, AuthError> {
        let mut user = self.existing_user(&request.user)?;
        if request.role != ROOT {
            self.existing_role(&request.role)?;
        }
        let Err(pos) = user.roles.binary_search(&request.role) else {
            return Ok(None);
        };
        user.roles.insert(pos, request.role.clone());
        Ok(Some(self.put_user(user)))
    }

    fn delete_role(&mut self, name: &str) -> Result<Vec<Edit>, AuthError> {
        if self.is_enabled() && name == ROOT {
            return Err(AuthError::InvalidAuthMgmt);
        }
        let role = self.existing_role(name)?;
        self.roles.remove(name);
        let mut edits = vec![Edit::Remove(AuthItem::Role(role))];
        for mut user in self.users_with(name) {
            user.roles.retain(|role| role != name);
            edits.push(self.put_user(user));
        }
        Ok(edits)
    }

    fn grant_permission(
        &mut self,
        request: &AuthRoleGrantPermissionRequest,
    ) -> Result<Vec<Edit>, AuthError> {
        let granted = request.perm.as_ref().ok_or(AuthError::PermissionNotGiven)?;
        let (key, range_end) = (&granted.key[..], &granted.range_end[..]);
        if key.is_empty() || !matches!(range_end, [] | [0]) && range_end <= key {
            return Err(AuthError::InvalidAuthMgmt);
        }
        let mut role = self.existing_role(&request.name)?;
        let permissions = &mut role.key_permission;
        match permissions
            .iter_mut()
            .find(|existing| has_range(existing, key, range_end))
        {
            Some(existing) => existing.perm_type = granted.perm_type,
            None => {
                let pos = permissions.partition_point(|existing| &existing.key[..] <= key);
                let permission = Permission {
                    perm_type: granted.perm_type,
                    key: owned(&granted.key),
                    range_end: owned(&granted.range_end),
                };
                permissions.insert(pos, permission);
            }
        }
        Ok(self.put_role(role))
    }

    fn existing_user(&self, name: &str) -> Result<User, AuthError> {
        self.user(name).cloned().ok_or(AuthError::UserNotFound)
    }

    fn existing_role(&self, name: &str) -> Result<Role, AuthError> {
        let role = self.roles.get(name).map(|role| Role::clone(role));
        role.ok_or(AuthError::RoleNotFound)
    }

    fn users_with(&self, role: &str) -> Vec<User> {
        let has_role = |user: &&User| user.roles.iter().any(|existing| existing == role);
        let users = self.users.values().map(|account| &account.user);
        users.filter(has_role).cloned().collect()
    }

    fn put_user(&mut self, user: User) -> Edit {
        self.insert_user(user.clone());
        Edit::Put(AuthItem::User(user))
    }

    /// Replaces a role and recomputes the permissions of its users.
    fn put_role(&mut self, role: Role) -> Vec<Edit> {
        self.insert_role(role.clone());
        for user in self.users_with(&String::from_utf8_lossy(&role.name)) {
            self.insert_user(user);
        }
        vec![Edit::Put(AuthItem::Role(role))]
    }

    fn insert_role(&mut self, role: Role) {
        let name = String::from_utf8_lossy(&role.name).into_owned();
        self.roles.insert(name, Arc::new(role));
    }

    /// Inserts a user with the current permissions of its roles.
    fn insert_user(&mut self, user: User) {
        let roles = user.roles.iter().filter_map(|name| self.roles.get(name));
        let allowed = |mode: Type| {
            let modes = [mode as i32, Type::Readwrite as i32];
            let permissions = roles.clone().flat_map(|role| &role.key_permission);
            Ranges::new(permissions.filter(|one| modes.contains(&one.perm_type)))
        };
        let account = Account {
            is_root: user.roles.iter().any(|role| role == ROOT),
            reads: allowed(Type::Read),
            writes: allowed(Type::Write),
            user,
        };
        let name = String::from_utf8_lossy(&account.user.name).into_owned();
        self.users.insert(name, Arc::new(account));
    }
}

/// Returns whether a user authenticates by client certificate only.
pub fn has_no_password(user: &User) -> bool {
    user.options.is_some_and(|options| options.no_password)
}

/// Returns whether a permission is for exactly this range.
fn has_range(permission: &Permission, key: &[u8], range_end: &[u8]) -> bool {
    permission.key == key && permission.range_end == range_end
}

/// Copies the bytes: a slice of a command would keep its whole log entry in memory.
fn owned(part: &Bytes) -> Bytes {
    Bytes::copy_from_slice(part)
}

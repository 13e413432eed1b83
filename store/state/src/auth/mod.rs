//! Users, roles and what they may do. The data are those of etcd: on disk they have the form and the names of its
//! buckets `auth`, `authUsers` and `authRoles`.
//!
//! Commands change the data, so every member holds the same. The views share them with readers.
//! `rule` decides about every request. `ranges` keeps the keys of each user ready for that.

mod ranges;
mod rule;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::command::auth_change::Change;
use holdfast_proto::etcd::authpb::permission::Type;
use holdfast_proto::etcd::authpb::{Permission, Role, User};
use holdfast_proto::etcd::etcdserverpb::{
    AuthRoleGrantPermissionRequest, AuthUserGrantRoleRequest,
};

use self::ranges::Ranges;
pub use self::rule::{Asked, Caller};
use crate::engine::{Family, StateEngine, Step};
use crate::schema;
use crate::schema::AuthItem;
use crate::types::error::StoreError;
use crate::types::feature_level;

/// The user who must exist while rights are enforced, and the role that may do everything.
const ROOT: &str = "root";

/// Why a request was denied, or a change of users and roles was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    /// There is no user `root`, so rights cannot be enforced.
    #[error("there is no user root")]
    NoRootUser,
    /// The user `root` does not have the role `root`, so rights cannot be enforced.
    #[error("the user root does not have the role root")]
    RootWithoutRole,
    /// There is a user of this name already.
    #[error("the user exists already")]
    UserExists,
    /// The request comes from nobody, or names no user.
    #[error("no user is given")]
    NoUser,
    /// There is no such user.
    #[error("there is no such user")]
    UnknownUser,
    /// There is a role of this name already.
    #[error("the role exists already")]
    RoleExists,
    /// There is no such role.
    #[error("there is no such role")]
    UnknownRole,
    /// The request names no role.
    #[error("no role is given")]
    NoRole,
    /// The user does not have this role.
    #[error("the user does not have the role")]
    RoleNotGranted,
    /// The request names no permission.
    #[error("no permission is given")]
    NoPermission,
    /// The role does not have this permission.
    #[error("the role does not have the permission")]
    PermissionNotGranted,
    /// The change would lock everybody out, or the range of a permission is invalid.
    #[error("users and roles cannot be changed in this way")]
    BadChange,
    /// User or password is wrong.
    #[error("wrong user or password")]
    WrongPassword,
    /// The user logs in by certificate only.
    #[error("the user has no password")]
    WithoutPassword,
    /// Nobody needs to log in.
    #[error("rights are not enforced")]
    NotEnabled,
    /// Rights have changed since the request was allowed, or since its token was made.
    #[error("rights have changed")]
    OldRevision,
    /// The token is unknown or over. Only the server can tell.
    #[error("the token is not valid")]
    BadToken,
    /// The user does not have the right.
    #[error("the user may not do this")]
    Forbidden,
}

/// What a command did to the tokens of users. The server keeps the tokens, because only it has a clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginChange {
    /// A user has a new token.
    Began {
        /// Its name.
        user: String,
        /// The SHA-256 of the token.
        token: Bytes,
    },
    /// The tokens of a user have ended.
    Ended {
        /// Its name.
        user: String,
    },
    /// All tokens have ended.
    AllEnded,
}

/// All users and roles. Each change makes a clone, which copies all names and shares the rest.
#[derive(Clone, Debug, PartialEq)]
pub struct Auth {
    /// Whether rights are enforced; none if nobody has ever said so.
    enabled: Option<bool>,
    revision: u64,
    users: BTreeMap<String, Arc<Account>>,
    roles: BTreeMap<String, Arc<Role>>,
}

/// A user, with everything that its roles allow.
#[derive(Clone, Debug, PartialEq)]
struct Account {
    user: User,
    /// It has the role `root`.
    is_root: bool,
    reads: Ranges,
    writes: Ranges,
}

/// An item that a change has written or removed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Edit {
    Put(AuthItem),
    /// Only the name of the item counts.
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
    /// Reads the data of a database, whose level this is.
    ///
    /// Below [`feature_level::USERS`], rights are not enforced, whatever the switch says. Versions from before users existed could
    /// restore a cluster of etcd with the switch on, and did not look at it. All members must agree about it, so they begin
    /// with the switch off when the level rises.
    pub(crate) fn read(engine: &dyn StateEngine, level: u32) -> Result<Self, StoreError> {
        let (mut auth, mut fault) = (Self::default(), None);
        let mut users = Vec::new();
        let (start, end) = schema::auth_bounds();
        engine.scan(Family::Meta, &start, Some(&end), &mut |key, value, _| {
            match schema::auth_item(key, value) {
                Ok(AuthItem::Enabled(is_enabled)) => {
                    auth.enabled = Some(is_enabled && level >= feature_level::USERS);
                }
                // 0 is the revision of an etcd that was never started.
                Ok(AuthItem::Revision(revision)) => auth.revision = revision.max(1),
                Ok(AuthItem::Role(role)) => auth.insert_role(role),
                Ok(AuthItem::User(user)) => users.push(user),
                Err(error) => {
                    fault = Some(error);
                    return Step::Stop;
                }
            }
            Step::Next
        })?;
        if let Some(error) = fault {
            return Err(error);
        }
        for user in users {
            auth.insert_user(user);
        }
        Ok(auth)
    }

    /// Everything as etcd stores it.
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
        let switch = self.switch().into_iter();
        switch.chain(revision).chain(users).chain(roles)
    }

    /// The switch that enforces rights as etcd stores it; none if nobody has ever used it.
    pub(crate) fn switch(&self) -> Option<AuthItem> {
        self.enabled.map(AuthItem::Enabled)
    }

    /// Whether rights are enforced.
    pub fn is_enabled(&self) -> bool {
        self.enabled == Some(true)
    }

    /// Raised by each change of users and roles; 1 before the first.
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

    /// What a role allows.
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

    /// Carries out a change; returns what is to be stored. By etcd's rules and in the order of its checks.
    pub(crate) fn change(&mut self, change: &Change) -> Result<Vec<Edit>, Denial> {
        let mut edits = match change {
            Change::Enable(_) => return self.enable(),
            Change::Disable(_) if !self.is_enabled() => return Ok(Vec::new()),
            Change::Disable(_) => {
                self.enabled = Some(false);
                vec![Edit::Put(AuthItem::Enabled(false))]
            }
            Change::AddUser(user) => {
                if user.name.is_empty() {
                    return Err(Denial::NoUser);
                }
                if self.user(&String::from_utf8_lossy(&user.name)).is_some() {
                    return Err(Denial::UserExists);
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
                    return Err(Denial::BadChange);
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
                    return Err(Denial::BadChange);
                }
                let mut user = self.existing_user(&request.name)?;
                let before = user.roles.len();
                user.roles.retain(|role| *role != request.role);
                if user.roles.len() == before {
                    return Err(Denial::RoleNotGranted);
                }
                vec![self.put_user(user)]
            }
            Change::AddRole(request) => {
                if request.name.is_empty() {
                    return Err(Denial::NoRole);
                }
                if self.roles.contains_key(&request.name) {
                    return Err(Denial::RoleExists);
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
                    .retain(|known| !is_of(known, &request.key, &request.range_end));
                if role.key_permission.len() == before {
                    return Err(Denial::PermissionNotGranted);
                }
                self.put_role(role)
            }
        };
        self.revision += 1;
        edits.push(Edit::Put(AuthItem::Revision(self.revision)));
        Ok(edits)
    }

    /// Enforces rights from now on. As in etcd, this makes no new revision.
    fn enable(&mut self) -> Result<Vec<Edit>, Denial> {
        if self.is_enabled() {
            return Ok(Vec::new());
        }
        let root = self.users.get(ROOT).ok_or(Denial::NoRootUser)?;
        if !root.is_root {
            return Err(Denial::RootWithoutRole);
        }
        self.enabled = Some(true);
        Ok(vec![Edit::Put(AuthItem::Enabled(true))])
    }

    /// None if the user has the role already.
    fn grant_role(&mut self, request: &AuthUserGrantRoleRequest) -> Result<Option<Edit>, Denial> {
        let mut user = self.existing_user(&request.user)?;
        if request.role != ROOT {
            self.existing_role(&request.role)?;
        }
        let Err(place) = user.roles.binary_search(&request.role) else {
            return Ok(None);
        };
        user.roles.insert(place, request.role.clone());
        Ok(Some(self.put_user(user)))
    }

    fn delete_role(&mut self, name: &str) -> Result<Vec<Edit>, Denial> {
        if self.is_enabled() && name == ROOT {
            return Err(Denial::BadChange);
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
    ) -> Result<Vec<Edit>, Denial> {
        let granted = request.perm.as_ref().ok_or(Denial::NoPermission)?;
        let (key, range_end) = (&granted.key[..], &granted.range_end[..]);
        if key.is_empty() || !matches!(range_end, [] | [0]) && range_end <= key {
            return Err(Denial::BadChange);
        }
        let mut role = self.existing_role(&request.name)?;
        let permissions = &mut role.key_permission;
        match permissions
            .iter_mut()
            .find(|known| is_of(known, key, range_end))
        {
            Some(known) => known.perm_type = granted.perm_type,
            None => {
                let place = permissions.partition_point(|known| &known.key[..] <= key);
                let permission = Permission {
                    perm_type: granted.perm_type,
                    key: owned(&granted.key),
                    range_end: owned(&granted.range_end),
                };
                permissions.insert(place, permission);
            }
        }
        Ok(self.put_role(role))
    }

    fn existing_user(&self, name: &str) -> Result<User, Denial> {
        self.user(name).cloned().ok_or(Denial::UnknownUser)
    }

    fn existing_role(&self, name: &str) -> Result<Role, Denial> {
        let role = self.roles.get(name).map(|role| Role::clone(role));
        role.ok_or(Denial::UnknownRole)
    }

    fn users_with(&self, role: &str) -> Vec<User> {
        let has_role = |user: &&User| user.roles.iter().any(|known| known == role);
        let users = self.users.values().map(|account| &account.user);
        users.filter(has_role).cloned().collect()
    }

    fn put_user(&mut self, user: User) -> Edit {
        self.insert_user(user.clone());
        Edit::Put(AuthItem::User(user))
    }

    /// Replaces a role. Its users get the new rights at once.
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

    /// Adds a user, with the rights that its roles have now.
    fn insert_user(&mut self, user: User) {
        let roles = user.roles.iter().filter_map(|name| self.roles.get(name));
        let allowed = |right: Type| {
            let rights = [right as i32, Type::Readwrite as i32];
            let permissions = roles.clone().flat_map(|role| &role.key_permission);
            Ranges::new(permissions.filter(|one| rights.contains(&one.perm_type)))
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

/// Whether a user logs in by certificate only.
pub fn has_no_password(user: &User) -> bool {
    user.options.is_some_and(|options| options.no_password)
}

/// Whether a permission is for exactly this range.
fn is_of(permission: &Permission, key: &[u8], range_end: &[u8]) -> bool {
    permission.key == key && permission.range_end == range_end
}

/// A copy: a part of a command would keep its whole entry in memory.
fn owned(part: &Bytes) -> Bytes {
    Bytes::copy_from_slice(part)
}

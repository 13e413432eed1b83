//! Who asks, whether they may, and who did what.
//!
//! - `who` finds the user, and `decide` says whether the user may. Both name what their answer rests on (`proof`).
//! - `writes`: the rights that a write needs beside its verb. `related`: what belongs to a kubelet.
//! - `reviews` answers questions about users and rights. `tokens` gives tokens to service accounts.
//! - `fairness` shares the server among users. `audit` writes down what they did.

pub(crate) mod audit;
mod decide;
pub(crate) mod fairness;
mod proof;
mod related;
pub(crate) mod reviews;
mod settings;
mod tokens;
pub(crate) mod who;
mod writes;

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use holdfast_machinery::auth::User;

use self::audit::Audit;
pub(crate) use self::proof::Proof;
pub use self::settings::{AuditSettings, Mode, Plugin, Proxy, Settings};
use self::who::Ways;
use crate::resource::webhook::Webhook;

/// The settings, with what their files hold.
pub struct Access {
    pub(crate) settings: Settings,
    pub(crate) ways: Ways,
    /// Decides in the mode `Webhook`.
    judge: Option<Webhook>,
    pub(crate) audit: Option<Audit>,
}

/// A user who was let in, and what that rests on.
#[derive(Clone, Default)]
pub(crate) struct Pass {
    pub(crate) user: Arc<User>,
    /// That the client is this user.
    pub(crate) identity: Proof,
    /// That the user may do what it asks for.
    pub(crate) right: Proof,
}

impl Access {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    ///
    /// Names the flag and the file that cannot be used.
    pub fn open(settings: Settings) -> Result<Self, String> {
        let judge = settings.authorization_webhook.as_deref();
        let judge = judge.map(|path| webhook("authorization-webhook-config-file", path));
        Ok(Self {
            ways: Ways::open(&settings)?,
            judge: judge.transpose()?,
            audit: settings.audit.as_ref().map(Audit::open).transpose()?,
            settings,
        })
    }
}

/// Makes something of the file that a flag names. An error names both.
fn read<T, E: Display>(
    flag: &str,
    path: &Path,
    make: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, String> {
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
    let made = text.and_then(|text| make(&text).map_err(|error| error.to_string()));
    made.map_err(|why| format!("--{flag}: {} cannot be used: {why}", path.display()))
}

fn webhook(flag: &str, path: &Path) -> Result<Webhook, String> {
    read(flag, path, |text| {
        Webhook::of_kubeconfig(text, path.parent().unwrap_or(path))
    })
}

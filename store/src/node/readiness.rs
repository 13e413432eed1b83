//! Whether a member should receive traffic.

use std::sync::atomic::Ordering;

use tokio::sync::watch;

use super::Store;

/// Whether a member should receive traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It has not caught up with a quorum since it started, so its state may be older than what it has served before.
    /// See [`Config::starts_without_quorum`](crate::config::Config::starts_without_quorum).
    Starting,
    /// It serves all requests.
    Ready,
    /// It still serves all requests, but is about to shut down.
    Stopping,
}

/// Readiness, for servers that are built on the store.
impl Store {
    /// Returns a channel with the readiness of this member.
    pub fn readiness(&self) -> watch::Receiver<Readiness> {
        self.inner.readiness.subscribe()
    }

    /// Returns whether this member has not caught up with a quorum since it started, even if it is stopping by now.
    pub fn is_starting(&self) -> bool {
        !self.inner.has_caught_up.load(Ordering::Acquire)
    }

    /// Returns why this member should receive no traffic, unless it is [`Readiness::Ready`].
    pub fn unready_reason(&self) -> Option<String> {
        let readiness = *self.inner.readiness.borrow();
        match readiness {
            Readiness::Ready => None,
            Readiness::Stopping => Some("this member is shutting down".to_owned()),
            Readiness::Starting if !self.is_isolated() => {
                Some("this member is catching up with the cluster".to_owned())
            }
            Readiness::Starting => Some(format!(
                "this member is waiting for a quorum; {}. If they are lost, see `holdfast help recover`",
                self.describe_missing()
            )),
        }
    }

    /// Names the voters that do not respond.
    pub(super) fn describe_missing(&self) -> String {
        let members = self.reader().view().members.clone();
        let name = |id| match members.get(id).filter(|member| !member.name.is_empty()) {
            Some(member) => format!("{} ({})", member.name, member.peer_urls.join(",")),
            None => format!("member {id:x}"),
        };
        let missing: Vec<_> = self.inner.peers.missing().into_iter().map(name).collect();
        match missing.is_empty() {
            true => "all voters respond".to_owned(),
            false => format!("no response from {}", missing.join(", ")),
        }
    }

    /// Announces a shutdown, so that load balancers can move the traffic away.
    pub fn announce_shutdown(&self) {
        self.inner.readiness.send_replace(Readiness::Stopping);
    }

    /// Transfers leadership to another member, if this member is the leader.
    pub async fn step_down(&self) {
        self.inner.transfer.before_stop().await;
    }

    /// Records that this member has caught up.
    pub(super) fn set_ready(&self) {
        self.inner.has_caught_up.store(true, Ordering::Release);
        self.inner.readiness.send_if_modified(|readiness| {
            let is_starting = *readiness == Readiness::Starting;
            if is_starting {
                *readiness = Readiness::Ready;
            }
            is_starting
        });
    }
}

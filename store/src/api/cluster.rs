//! Membership, leadership and maintenance.

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::{AlarmRequest, AlarmType};

use super::store::{request_context, run_blocking};
use super::{Error, ErrorKind, MemberId, Revision, Store};
use crate::bootstrap::members as membership;
use crate::storage::defragment::DefragmentError;
use crate::types::TransferLeaderError;

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The ID.
    pub id: MemberId,
    /// The name, or `None` if the member was added but has never been started.
    pub name: Option<String>,
    /// The URLs at which the other members reach it.
    pub peer_urls: Vec<String>,
    /// Whether it only replicates the log and does not vote.
    pub is_learner: bool,
}

/// The local status of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The ID of this member.
    pub id: MemberId,
    /// The leader, if this member knows one.
    pub leader: Option<MemberId>,
    /// The current Raft term.
    pub term: u64,
    /// The latest revision that this member has applied.
    pub revision: Revision,
    /// The size of the database in bytes, which the quota limits.
    pub db_size: u64,
}

impl Status {
    /// Whether this member is the leader.
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.id)
    }
}

impl Store {
    /// Returns the status of this member, without contacting the others.
    pub fn status(&self) -> Result<Status, Error> {
        let node = self.handle()?.node;
        let status = node.status();
        Ok(Status {
            id: MemberId(status.member_id),
            leader: MemberId::new(status.leader),
            term: status.term,
            revision: Revision::from_state(node.reader().view().revision),
            db_size: node.write_gate().quota.size(),
        })
    }

    /// Returns the members of the cluster. The read is linearizable.
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        let handle = self.handle()?;
        handle
            .node
            .read_barrier(&request_context(&handle))
            .await
            .map_err(Error::from_read)?;
        let members = handle.members().into_iter().map(|member| Member {
            id: MemberId(member.id),
            name: Some(member.name).filter(|name| !name.is_empty()),
            peer_urls: member.peer_urls,
            is_learner: member.is_learner,
        });
        Ok(members.collect())
    }

    /// Adds a voting member. Start it afterwards with [`Builder::join`](super::Builder::join).
    ///
    /// It gets its vote once it has caught up. As in etcd, the change is rejected unless enough voters for the new
    /// quorum have been connected for five seconds.
    pub async fn add_member(&self, peer_url: &str) -> Result<MemberId, Error> {
        self.add(peer_url, false).await
    }

    /// Adds a member that does not vote until [`Store::promote_member`] is called. A cluster may have one learner.
    pub async fn add_learner(&self, peer_url: &str) -> Result<MemberId, Error> {
        self.add(peer_url, true).await
    }

    async fn add(&self, peer_url: &str, is_learner: bool) -> Result<MemberId, Error> {
        let handle = self.handle()?;
        let added = membership::add(
            &handle,
            &request_context(&handle),
            &[peer_url.to_owned()],
            is_learner,
        )
        .await;
        added
            .map(|(member, _)| MemberId(member.id))
            .map_err(Error::from_membership)
    }

    /// Promotes a learner to a voting member. This fails until the learner has caught up with the leader.
    pub async fn promote_member(&self, id: MemberId) -> Result<(), Error> {
        let handle = self.handle()?;
        let promoted = membership::promote(&handle, &request_context(&handle), id.get()).await;
        promoted.map(drop).map_err(Error::from_membership)
    }

    /// Changes the URL at which the other members reach a member. Restart that member with the new URL afterwards.
    pub async fn update_member(&self, id: MemberId, peer_url: &str) -> Result<(), Error> {
        let handle = self.handle()?;
        let updated = membership::update(
            &handle,
            &request_context(&handle),
            id.get(),
            &[peer_url.to_owned()],
        )
        .await;
        updated.map(drop).map_err(Error::from_membership)
    }

    /// Stores the configured peer URL of a sole member, so that a store that began without peers can get some.
    pub(super) async fn publish_url_of_sole_member(&self) -> Result<(), Error> {
        let handle = self.handle()?;
        let own = &handle.own;
        let has_moved = matches!(&handle.members()[..], [sole] if sole.id == own.id && sole.peer_urls != own.peer_urls);
        if has_moved && !handle.config.listen_peer_urls.is_empty() {
            self.update_member(MemberId(own.id), &own.peer_urls[0])
                .await?;
        }
        Ok(())
    }

    /// Removes a member, which then stops. The change is rejected if the remaining members would lack a quorum.
    pub async fn remove_member(&self, id: MemberId) -> Result<(), Error> {
        let handle = self.handle()?;
        let removed = membership::remove(&handle, &request_context(&handle), id.get()).await;
        removed.map(drop).map_err(Error::from_membership)
    }

    /// Transfers leadership to another voting member. This must be called on the leader.
    pub async fn transfer_leadership(&self, to: MemberId) -> Result<(), Error> {
        let transferred = self.handle()?.node.move_leader(to.get()).await;
        transferred.map_err(|error| match error {
            TransferLeaderError::Timeout => Error::new(ErrorKind::Unavailable, error),
            TransferLeaderError::NotLeader | TransferLeaderError::BadTransferee => {
                Error::new(ErrorKind::FailedPrecondition, error)
            }
        })
    }

    /// Rewrites this member's database without the compacted revisions, and clears the cluster's NOSPACE alarms.
    ///
    /// A member that reaches its quota raises that alarm, and the whole cluster then rejects puts. To recover, delete
    /// keys, call [`Store::compact`], and then call this method on every member.
    pub async fn reclaim_space(&self) -> Result<(), Error> {
        let handle = self.handle()?;
        let node = handle.node.clone();
        node.read_barrier(&request_context(&handle))
            .await
            .map_err(Error::from_read)?;
        node.wait_for_gc(node.reader().view().compact_revision, None)
            .await
            .map_err(Error::from_read)?;
        run_blocking(move || node.defragment())
            .await?
            .map_err(|error| match error {
                DefragmentError::NoSpace(_) => Error::new(ErrorKind::NoSpace, error),
                DefragmentError::Failed(_) => Error::new(ErrorKind::Io, error),
            })?;
        let alarms = handle
            .node
            .reader()
            .view()
            .alarms
            .list(AlarmType::Nospace.into());
        for alarm in alarms {
            let request = AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: alarm.member_id,
                alarm: alarm.alarm,
            };
            self.propose(Op::Alarm(request)).await?;
        }
        Ok(())
    }
}

//! Cluster membership and maintenance.

use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use holdfast_proto::etcd::etcdserverpb::{
    self as wire, AlarmRequest, DefragmentRequest, HashKvRequest, MemberAddRequest,
    MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
    MoveLeaderRequest, SnapshotRequest, StatusRequest,
};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tonic::transport::Channel;

use crate::client::Client;
use crate::error::{self, Error, ErrorKind, Outcome};
use crate::remote::{MAX_MESSAGE_BYTES, from_status};
use crate::types::{MemberId, Revision};

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The member ID.
    pub id: MemberId,
    /// The name. Empty until the member has started.
    pub name: String,
    /// The URLs for peer traffic.
    pub peer_urls: Vec<String>,
    /// The URLs for client traffic.
    pub client_urls: Vec<String>,
    /// Whether the member is a non-voting learner.
    pub is_learner: bool,
}

impl Member {
    fn from_wire(wire: wire::Member) -> Result<Member, Error> {
        Ok(Member {
            id: member_id(wire.id)?,
            name: wire.name,
            peer_urls: wire.peer_urls,
            client_urls: wire.client_urls,
            is_learner: wire.is_learner,
        })
    }
}

fn member_id(id: u64) -> Result<MemberId, Error> {
    MemberId::new(id).ok_or_else(|| error::protocol("missing member ID"))
}

/// The status of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The member ID.
    pub member_id: MemberId,
    /// The member's current revision.
    pub revision: Revision,
    /// The ID of the leader as seen by this member, if it knows of one.
    pub leader: Option<MemberId>,
    /// The current Raft term.
    pub raft_term: u64,
    /// The Raft log index.
    pub raft_index: u64,
    /// The index of the last applied Raft entry.
    pub raft_applied_index: u64,
    /// The version of etcd that it is compatible with.
    pub version: String,
    /// The storage version. Holdfast also reports its own version here.
    pub storage_version: String,
    /// The size of the database on disk, in bytes.
    pub db_size: u64,
    /// The size of the database that is logically in use, in bytes.
    pub db_size_in_use: u64,
    /// Whether the member is a non-voting learner.
    pub is_learner: bool,
    /// The member's alarms and errors.
    pub errors: Vec<String>,
}

impl Status {
    /// Returns whether this member is the leader.
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.member_id)
    }
}

/// An alarm raised by a member. It restricts the cluster until it is disarmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Alarm {
    /// The member that raised the alarm, unless it was raised for the whole cluster.
    pub member_id: Option<MemberId>,
    /// The type of the alarm.
    pub alarm: AlarmType,
}

/// The type of an [`Alarm`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AlarmType {
    /// The space quota is exhausted. Only deletions and compactions are accepted.
    NoSpace,
    /// The member's data is corrupt. All writes are rejected.
    Corrupt,
}

/// A hash of a member's key-value history, for comparing members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HashKv {
    /// The hash.
    pub hash: u32,
    /// The compaction revision, where the hashed history starts. `None` before the first compaction.
    pub compact_revision: Option<Revision>,
    /// The revision where the hashed history ends.
    pub revision: Revision,
}

impl Client {
    /// Lists the members of the cluster.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for member in client.member_list().await? {
    ///     println!("{} {} {:?}", member.id, member.name, member.client_urls);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn member_list(&self) -> Result<Vec<Member>, Error> {
        let request = MemberListRequest { linearizable: true };
        let response = self.call(request).await?;
        response
            .members
            .into_iter()
            .map(Member::from_wire)
            .collect()
    }

    /// Adds a voting member and returns it. Start the member afterwards. The quorum grows at once, so
    /// [`member_add_learner`](Client::member_add_learner) is safer.
    ///
    /// # Errors
    /// After [`Outcome::Unknown`] the member may have been added.
    pub async fn member_add(
        &self,
        peer_urls: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Member, Error> {
        self.add_member(peer_urls, false).await
    }

    /// Adds a learner and returns it. Start the member afterwards. It does not vote until it is promoted.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let new = client.member_add_learner(["http://10.0.0.4:2380"]).await?;
    /// // Start it; when it has caught up:
    /// client.member_promote(new.id).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`Outcome::Unknown`] the member may have been added.
    pub async fn member_add_learner(
        &self,
        peer_urls: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Member, Error> {
        self.add_member(peer_urls, true).await
    }

    async fn add_member(
        &self,
        peer_urls: impl IntoIterator<Item = impl Into<String>>,
        is_learner: bool,
    ) -> Result<Member, Error> {
        let request = MemberAddRequest {
            peer_urls: peer_urls.into_iter().map(Into::into).collect(),
            is_learner,
        };
        let added = self.call(request).await?.member;
        let added = added.ok_or_else(|| error::protocol("the response lacks the new member"))?;
        Member::from_wire(added)
    }

    /// Removes a member permanently.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for member in client.member_list().await? {
    ///     if member.name == "old" {
    ///         client.member_remove(member.id).await?;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`Outcome::Unknown`] the member may have been removed.
    pub async fn member_remove(&self, id: MemberId) -> Result<(), Error> {
        let request = MemberRemoveRequest { id: id.get() };
        self.call(request).await.map(drop)
    }

    /// Updates the peer URLs of a member.
    ///
    /// # Errors
    /// After [`Outcome::Unknown`] the URLs may have been updated.
    pub async fn member_update(
        &self,
        id: MemberId,
        peer_urls: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<(), Error> {
        let request = MemberUpdateRequest {
            id: id.get(),
            peer_urls: peer_urls.into_iter().map(Into::into).collect(),
        };
        self.call(request).await.map(drop)
    }

    /// Promotes a learner to a voting member.
    ///
    /// # Errors
    /// [`ErrorKind::LearnerNotReady`] if the learner has not caught up.
    pub async fn member_promote(&self, id: MemberId) -> Result<(), Error> {
        let request = MemberPromoteRequest { id: id.get() };
        self.call(request).await.map(drop)
    }

    /// Returns the status of one member. To choose which, use [`each_endpoint`](Client::each_endpoint).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let status = client.status().await?;
    /// println!("{} is at revision {}", status.member_id, status.revision);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn status(&self) -> Result<Status, Error> {
        let response = self.call(StatusRequest {}).await?;
        let header = response.header.unwrap_or_default();
        Ok(Status {
            cluster_id: header.cluster_id,
            member_id: member_id(header.member_id)?,
            revision: Revision::from_wire(header.revision),
            leader: MemberId::new(response.leader),
            raft_term: response.raft_term,
            raft_index: response.raft_index,
            raft_applied_index: response.raft_applied_index,
            version: response.version,
            storage_version: response.storage_version,
            db_size: response.db_size.unsigned_abs(),
            db_size_in_use: response.db_size_in_use.unsigned_abs(),
            is_learner: response.is_learner,
            errors: response.errors,
        })
    }

    /// Lists the alarms of all members.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for alarm in client.alarm_list().await? {
    ///     println!("{alarm:?}");
    ///     client.alarm_disarm(alarm).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn alarm_list(&self) -> Result<Vec<Alarm>, Error> {
        let response = self.call(AlarmRequest::default()).await?;
        let alarms = response.alarms.into_iter().filter_map(|found| {
            let alarm = match found.alarm() {
                wire::AlarmType::Nospace => AlarmType::NoSpace,
                wire::AlarmType::Corrupt => AlarmType::Corrupt,
                wire::AlarmType::None => return None,
            };
            Some(Alarm {
                member_id: MemberId::new(found.member_id),
                alarm,
            })
        });
        Ok(alarms.collect())
    }

    /// Disarms an alarm. Fix its cause first.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn alarm_disarm(&self, alarm: Alarm) -> Result<(), Error> {
        let kind = match alarm.alarm {
            AlarmType::NoSpace => wire::AlarmType::Nospace,
            AlarmType::Corrupt => wire::AlarmType::Corrupt,
        };
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id.map_or(0, MemberId::get),
            alarm: kind.into(),
        };
        self.call(request).await.map(drop)
    }

    /// Defragments one member's database to release free space to the file system. To choose the member, use
    /// [`each_endpoint`](Client::each_endpoint). In etcd this blocks the member, so allow enough time in
    /// [`Options::request_timeout`](crate::Options::request_timeout).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for member in client.each_endpoint() {
    ///     member.defragment().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn defragment(&self) -> Result<(), Error> {
        self.call(DefragmentRequest {}).await.map(drop)
    }

    /// Hashes one member's history up to `revision`. Consistent members return the same hash.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let revision = client.status().await?.revision;
    /// for member in client.each_endpoint() {
    ///     println!("{:x}", member.hash_kv(revision).await?.hash);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn hash_kv(&self, revision: Revision) -> Result<HashKv, Error> {
        let send = |channel, request| async move { maintenance(channel).hash_kv(request).await };
        let response = self
            .read(
                HashKvRequest {
                    revision: revision.get(),
                },
                send,
            )
            .await?;
        Ok(HashKv {
            hash: response.hash,
            compact_revision: Revision::new(response.compact_revision),
            revision: Revision::new(response.hash_revision).unwrap_or(revision),
        })
    }

    /// Transfers leadership to another member. The request must be sent to the current leader, using
    /// [`each_endpoint`](Client::each_endpoint).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let members = client.member_list().await?;
    /// for member in client.each_endpoint() {
    ///     if member.status().await?.is_leader() {
    ///         member.move_leader(members[0].id).await?;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn move_leader(&self, to: MemberId) -> Result<(), Error> {
        let request = MoveLeaderRequest {
            target_id: to.get(),
        };
        self.call(request).await.map(drop)
    }

    /// Writes a snapshot of the store, from which a new cluster can be restored. Returns its size in bytes. The
    /// transfer has no timeout.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut file = tokio::fs::File::create("backup.db").await?;
    /// client.snapshot(&mut file).await?;
    /// file.sync_all().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ErrorKind::Unavailable`] if the transfer fails, [`ErrorKind::Io`] if a write fails. Discard the partial output.
    pub async fn snapshot(
        &self,
        output: &mut (impl AsyncWrite + Unpin + ?Sized),
    ) -> Result<u64, Error> {
        let interrupted = |status| from_status(&status).with_outcome(Outcome::NotApplied);
        let unwritten =
            |error| Error::new(ErrorKind::Io, "failed to write the snapshot").with_source(error);
        let send = |channel, request| async move { maintenance(channel).snapshot(request).await };
        let mut chunks = self.read(SnapshotRequest {}, send).await?;
        let (mut length, mut remaining) = (0, None);
        while let Some(chunk) = chunks.message().await.map_err(interrupted)? {
            output.write_all(&chunk.blob).await.map_err(unwritten)?;
            length += chunk.blob.len() as u64;
            remaining = Some(chunk.remaining_bytes);
        }
        if remaining != Some(0) {
            return Err(Error::new(
                ErrorKind::Unavailable,
                "the snapshot is truncated",
            ));
        }
        output.flush().await.map_err(unwritten)?;
        Ok(length)
    }
}

fn maintenance(channel: Channel) -> MaintenanceClient<Channel> {
    MaintenanceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

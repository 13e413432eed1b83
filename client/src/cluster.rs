//! The members of the cluster, and how each of them is.

use std::io;

use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use holdfast_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use holdfast_proto::etcd::etcdserverpb::{
    self as wire, AlarmRequest, DefragmentRequest, HashKvRequest, MemberAddRequest,
    MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
    MoveLeaderRequest, SnapshotRequest, StatusRequest,
};
use tonic::transport::Channel;

use crate::client::MESSAGE_BYTES;
use crate::{Client, Error};

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its id.
    pub id: u64,
    /// Its name; empty until it has started.
    pub name: String,
    /// Where other members reach it.
    pub peer_urls: Vec<String>,
    /// Where clients reach it.
    pub client_urls: Vec<String>,
    /// Whether it only follows, and does not vote.
    pub is_learner: bool,
}

impl Member {
    fn of(wire: wire::Member) -> Member {
        Member {
            id: wire.id,
            name: wire.name,
            peer_urls: wire.peer_urls,
            client_urls: wire.client_urls,
            is_learner: wire.is_learner,
        }
    }
}

/// How a member is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The cluster.
    pub cluster_id: u64,
    /// The member.
    pub member_id: u64,
    /// The newest revision that it has.
    pub revision: i64,
    /// The member that leads, as far as this one knows; 0 if it knows none.
    pub leader: u64,
    /// The term of the leader.
    pub raft_term: u64,
    /// The last position in the log.
    pub raft_index: u64,
    /// Up to where the log is carried out.
    pub raft_applied_index: u64,
    /// The version of etcd that it is compatible with.
    pub version: String,
    /// The version of its data. Holdfast also tells its own version here.
    pub storage_version: String,
    /// The size of its data on the disk, in bytes.
    pub db_size: i64,
    /// The part of it that is in use.
    pub db_size_in_use: i64,
    /// Whether it only follows, and does not vote.
    pub is_learner: bool,
    /// What is wrong with it.
    pub errors: Vec<String>,
}

impl Status {
    /// Whether this member leads.
    pub fn leads(&self) -> bool {
        self.leader != 0 && self.leader == self.member_id
    }
}

/// Something that a member has found to be wrong, and that restricts the cluster until it is disarmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alarm {
    /// The member.
    pub member_id: u64,
    /// What is wrong.
    pub alarm: AlarmType,
}

/// What an [`Alarm`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AlarmType {
    /// The database is full: only deletions and compactions work.
    NoSpace,
    /// The member's data are damaged: nothing is written any more.
    Corrupt,
}

/// The hash of a member's data, which is the same on all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    /// The hash.
    pub hash: u32,
    /// It covers the history since this revision.
    pub compact_revision: i64,
    /// The revision up to which it covers it.
    pub revision: i64,
}

impl Client {
    /// The members of the cluster.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for member in client.member_list().await? {
    ///     println!("{:x} {} {:?}", member.id, member.name, member.client_urls);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn member_list(&self) -> Result<Vec<Member>, Error> {
        let request = MemberListRequest { linearizable: true };
        let list = |channel, request| async move { cluster(channel).member_list(request).await };
        let answer = self.read(request, list).await?;
        Ok(answer.members.into_iter().map(Member::of).collect())
    }

    /// Adds a member, and returns it. Start it afterwards. A learner only follows, until it is promoted.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let new = client.member_add(["http://10.0.0.4:2380"], true).await?;
    /// // Start it; when it has caught up:
    /// client.member_promote(new.id).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`Error::Unknown`] the member may have been added.
    pub async fn member_add(
        &self,
        peer_urls: impl IntoIterator<Item = impl Into<String>>,
        is_learner: bool,
    ) -> Result<Member, Error> {
        let request = MemberAddRequest {
            peer_urls: peer_urls.into_iter().map(Into::into).collect(),
            is_learner,
        };
        let add = |channel, request| async move { cluster(channel).member_add(request).await };
        let added = self.write(request, add).await?.member;
        let added = added.ok_or_else(|| Error::protocol("a new member that is not named"))?;
        Ok(Member::of(added))
    }

    /// Removes a member for ever.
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
    /// After [`Error::Unknown`] the member may have been removed.
    pub async fn member_remove(&self, id: u64) -> Result<(), Error> {
        let remove =
            |channel, request| async move { cluster(channel).member_remove(request).await };
        let request = MemberRemoveRequest { id };
        self.write(request, remove).await.map(drop)
    }

    /// Changes where other members reach a member.
    ///
    /// # Errors
    /// After [`Error::Unknown`] it may have been changed.
    pub async fn member_update(
        &self,
        id: u64,
        peer_urls: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<(), Error> {
        let request = MemberUpdateRequest {
            id,
            peer_urls: peer_urls.into_iter().map(Into::into).collect(),
        };
        let update =
            |channel, request| async move { cluster(channel).member_update(request).await };
        self.write(request, update).await.map(drop)
    }

    /// Makes a learner a member that votes.
    ///
    /// # Errors
    /// [`Error::Refused`] if it lags behind.
    pub async fn member_promote(&self, id: u64) -> Result<(), Error> {
        let promote =
            |channel, request| async move { cluster(channel).member_promote(request).await };
        let request = MemberPromoteRequest { id };
        self.write(request, promote).await.map(drop)
    }

    /// How one member is. To ask a certain one, see [`each_endpoint`](Client::each_endpoint).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let status = client.status().await?;
    /// println!("{:x} is at revision {}", status.member_id, status.revision);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn status(&self) -> Result<Status, Error> {
        let ask = |channel, request| async move { maintenance(channel).status(request).await };
        let answer = self.read(StatusRequest {}, ask).await?;
        let header = answer.header.unwrap_or_default();
        Ok(Status {
            cluster_id: header.cluster_id,
            member_id: header.member_id,
            revision: header.revision,
            leader: answer.leader,
            raft_term: answer.raft_term,
            raft_index: answer.raft_index,
            raft_applied_index: answer.raft_applied_index,
            version: answer.version,
            storage_version: answer.storage_version,
            db_size: answer.db_size,
            db_size_in_use: answer.db_size_in_use,
            is_learner: answer.is_learner,
            errors: answer.errors,
        })
    }

    /// The alarms of all members.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for alarm in client.alarms().await? {
    ///     println!("{alarm:?}");
    ///     client.disarm(alarm).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn alarms(&self) -> Result<Vec<Alarm>, Error> {
        let ask = |channel, request| async move { maintenance(channel).alarm(request).await };
        let answer = self.read(AlarmRequest::default(), ask).await?;
        let alarms = answer.alarms.into_iter().filter_map(|found| {
            let alarm = match found.alarm() {
                wire::AlarmType::Nospace => AlarmType::NoSpace,
                wire::AlarmType::Corrupt => AlarmType::Corrupt,
                wire::AlarmType::None => return None,
            };
            Some(Alarm {
                member_id: found.member_id,
                alarm,
            })
        });
        Ok(alarms.collect())
    }

    /// Ends an alarm, when its reason is gone.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn disarm(&self, alarm: Alarm) -> Result<(), Error> {
        let kind = match alarm.alarm {
            AlarmType::NoSpace => wire::AlarmType::Nospace,
            AlarmType::Corrupt => wire::AlarmType::Corrupt,
        };
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: kind.into(),
        };
        let disarm = |channel, request| async move { maintenance(channel).alarm(request).await };
        self.write(request, disarm).await.map(drop)
    }

    /// Has one member rewrite its database, so that free space goes back to the disk. To ask a certain one, see
    /// [`each_endpoint`](Client::each_endpoint). In etcd, the member does nothing else meanwhile; allow it enough time
    /// ([`Options::request_timeout`](crate::Options::request_timeout)).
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
        let ask = |channel, request| async move { maintenance(channel).defragment(request).await };
        self.write(DefragmentRequest {}, ask).await.map(drop)
    }

    /// The hash of one member's data up to `revision`; 0 for the newest. Members with the same history have the same hash.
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
    pub async fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        let ask = |channel, request| async move { maintenance(channel).hash_kv(request).await };
        let answer = self.read(HashKvRequest { revision }, ask).await?;
        Ok(HashKv {
            hash: answer.hash,
            compact_revision: answer.compact_revision,
            revision: answer.hash_revision,
        })
    }

    /// Gives the leadership to another member. Only the leader can do that: ask it, by
    /// [`each_endpoint`](Client::each_endpoint).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let members = client.member_list().await?;
    /// for member in client.each_endpoint() {
    ///     if member.status().await?.leads() {
    ///         member.move_leader(members[0].id).await?;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn move_leader(&self, to: u64) -> Result<(), Error> {
        let ask = |channel, request| async move { maintenance(channel).move_leader(request).await };
        let request = MoveLeaderRequest { target_id: to };
        self.write(request, ask).await.map(drop)
    }

    /// Writes a snapshot of the whole store, from which a new cluster can be made. Returns its length in bytes. There is no
    /// deadline.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut file = std::fs::File::create("backup.db")?;
    /// client.snapshot(&mut file).await?;
    /// file.sync_all()?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::NotDone`] if the snapshot or the file breaks off: what has been written is useless then.
    pub async fn snapshot(&self, file: &mut (impl io::Write + ?Sized)) -> Result<u64, Error> {
        let broken = |message: String| Error::NotDone { message };
        let ask = |channel, request| async move { maintenance(channel).snapshot(request).await };
        let mut pieces = self.read(SnapshotRequest {}, ask).await?;
        let (mut length, mut left) = (0, None);
        loop {
            let piece = pieces.message().await;
            let Some(piece) = piece.map_err(|status| broken(status.message().to_owned()))? else {
                break;
            };
            let written = file.write_all(&piece.blob);
            written.map_err(|error| broken(error.to_string()))?;
            length += piece.blob.len() as u64;
            left = Some(piece.remaining_bytes);
        }
        if left != Some(0) {
            return Err(broken("the snapshot ended too early".to_owned()));
        }
        Ok(length)
    }
}

fn cluster(channel: Channel) -> ClusterClient<Channel> {
    ClusterClient::new(channel).max_decoding_message_size(MESSAGE_BYTES)
}

fn maintenance(channel: Channel) -> MaintenanceClient<Channel> {
    MaintenanceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES)
}

//! The persisted progress of each peer, used to detect a member whose data directory was lost or rolled back.
//!
//! Such a member could vote twice in a term, or lack an entry that it acknowledged, and thereby undo a quorum decision.
//! Each member records for every peer:
//!
//! - its boot IDs, of which a stale copy of its data directory lacks the newer ones;
//! - the highest feature level that it supports;
//! - the highest term in which it voted;
//! - the latest entry that it acknowledged, and the term of the leader at that time.
//!
//! Boot IDs and votes are persisted before they are acted on. [`crate::transport::handshake`] performs the comparison.
//!
//! The record also holds the peer's URLs, because the member table drops them while its vote may still be needed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_proto::peer::{LogId, PeerProgress};
use holdfast_state::fs::{BLOCK, WalFs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::runtime::{BackgroundWorker, Queue};

/// The file name in the member directory.
pub(crate) const FILE: &str = "remembered.json";
/// The next version is written to this preallocated file, so that saving works on a full disk.
const SPARE: &str = "remembered.json.new";
/// The previous version, until it becomes the spare file.
const OLD: &str = "remembered.json.old";
/// All file names.
pub(crate) const FILES: [&str; 3] = [SPARE, OLD, FILE];

/// The remedy for a member that has lost data.
pub(crate) const REPLACE_MEMBER_HINT: &str = "replace this one: etcdctl member remove, etcdctl member add, then start it with a new data directory and --initial-cluster-state=existing; keep the old directory until you are sure that no data is missing";

/// The maximum number of boot IDs per peer. There are several only if copies of its data directory were started.
const MAX_BOOT_IDS: usize = 16;

/// The recorded progress of one peer. The field names are part of the file format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ProgressRecord {
    #[serde(rename = "starts")]
    boot_ids: BTreeSet<u64>,
    /// The highest term in which it voted.
    term: u64,
    /// The latest entry that it acknowledged: the leader's term, the entry's term, and its index.
    acknowledged: (u64, u64, u64),
    /// Its latest known boot counter, and the highest feature level that it supported then. This is not persisted.
    #[serde(skip)]
    level: (u64, u32),
    /// Its last known peer URLs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    urls: Vec<String>,
}

impl ProgressRecord {
    fn add(&mut self, report: &PeerProgress) {
        self.boot_ids
            .extend(report.boot_ids.iter().filter(|&&boot_id| boot_id != 0));
        while self.boot_ids.len() > MAX_BOOT_IDS {
            self.boot_ids.pop_first();
        }
        self.term = self.term.max(report.term);
        self.level = self.level.max((report.boot_count, report.feature_level));
        if let Some(last) = report.last_log_id {
            let entry = (report.leader_term, last.term, last.index);
            self.acknowledged = self.acknowledged.max(entry);
        }
    }

    fn message(&self, member: u64) -> PeerProgress {
        let (leader_term, term, index) = self.acknowledged;
        PeerProgress {
            member_id: member,
            boot_ids: self.boot_ids.iter().copied().collect(),
            term: self.term,
            leader_term,
            last_log_id: (index > 0).then_some(LogId { term, index }),
            boot_count: self.level.0,
            feature_level: self.level.1,
        }
    }
}

/// The file contents. Member IDs are hexadecimal.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ProgressFile {
    /// The checksum of `members`. A single corrupt number could get a healthy member rejected.
    checksum: String,
    members: BTreeMap<String, ProgressRecord>,
}

fn compute_checksum(members: &BTreeMap<String, ProgressRecord>) -> io::Result<String> {
    let text = serde_json::to_vec(members)?;
    Ok(format!("{:08x}", crc32c::crc32c(&text)))
}

fn has(names: &[String], name: &str) -> bool {
    names.iter().any(|one| one == name)
}

/// Completes an interrupted save: the previous version becomes the current file if there is none, and the spare file
/// otherwise. Returns the names of the existing files.
fn recover_files(dir: &dyn WalFs) -> io::Result<Vec<String>> {
    let names = dir.list()?;
    if !has(&names, OLD) {
        return Ok(names);
    }
    dir.rename(OLD, if has(&names, FILE) { SPARE } else { FILE })?;
    dir.sync_dir()?;
    dir.list()
}

/// Notified when all earlier updates are on disk.
type Saved = oneshot::Sender<io::Result<()>>;

/// The recorded progress of all peers.
pub struct PeerProgressStore {
    dir: Arc<dyn WalFs>,
    peers: Mutex<BTreeMap<u64, ProgressRecord>>,
    /// Incremented on each change.
    version: AtomicU64,
    /// The version of the latest change to a boot ID or a vote, which must be on disk before it is acted on.
    required: AtomicU64,
    /// The version that is on disk.
    saved: AtomicU64,
    queue: Arc<Queue<Option<Saved>>>,
}

impl PeerProgressStore {
    /// Loads the progress that was persisted in `dir`.
    pub fn open(dir: Arc<dyn WalFs>) -> io::Result<Self> {
        let corrupt = |reason: String| {
            let text = format!(
                "{reason}. If all other members are healthy, remove this file: the node then starts without \
                 its record of peer progress"
            );
            io::Error::new(io::ErrorKind::InvalidData, text)
        };
        let mut peers = BTreeMap::new();
        if has(&recover_files(&*dir)?, FILE) {
            let file = dir.open(FILE)?;
            let mut text = vec![0; usize::try_from(file.size()?).unwrap_or_default()];
            file.read_at(0, &mut text)?;
            let stored: ProgressFile =
                serde_json::from_slice(&text).map_err(|error| corrupt(error.to_string()))?;
            if stored.checksum != compute_checksum(&stored.members)? {
                return Err(corrupt("its checksum does not match".to_owned()));
            }
            for (id, progress) in stored.members {
                let id =
                    u64::from_str_radix(&id, 16).map_err(|error| corrupt(error.to_string()))?;
                peers.insert(id, progress);
            }
        }
        Ok(Self {
            dir,
            peers: Mutex::new(peers),
            version: AtomicU64::new(0),
            required: AtomicU64::new(0),
            saved: AtomicU64::new(0),
            queue: Queue::new(),
        })
    }

    /// Returns the recorded progress of one peer.
    pub fn get(&self, member: u64) -> PeerProgress {
        let peers = self.peers.lock();
        peers
            .get(&member)
            .map_or_else(PeerProgress::default, |progress| progress.message(member))
    }

    /// Returns the recorded progress of all peers.
    pub fn all(&self) -> Vec<PeerProgress> {
        let peers = self.peers.lock();
        peers
            .iter()
            .map(|(id, progress)| progress.message(*id))
            .collect()
    }

    /// Records that a peer has confirmed everything in `expected`, along with its current boot ID.
    pub fn record_handshake(&self, member: u64, expected: &PeerProgress, reported: &PeerProgress) {
        self.change(member, |progress| {
            if !reported.boot_ids.is_empty() {
                // The peer has confirmed these boot IDs, so its current one supersedes them.
                progress
                    .boot_ids
                    .retain(|boot_id| !expected.boot_ids.contains(boot_id));
            }
            let newest = PeerProgress {
                boot_ids: reported.boot_ids.clone(),
                boot_count: reported.boot_count,
                feature_level: reported.feature_level,
                ..PeerProgress::default()
            };
            progress.add(&newest);
        });
    }

    /// Merges what a peer has recorded about a third member.
    pub fn merge(&self, other: &PeerProgress) {
        self.change(other.member_id, |progress| progress.add(other));
    }

    /// Records that a peer acknowledged an entry to the leader of `leader_term`.
    pub fn record_ack(&self, member: u64, leader_term: u64, last: LogId) {
        self.change(member, |progress| {
            let entry = (leader_term, last.term, last.index);
            progress.acknowledged = progress.acknowledged.max(entry);
        });
    }

    /// Returns the highest feature level that a peer last reported, or 0 if it never reported one.
    pub fn feature_level(&self, member: u64) -> u32 {
        self.peers
            .lock()
            .get(&member)
            .map_or(0, |progress| progress.level.1)
    }

    /// Returns the index of the latest entry that a peer has acknowledged, or 0.
    pub(crate) fn acknowledged(&self, member: u64) -> u64 {
        self.peers
            .lock()
            .get(&member)
            .map_or(0, |progress| progress.acknowledged.2)
    }

    /// Returns whether a peer has acknowledged `index` or a later entry to the leader of `leader_term`.
    pub fn has_acknowledged(&self, member: u64, leader_term: u64, index: u64) -> bool {
        let peers = self.peers.lock();
        peers.get(&member).is_some_and(|progress| {
            let (ack_term, _, newest) = progress.acknowledged;
            ack_term == leader_term && index <= newest
        })
    }

    /// Records that a peer voted for this member.
    pub fn record_vote(&self, member: u64, term: u64) {
        self.change(member, |progress| progress.term = progress.term.max(term));
    }

    /// Records the URLs of all members but the local one, and starts to save them.
    pub(crate) fn record_urls<'a>(&self, members: impl Iterator<Item = &'a Member>, local_id: u64) {
        for peer in members.filter(|member| member.id != local_id) {
            self.change(peer.id, |record| record.urls.clone_from(&peer.peer_urls));
        }
        self.schedule_save();
    }

    /// Returns the recorded URLs of each peer that has any.
    pub(crate) fn urls(&self) -> BTreeMap<u64, Vec<String>> {
        let peers = self.peers.lock();
        let known = peers.iter().filter(|(_, record)| !record.urls.is_empty());
        known
            .map(|(&id, record)| (id, record.urls.clone()))
            .collect()
    }

    /// Drops the records of removed members, which never return.
    pub fn remove_members(&self, is_removed: impl Fn(u64) -> bool) {
        let mut peers = self.peers.lock();
        let before = peers.len();
        peers.retain(|id, _| !is_removed(*id));
        if peers.len() < before {
            self.version.fetch_add(1, Ordering::AcqRel);
        }
    }

    fn change(&self, member: u64, change: impl FnOnce(&mut ProgressRecord)) {
        let mut peers = self.peers.lock();
        let progress = peers.entry(member).or_default();
        let before = progress.clone();
        change(progress);
        if *progress != before {
            let version = self.version.fetch_add(1, Ordering::AcqRel) + 1;
            if (&progress.boot_ids, progress.term) != (&before.boot_ids, before.term) {
                self.required.store(version, Ordering::Release);
            }
        }
    }

    fn is_saved(&self) -> bool {
        self.saved.load(Ordering::Acquire) >= self.version.load(Ordering::Acquire)
    }

    /// Schedules a save if there are unsaved changes.
    pub fn schedule_save(&self) {
        if !self.is_saved() && self.queue.is_empty() {
            // A closed queue means that the node is shutting down.
            let _ = self.queue.push(None);
        }
    }

    /// Waits until all recorded boot IDs and votes are on disk.
    ///
    /// Acknowledgements change with every write. Waiting for them would make each new connection, including that for a
    /// new leader's heartbeats, wait for the disk.
    pub async fn flush(&self) -> io::Result<()> {
        if self.saved.load(Ordering::Acquire) >= self.required.load(Ordering::Acquire) {
            self.schedule_save();
            return Ok(());
        }
        let (saved, written) = oneshot::channel();
        let ended = || io::Error::other("the node is shutting down");
        self.queue.push(Some(saved)).map_err(|_| ended())?;
        written.await.unwrap_or_else(|_| Err(ended()))
    }

    /// Persists the changes. This blocks; only the worker calls it. `on_durable` is called before the files are
    /// prepared for the next save, because an election may be waiting.
    fn save(&self, on_durable: impl FnOnce()) -> io::Result<()> {
        if self.is_saved() {
            return Ok(());
        }
        let version = self.version.load(Ordering::Acquire);
        let members: BTreeMap<String, ProgressRecord> = {
            let peers = self.peers.lock();
            let entries = peers
                .iter()
                .map(|(id, progress)| (format!("{id:x}"), progress.clone()));
            entries.collect()
        };
        let checksum = compute_checksum(&members)?;
        let mut text = serde_json::to_vec(&ProgressFile { checksum, members })?;
        let names = recover_files(&*self.dir)?;
        let spare = if has(&names, SPARE) {
            self.dir.open(SPARE)?
        } else {
            self.dir.create(SPARE)?
        };
        // Pad with spaces to overwrite the previous contents.
        let size = usize::try_from(spare.size()?).unwrap_or_default();
        text.resize(text.len().max(size).next_multiple_of(BLOCK), b' ');
        spare.write_synced(0, &text)?;
        let is_first = !has(&names, FILE);
        if !is_first {
            self.dir.rename(FILE, OLD)?;
        }
        self.dir.rename(SPARE, FILE)?;
        self.dir.sync_dir()?;
        self.saved.store(version, Ordering::Release);
        on_durable();
        if is_first {
            self.dir.create(SPARE)?.write_synced(0, &text)?;
        } else {
            self.dir.rename(OLD, SPARE)?;
        }
        // Otherwise a power loss could bring back the old name for the file that is written next.
        self.dir.sync_dir()
    }

    /// Stops accepting save requests.
    pub fn close(&self) {
        self.queue.close();
    }
}

/// The local member's own progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalProgress<'a> {
    /// All its boot IDs, including the current one.
    pub boot_ids: &'a BTreeSet<u64>,
    /// Its current term.
    pub term: u64,
    /// The last entry in its log or state.
    pub last: (u64, u64),
}

impl LocalProgress<'_> {
    /// Describes what this member has lost compared with a peer's record of it, if anything.
    pub(crate) fn find_lost_data(&self, recorded: &PeerProgress) -> Option<String> {
        if let Some(boot_id) = recorded
            .boot_ids
            .iter()
            .find(|boot_id| !self.boot_ids.contains(boot_id))
        {
            return Some(format!(
                "it was started before (boot ID {boot_id:016x}), but its data directory has no record of that"
            ));
        }
        if self.term < recorded.term {
            return Some(format!(
                "it voted in term {}, but its data directory ends in term {}",
                recorded.term, self.term
            ));
        }
        let last = recorded.last_log_id.unwrap_or_default();
        let ack_term = recorded.leader_term.max(last.term);
        // A later leader may have truncated entries that were never committed.
        if self.last < (last.term, last.index) && self.term <= ack_term {
            return Some(format!(
                "it acknowledged entry {} of term {}, but its data directory ends with entry {} of term {}",
                last.index, last.term, self.last.1, self.last.0
            ));
        }
        None
    }
}

/// Persists a [`PeerProgressStore`] in the background.
pub(crate) struct PeerProgressWorker(pub Arc<PeerProgressStore>);

impl BackgroundWorker for PeerProgressWorker {
    fn step(&mut self) -> bool {
        let mut requests = self.0.queue.take();
        if requests.is_empty() {
            return false;
        }
        let saved = self.0.save(|| {
            requests
                .drain(..)
                .flatten()
                .for_each(|waiting| drop(waiting.send(Ok(()))))
        });
        if let Err(error) = &saved {
            tracing::warn!(
                %error,
                "cannot persist peer progress; data loss on another member may go undetected"
            );
        }
        for waiting in requests.into_iter().flatten() {
            let saved = saved.as_ref().copied();
            // The caller may have been cancelled.
            let _ = waiting
                .send(saved.map_err(|error| io::Error::new(error.kind(), error.to_string())));
        }
        true
    }

    fn wait(&mut self) -> bool {
        self.0.queue.wait()
    }

    fn has_work(&self) -> bool {
        !self.0.queue.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use holdfast_state::fs::SimFs;

    use super::*;

    fn progress_of(
        boot_ids: &[u64],
        term: u64,
        (leader_term, entry_term, index): (u64, u64, u64),
    ) -> PeerProgress {
        PeerProgress {
            member_id: 7,
            boot_ids: boot_ids.to_vec(),
            term,
            leader_term,
            last_log_id: (index > 0).then_some(LogId {
                term: entry_term,
                index,
            }),
            ..PeerProgress::default()
        }
    }

    #[test]
    fn the_file_format_is_stable() {
        let text =
            r#"{"checksum":"","members":{"7":{"starts":[11],"term":5,"acknowledged":[5,4,90]}}}"#;
        let file: ProgressFile = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&file).unwrap(), text);
    }

    #[test]
    fn peer_progress_survives_a_restart_and_corruption_is_detected() {
        let disk = SimFs::new(1);
        let store = Arc::new(PeerProgressStore::open(Arc::new(disk.clone())).unwrap());
        store.record_handshake(
            7,
            &PeerProgress::default(),
            &progress_of(&[11], 0, (0, 0, 0)),
        );
        store.record_vote(7, 5);
        let last = LogId { term: 4, index: 90 };
        store.record_ack(7, 5, last);
        store.schedule_save();
        assert!(PeerProgressWorker(store).step());
        let again = PeerProgressStore::open(Arc::new(disk.clone())).unwrap();
        assert_eq!(again.get(7), progress_of(&[11], 5, (5, 4, 90)));
        assert_eq!(again.all(), [again.get(7)]);
        assert_eq!(again.get(8), PeerProgress::default());
        assert!(again.has_acknowledged(7, 5, 90) && !again.has_acknowledged(7, 5, 91));
        assert!(!again.has_acknowledged(7, 6, 90) && !again.has_acknowledged(8, 5, 1));
        let file = disk.open(FILE).unwrap();
        let mut text = vec![0; usize::try_from(file.size().unwrap()).unwrap()];
        file.read_at(0, &mut text).unwrap();
        let offset = text.windows(2).position(|two| two == b"90").unwrap();
        file.write_at(offset as u64, b"91").unwrap();
        assert!(PeerProgressStore::open(Arc::new(disk)).is_err());
    }

    #[test]
    fn a_flush_waits_for_votes_and_boot_ids_but_not_for_acknowledgements() {
        let store = Arc::new(PeerProgressStore::open(Arc::new(SimFs::new(1))).unwrap());
        for (progress, must_wait) in [
            (progress_of(&[11], 0, (0, 0, 0)), true),
            (progress_of(&[11], 5, (0, 0, 0)), true),
            (progress_of(&[11], 5, (5, 4, 90)), false),
        ] {
            store.merge(&progress);
            assert_eq!(store.flush().now_or_never().is_none(), must_wait);
            assert!(PeerProgressWorker(store.clone()).step() && store.is_saved());
        }
    }

    #[test]
    fn urls_are_saved_without_delaying_handshakes() {
        let store = Arc::new(PeerProgressStore::open(Arc::new(SimFs::new(1))).unwrap());
        let peer = Member {
            id: 7,
            peer_urls: vec!["http://peer:2380".to_owned()],
            ..Member::default()
        };
        store.record_urls([&peer].into_iter(), 1);
        assert!(!store.queue.is_empty());
        assert!(store.flush().now_or_never().is_some());
        assert!(PeerProgressWorker(store.clone()).step() && store.is_saved());
    }

    #[test]
    fn peer_votes_are_persisted_on_a_full_disk_across_crashes() {
        let disk = SimFs::new(1);
        let open = || PeerProgressStore::open(Arc::new(disk.clone())).unwrap();
        let store = open();
        store.record_vote(7, 1);
        store.save(|| {}).unwrap();
        let names = disk.list().unwrap();
        let used = names.iter().map(|name| disk.contents(name).unwrap().len());
        disk.set_capacity(Some(used.sum()));
        let mut saved = 1;
        for round in 0..500 {
            let store = open();
            assert!(store.get(7).term >= saved, "round {round}");
            saved = store.get(7).term + 1;
            store.record_vote(7, saved);
            store.save(|| {}).unwrap();
            if round % 2 == 1 {
                // An error has left the next save half done.
                disk.rename(FILE, OLD).unwrap();
                disk.sync_dir().unwrap();
            }
            // Power fails at an arbitrary step of the next save.
            store.record_vote(7, saved + 1);
            disk.cut_power_after(round % 9);
            let _ = store.save(|| {});
            disk.crash();
        }
    }

    #[test]
    fn the_current_boot_id_replaces_the_confirmed_ones() {
        let store = PeerProgressStore::open(Arc::new(SimFs::new(1))).unwrap();
        let handshake = |boot_id| {
            store.record_handshake(7, &store.get(7), &progress_of(&[boot_id], 0, (0, 0, 0)))
        };
        handshake(11);
        handshake(12);
        assert_eq!(store.get(7).boot_ids, [12]);
        // Two copies of a data directory were started, and each contacted a different peer.
        store.merge(&progress_of(&[13], 0, (0, 0, 0)));
        assert_eq!(store.get(7).boot_ids, [12, 13]);
        store.remove_members(|id| id == 7);
        assert_eq!(store.all(), []);
    }

    #[test]
    fn the_feature_level_of_a_peer_is_that_of_its_latest_boot() {
        let disk = SimFs::new(1);
        let store = Arc::new(PeerProgressStore::open(Arc::new(disk.clone())).unwrap());
        let report = |boot_count, feature_level| PeerProgress {
            boot_count,
            feature_level,
            ..progress_of(&[], 0, (0, 0, 0))
        };
        assert_eq!(store.feature_level(7), 0);
        store.record_handshake(7, &store.get(7), &report(3, 6));
        // Another member does not know about that boot yet.
        store.merge(&report(2, 5));
        assert_eq!((store.feature_level(7), store.get(7).feature_level), (6, 6));
        // The peer was downgraded to a version without feature levels.
        store.record_handshake(7, &store.get(7), &report(4, 0));
        assert_eq!(store.feature_level(7), 0);
        store.record_handshake(7, &store.get(7), &report(5, 6));
        store.schedule_save();
        assert!(PeerProgressWorker(store).step());
        let again = PeerProgressStore::open(Arc::new(disk)).unwrap();
        assert_eq!(
            again.feature_level(7),
            0,
            "the feature level is not persisted"
        );
    }

    #[test]
    fn a_member_detects_lost_boot_ids_votes_or_entries() {
        let boot_ids = BTreeSet::from([11, 12]);
        let own = LocalProgress {
            boot_ids: &boot_ids,
            term: 5,
            last: (4, 90),
        };
        for healthy in [
            progress_of(&[], 0, (0, 0, 0)),
            progress_of(&[11, 12], 5, (5, 4, 90)),
            // The leader of term 5 truncated what the leader of term 4 had sent.
            progress_of(&[11], 4, (4, 4, 95)),
        ] {
            assert_eq!(own.find_lost_data(&healthy), None, "{healthy:?}");
        }
        for (lost, what) in [
            (progress_of(&[13], 0, (0, 0, 0)), "has no record of that"),
            (progress_of(&[11], 6, (0, 0, 0)), "it voted in term 6"),
            (
                progress_of(&[11], 5, (5, 4, 91)),
                "it acknowledged entry 91",
            ),
        ] {
            let text = own.find_lost_data(&lost).unwrap();
            assert!(text.contains(what), "{text}");
        }
    }
}

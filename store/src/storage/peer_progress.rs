//! What this member remembers of the others, so that one that lost its data folder, or got back an old one, is recognised.
//!
//! Such a member could vote a second time in a term, or lack an entry that it acknowledged, and so undo what a quorum has
//! decided. Each member keeps for every other one:
//!
//! - its starts: a folder has a random number for each, so an older copy lacks the newer ones;
//! - the newest level that its version knows;
//! - the newest term it voted in;
//! - the newest entry it acknowledged, and the term of the leader that it acknowledged it to.
//!
//! News of starts and votes is on the disk before it counts. [`crate::transport::handshake`] finds out what a member lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_proto::peer::{LogId, Remembered};
use holdfast_state::fs::{BLOCK, WalFs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::runtime::{Queue, Work};

/// The file's name in the member's folder.
pub const FILE: &str = "remembered.json";
/// The next version is written into this file, whose space is there already. So a full disk does not keep this member from
/// remembering.
const SPARE: &str = "remembered.json.new";
/// The version before, until it becomes the spare file.
const OLD: &str = "remembered.json.old";
/// All of them.
pub const FILES: [&str; 3] = [SPARE, OLD, FILE];

/// What to do with a member whose data are lost.
pub(crate) const REPLACE: &str = "replace this one: etcdctl member remove, etcdctl member add, then start it with a new data folder and --initial-cluster-state=existing; keep the old folder until you are sure that no data is missing";

/// Starts that are remembered of one member. There are several only if copies of its folder were started.
const STARTS: usize = 16;

/// What one member has shown to have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Past {
    starts: BTreeSet<u64>,
    /// The newest term that it gave a vote in.
    term: u64,
    /// The newest entry that it acknowledged: the leader's term, the entry's term, and its index.
    acknowledged: (u64, u64, u64),
    /// Its newest known start, counted, and the newest level that it knew then. This is not written down: versions from
    /// before levels refuse a file with anything new in it.
    #[serde(skip)]
    level: (u64, u32),
}

impl Past {
    fn add(&mut self, told: &Remembered) {
        self.starts
            .extend(told.starts.iter().filter(|&&start| start != 0));
        while self.starts.len() > STARTS {
            self.starts.pop_first();
        }
        self.term = self.term.max(told.term);
        self.level = self.level.max((told.boot, told.level));
        if let Some(last) = told.last {
            let entry = (told.leader_term, last.term, last.index);
            self.acknowledged = self.acknowledged.max(entry);
        }
    }

    fn message(&self, member: u64) -> Remembered {
        let (leader_term, term, index) = self.acknowledged;
        Remembered {
            member,
            starts: self.starts.iter().copied().collect(),
            term: self.term,
            leader_term,
            last: (index > 0).then_some(LogId { term, index }),
            boot: self.level.0,
            level: self.level.1,
        }
    }
}

/// The file. Ids are in hexadecimal.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    /// The checksum of `members`: with one changed number, a sound member could be refused.
    checksum: String,
    members: BTreeMap<String, Past>,
}

fn sum(members: &BTreeMap<String, Past>) -> io::Result<String> {
    let text = serde_json::to_vec(members)?;
    Ok(format!("{:08x}", crc32c::crc32c(&text)))
}

fn has(names: &[String], name: &str) -> bool {
    names.iter().any(|one| one == name)
}

/// Ends what a crash or an error has interrupted: the version before becomes the current one if there is none, else the
/// spare file. Answers with the files that there are.
fn tidy(folder: &dyn WalFs) -> io::Result<Vec<String>> {
    let names = folder.list()?;
    if !has(&names, OLD) {
        return Ok(names);
    }
    folder.rename(OLD, if has(&names, FILE) { SPARE } else { FILE })?;
    folder.sync_dir()?;
    folder.list()
}

/// Told when everything that was remembered before is on the disk.
type Saved = oneshot::Sender<io::Result<()>>;

/// What is remembered of all others.
pub struct Memory {
    folder: Arc<dyn WalFs>,
    others: Mutex<BTreeMap<u64, Past>>,
    /// Counts changes.
    version: AtomicU64,
    /// The version on the disk.
    saved: AtomicU64,
    queue: Arc<Queue<Option<Saved>>>,
}

impl Memory {
    /// What was remembered at the last start, from a file in this folder.
    pub fn open(folder: Arc<dyn WalFs>) -> io::Result<Self> {
        let damaged = |reason: String| {
            let text = format!(
                "{reason}. If all other members are healthy, remove this file: the node then starts without knowing \
                 what the others had"
            );
            io::Error::new(io::ErrorKind::InvalidData, text)
        };
        let mut others = BTreeMap::new();
        if has(&tidy(&*folder)?, FILE) {
            let file = folder.open(FILE)?;
            let mut text = vec![0; usize::try_from(file.size()?).unwrap_or_default()];
            file.read_at(0, &mut text)?;
            let stored: Stored =
                serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
            if stored.checksum != sum(&stored.members)? {
                return Err(damaged("its checksum does not match".to_owned()));
            }
            for (id, past) in stored.members {
                let id =
                    u64::from_str_radix(&id, 16).map_err(|error| damaged(error.to_string()))?;
                others.insert(id, past);
            }
        }
        Ok(Self {
            folder,
            others: Mutex::new(others),
            version: AtomicU64::new(0),
            saved: AtomicU64::new(0),
            queue: Queue::new(),
        })
    }

    /// What is remembered of one member.
    pub fn of(&self, member: u64) -> Remembered {
        let others = self.others.lock();
        others
            .get(&member)
            .map_or_else(Remembered::default, |past| past.message(member))
    }

    /// What is remembered of all.
    pub fn all(&self) -> Vec<Remembered> {
        let others = self.others.lock();
        others.iter().map(|(id, past)| past.message(*id)).collect()
    }

    /// Notes that a member has all that was `asked` for, and its newest start.
    pub fn met(&self, member: u64, asked: &Remembered, has: &Remembered) {
        self.change(member, |past| {
            if !has.starts.is_empty() {
                // The member has these starts, so its newest one stands for them.
                past.starts.retain(|start| !asked.starts.contains(start));
            }
            let newest = Remembered {
                starts: has.starts.clone(),
                boot: has.boot,
                level: has.level,
                ..Remembered::default()
            };
            past.add(&newest);
        });
    }

    /// Takes over what another member remembers of a third one.
    pub fn told(&self, of: &Remembered) {
        self.change(of.member, |past| past.add(of));
    }

    /// A member has acknowledged an entry to the leader of a term.
    pub fn acknowledged(&self, member: u64, leader_term: u64, last: LogId) {
        self.change(member, |past| {
            let entry = (leader_term, last.term, last.index);
            past.acknowledged = past.acknowledged.max(entry);
        });
    }

    /// The newest level that a member knew when it was last heard of; 0 if it never told one.
    pub fn level(&self, member: u64) -> u32 {
        self.others
            .lock()
            .get(&member)
            .map_or(0, |past| past.level.1)
    }

    /// Whether a member has acknowledged an entry, or a later one, to the leader of a term.
    pub fn has_acknowledged(&self, member: u64, leader_term: u64, index: u64) -> bool {
        let others = self.others.lock();
        others.get(&member).is_some_and(|past| {
            let (told_to, _, newest) = past.acknowledged;
            told_to == leader_term && index <= newest
        })
    }

    /// A member has voted for this one.
    pub fn voted(&self, member: u64, term: u64) {
        self.change(member, |past| past.term = past.term.max(term));
    }

    /// Forgets removed members: they do not come back.
    pub fn forget(&self, is_removed: impl Fn(u64) -> bool) {
        let mut others = self.others.lock();
        let before = others.len();
        others.retain(|id, _| !is_removed(*id));
        if others.len() < before {
            self.version.fetch_add(1, Ordering::AcqRel);
        }
    }

    fn change(&self, member: u64, change: impl FnOnce(&mut Past)) {
        let mut others = self.others.lock();
        let past = others.entry(member).or_default();
        let before = past.clone();
        change(past);
        if *past != before {
            self.version.fetch_add(1, Ordering::AcqRel);
        }
    }

    fn is_saved(&self) -> bool {
        self.saved.load(Ordering::Acquire) >= self.version.load(Ordering::Acquire)
    }

    /// Asks the worker to save changes soon.
    pub fn save_soon(&self) {
        if !self.is_saved() && self.queue.is_empty() {
            // A closed queue means that the node ends.
            let _ = self.queue.push(None);
        }
    }

    /// Returns once everything that is remembered now is on the disk.
    pub async fn saved(&self) -> io::Result<()> {
        if self.is_saved() {
            return Ok(());
        }
        let (saved, written) = oneshot::channel();
        let ended = || io::Error::other("the node ends");
        self.queue.push(Some(saved)).map_err(|_| ended())?;
        written.await.unwrap_or_else(|_| Err(ended()))
    }

    /// Writes down what changed. Blocks; only the worker calls it.
    fn save(&self) -> io::Result<()> {
        if self.is_saved() {
            return Ok(());
        }
        let version = self.version.load(Ordering::Acquire);
        let members: BTreeMap<String, Past> = {
            let others = self.others.lock();
            let texts = others
                .iter()
                .map(|(id, past)| (format!("{id:x}"), past.clone()));
            texts.collect()
        };
        let checksum = sum(&members)?;
        let mut text = serde_json::to_vec(&Stored { checksum, members })?;
        let names = tidy(&*self.folder)?;
        let spare = if has(&names, SPARE) {
            self.folder.open(SPARE)?
        } else {
            self.folder.create(SPARE)?
        };
        // Blanks at the end cover what was there before.
        let size = usize::try_from(spare.size()?).unwrap_or_default();
        text.resize(text.len().max(size).next_multiple_of(BLOCK), b' ');
        spare.write_synced(0, &text)?;
        let is_first = !has(&names, FILE);
        if !is_first {
            self.folder.rename(FILE, OLD)?;
        }
        self.folder.rename(SPARE, FILE)?;
        self.folder.sync_dir()?;
        self.saved.store(version, Ordering::Release);
        if is_first {
            self.folder.create(SPARE)?.write_synced(0, &text)?;
        } else {
            self.folder.rename(OLD, SPARE)?;
        }
        // A name that a power cut brings back must not stand for the file that is written next.
        self.folder.sync_dir()
    }

    /// No more is written.
    pub fn close(&self) {
        self.queue.close();
    }
}

/// What a member has itself.
#[derive(Clone, Copy, Debug)]
pub struct Own<'a> {
    /// All its starts, this one included.
    pub starts: &'a BTreeSet<u64>,
    /// The term it is in.
    pub term: u64,
    /// The newest entry in its log or its state.
    pub last: (u64, u64),
}

impl Own<'_> {
    /// What this member lacks of what another one remembers of it, in words.
    pub fn lacks(&self, remembered: &Remembered) -> Option<String> {
        if let Some(start) = remembered
            .starts
            .iter()
            .find(|start| !self.starts.contains(start))
        {
            return Some(format!(
                "it was started before (start {start:016x}), but its data folder knows nothing of that"
            ));
        }
        if self.term < remembered.term {
            return Some(format!(
                "it voted in term {}, but its data folder ends in term {}",
                remembered.term, self.term
            ));
        }
        let last = remembered.last.unwrap_or_default();
        let told_to = remembered.leader_term.max(last.term);
        // A later leader may have had it drop entries that were never committed.
        if self.last < (last.term, last.index) && self.term <= told_to {
            return Some(format!(
                "it acknowledged entry {} of term {}, but its data folder ends with entry {} of term {}",
                last.index, last.term, self.last.1, self.last.0
            ));
        }
        None
    }
}

/// Writes down what is remembered.
pub struct MemoryWorker(pub Arc<Memory>);

impl Work for MemoryWorker {
    fn step(&mut self) -> bool {
        let asked = self.0.queue.take();
        if asked.is_empty() {
            return false;
        }
        let saved = self.0.save();
        if let Err(error) = &saved {
            tracing::warn!(
                %error,
                "cannot save what other members have; if one of them loses its data now, nobody may notice"
            );
        }
        for waiting in asked.into_iter().flatten() {
            let saved = saved.as_ref().copied();
            // The caller may be gone.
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
    use holdfast_state::fs::SimFs;

    use super::*;

    fn of(
        starts: &[u64],
        term: u64,
        (leader_term, entry_term, index): (u64, u64, u64),
    ) -> Remembered {
        Remembered {
            member: 7,
            starts: starts.to_vec(),
            term,
            leader_term,
            last: (index > 0).then_some(LogId {
                term: entry_term,
                index,
            }),
            ..Remembered::default()
        }
    }

    #[test]
    fn the_memory_of_peers_survives_a_restart_and_damage_to_it_is_noticed() {
        let disk = SimFs::new(1);
        let memory = Arc::new(Memory::open(Arc::new(disk.clone())).unwrap());
        memory.met(7, &Remembered::default(), &of(&[11], 0, (0, 0, 0)));
        memory.voted(7, 5);
        let last = LogId { term: 4, index: 90 };
        memory.acknowledged(7, 5, last);
        memory.save_soon();
        assert!(MemoryWorker(memory).step());
        let again = Memory::open(Arc::new(disk.clone())).unwrap();
        assert_eq!(again.of(7), of(&[11], 5, (5, 4, 90)));
        assert_eq!(again.all(), [again.of(7)]);
        assert_eq!(again.of(8), Remembered::default());
        assert!(again.has_acknowledged(7, 5, 90) && !again.has_acknowledged(7, 5, 91));
        assert!(!again.has_acknowledged(7, 6, 90) && !again.has_acknowledged(8, 5, 1));
        let file = disk.open(FILE).unwrap();
        let mut text = vec![0; usize::try_from(file.size().unwrap()).unwrap()];
        file.read_at(0, &mut text).unwrap();
        let place = text.windows(2).position(|two| two == b"90").unwrap();
        file.write_at(place as u64, b"91").unwrap();
        assert!(Memory::open(Arc::new(disk)).is_err());
    }

    #[test]
    fn votes_of_others_are_remembered_on_a_full_disk_whatever_a_crash_leaves() {
        let disk = SimFs::new(1);
        let open = || Memory::open(Arc::new(disk.clone())).unwrap();
        let memory = open();
        memory.voted(7, 1);
        memory.save().unwrap();
        let names = disk.list().unwrap();
        let used = names.iter().map(|name| disk.contents(name).unwrap().len());
        disk.set_capacity(Some(used.sum()));
        let mut saved = 1;
        for round in 0..500 {
            let memory = open();
            assert!(memory.of(7).term >= saved, "round {round}");
            saved = memory.of(7).term + 1;
            memory.voted(7, saved);
            memory.save().unwrap();
            if round % 2 == 1 {
                // An error has left the next one half done.
                disk.rename(FILE, OLD).unwrap();
                disk.sync_dir().unwrap();
            }
            // The power goes at any step of the next one.
            memory.voted(7, saved + 1);
            disk.cut_power_after(round % 9);
            let _ = memory.save();
            disk.crash();
        }
    }

    #[test]
    fn the_newest_start_of_a_member_replaces_the_starts_that_it_confirmed() {
        let memory = Memory::open(Arc::new(SimFs::new(1))).unwrap();
        let meet = |start| memory.met(7, &memory.of(7), &of(&[start], 0, (0, 0, 0)));
        meet(11);
        meet(12);
        assert_eq!(memory.of(7).starts, [12]);
        // Two copies of a folder were started, and each was met by somebody else.
        memory.told(&of(&[13], 0, (0, 0, 0)));
        assert_eq!(memory.of(7).starts, [12, 13]);
        memory.forget(|id| id == 7);
        assert_eq!(memory.all(), []);
    }

    #[test]
    fn the_last_known_level_of_a_member_is_that_of_its_newest_start() {
        let disk = SimFs::new(1);
        let memory = Arc::new(Memory::open(Arc::new(disk.clone())).unwrap());
        let told = |boot, level| Remembered {
            boot,
            level,
            ..of(&[], 0, (0, 0, 0))
        };
        assert_eq!(memory.level(7), 0);
        memory.met(7, &memory.of(7), &told(3, 6));
        // Another member has not heard of that start yet.
        memory.told(&told(2, 5));
        assert_eq!((memory.level(7), memory.of(7).level), (6, 6));
        // It went back to a version from before levels.
        memory.met(7, &memory.of(7), &told(4, 0));
        assert_eq!(memory.level(7), 0);
        memory.met(7, &memory.of(7), &told(5, 6));
        memory.save_soon();
        assert!(MemoryWorker(memory).step());
        let again = Memory::open(Arc::new(disk)).unwrap();
        assert_eq!(again.level(7), 0, "that is not written down");
    }

    #[test]
    fn a_member_notices_that_it_lost_starts_votes_or_entries() {
        let starts = BTreeSet::from([11, 12]);
        let own = Own {
            starts: &starts,
            term: 5,
            last: (4, 90),
        };
        for sound in [
            of(&[], 0, (0, 0, 0)),
            of(&[11, 12], 5, (5, 4, 90)),
            // A leader of term 5 had it drop what the one of term 4 sent.
            of(&[11], 4, (4, 4, 95)),
        ] {
            assert_eq!(own.lacks(&sound), None, "{sound:?}");
        }
        for (lost, what) in [
            (of(&[13], 0, (0, 0, 0)), "knows nothing of that"),
            (of(&[11], 6, (0, 0, 0)), "it voted in term 6"),
            (of(&[11], 5, (5, 4, 91)), "it acknowledged entry 91"),
        ] {
            let text = own.lacks(&lost).unwrap();
            assert!(text.contains(what), "{text}");
        }
    }
}

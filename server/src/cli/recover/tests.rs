//! Tests of the preconditions, the resulting log, and crashes between steps.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::{Bootstrap, Change, Remove};
use holdfast_proto::command::{Batch, Command, MemberChange};
use holdfast_proto::etcd::etcdserverpb::{Member, PutRequest};
use holdfast_state::engine::StateEngine as _;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
use holdfast_state::fs::RealFs;
use holdfast_state::wal::{Wal, WalOptions};
use holdfast_state::{
    BATCH_FORMAT, Entry, FEATURE_LEVEL, LogId, Membership, Options, Payload, StateMachine, Vote,
};
use holdfast_store::data_dir::{DataDir, Identity};
use prost::Message as _;

use super::inspect::{Decision, Inspection, Plan};
use super::steps::{STEPS, Step, WalTail, run_step};
use super::*;
use crate::cli;
use crate::cli::tests::parse_command;

const OWN: u64 = 1;
const CLUSTER: u64 = 7;
const NOW: Duration = Duration::from_secs(1_000);
const IDENTITY: Identity = Identity {
    cluster_id: CLUSTER,
    member_id: OWN,
};

fn open_dir(path: &Path) -> Result<DataDir, DataDirError> {
    DataDir::open(path, None, None, || Ok(IDENTITY))
}

fn wal_options(dir: &DataDir) -> WalOptions {
    WalOptions {
        segment_bytes: 1 << 16,
        ..WalOptions::new(dir.log_cluster_id(), OWN)
    }
}

/// Creates the data directory of a stopped member whose log has these entries, the first `applied` of them applied.
fn member(path: &Path, entries: &[Entry], applied: usize, committed: usize) {
    let dir = open_dir(path).unwrap();
    let fs = Arc::new(RealFs::new(dir.wal()));
    let (log, worker, _) = Wal::open(fs, wal_options(&dir)).unwrap();
    dir.mark_wal_created().unwrap();
    let vote = Vote {
        term: 5,
        voted_for: Some(3),
        committed: false,
    };
    log.save_vote(vote, Box::new(|done| done.unwrap()));
    log.append(entries.to_vec(), Box::new(|done| done.unwrap()));
    if let Some(entry) = entries[..committed].last() {
        log.save_committed(entry.id);
    }
    log.close();
    worker.run();
    let engine = RocksEngine::open(dir.database(), &RocksOptions::default()).unwrap();
    let mut machine = StateMachine::open(Arc::new(engine), Options::default()).unwrap();
    machine.apply(&entries[..applied]).unwrap();
    machine.flush().unwrap();
    std::fs::write(dir.member().join("remembered.json"), "{}").unwrap();
}

fn commands(ops: Vec<Op>) -> Payload {
    let command = |op| Command {
        op: Some(op),
        ..Command::default()
    };
    let batch = Batch {
        format: BATCH_FORMAT,
        feature_level: FEATURE_LEVEL,
        commands: ops.into_iter().map(command).collect(),
        ..Batch::default()
    };
    Payload::Commands(batch.encode_to_vec().into())
}

fn change(change: Change) -> Payload {
    let change = Some(change);
    commands(vec![Op::MemberChange(MemberChange { change })])
}

fn put(key: &'static str) -> Payload {
    commands(vec![Op::Put(PutRequest {
        key: key.into(),
        ..PutRequest::default()
    })])
}

fn voters(ids: &[u64]) -> Payload {
    Payload::Membership(Membership {
        voters: vec![ids.iter().copied().collect()],
        members: ids.iter().copied().collect(),
    })
}

fn table(voters: &[u64], learners: &[u64]) -> Payload {
    let member = |id: u64, is_learner| Member {
        id,
        name: format!("n{id}"),
        peer_urls: vec![format!("http://n{id}:2380")],
        is_learner,
        ..Member::default()
    };
    let voters = voters.iter().map(|&id| member(id, false));
    let learners = learners.iter().map(|&id| member(id, true));
    change(Change::Bootstrap(Bootstrap {
        members: voters.chain(learners).collect(),
    }))
}

/// Creates entries of term 2, starting at index 1.
fn numbered(payloads: impl IntoIterator<Item = Payload>) -> Vec<Entry> {
    let number = |(position, payload)| Entry {
        id: LogId {
            term: 2,
            index: position as u64 + 1,
        },
        payload,
    };
    payloads.into_iter().enumerate().map(number).collect()
}

/// Creates a member of a three-member cluster with four writes: two applied, one committed, one only in the log.
fn one_of_three(path: &Path) -> Vec<Entry> {
    let payloads = [
        voters(&[1, 2, 3]),
        table(&[1, 2, 3], &[]),
        put("a"),
        put("b"),
        put("c"),
        put("d"),
    ];
    let entries = numbered(payloads);
    member(path, &entries, 4, 5);
    entries
}

fn inspect_dir(path: &Path) -> Result<Inspection, BoxError> {
    Inspection::read(&RecoveryDir::inspect(path)?)
}

fn plan_for(inspection: &Inspection) -> Plan {
    match inspection.decide().unwrap() {
        Decision::Recover(plan) => plan,
        Decision::NothingToDo => panic!("nothing to do"),
    }
}

fn run_recovery(path: &Path) {
    let mut dir = RecoveryDir::open(path).unwrap();
    let inspection = Inspection::read(&dir).unwrap();
    let plan = plan_for(&inspection);
    steps::run_all(&mut dir, &inspection, &plan, NOW * 2).unwrap();
}

/// Asserts that the member can start alone with all its previous entries. Returns the cluster ID.
fn assert_recovered(path: &Path, before: &[Entry]) -> u64 {
    let inspection = inspect_dir(path).unwrap();
    assert!(matches!(inspection.decide(), Ok(Decision::NothingToDo)));
    let ids: Vec<_> = inspection.members.iter().map(|member| member.id).collect();
    assert_eq!(ids, [OWN]);
    assert!(inspection.members.is_removed(2) && inspection.members.is_removed(3));
    assert_eq!(inspection.uncommitted(), 0);
    assert!(!path.join("member").join("remembered.json").exists());

    let dir = open_dir(path).unwrap();
    assert_eq!(dir.log_cluster_id(), CLUSTER);
    assert_ne!(dir.identity().cluster_id, CLUSTER);
    assert_eq!(dir.identity().member_id, OWN);
    let fs = Arc::new(RealFs::new(dir.wal()));
    let (log, _worker, found) = Wal::open(fs, wal_options(&dir)).unwrap();
    let entries = log
        .entries(1..inspection.last.index + 1, usize::MAX)
        .unwrap();
    assert_eq!(entries[..before.len()], *before);
    let alone = voters(&[OWN]);
    assert_eq!(entries.last().map(|entry| &entry.payload), Some(&alone));
    assert!(
        entries[before.len()..]
            .iter()
            .all(|entry| entry.id.term > 5)
    );
    let vote = found.vote.unwrap();
    assert_eq!(
        (vote.term, vote.voted_for),
        (inspection.last.term, Some(OWN))
    );
    // Check the state after a start.
    let engine = RocksEngine::open(dir.database(), &RocksOptions::default()).unwrap();
    let mut machine = StateMachine::open(Arc::new(engine), Options::default()).unwrap();
    machine.apply(&entries).unwrap();
    assert_eq!(machine.membership().membership.voters, [[OWN].into()]);
    let view = machine.reader().view();
    assert!(view.revision >= 1_000_000_005 && view.compact_revision == view.revision);
    assert_eq!(machine.reader().view().members.list().len(), 1);
    dir.identity().cluster_id
}

#[test]
fn inspection_reports_the_data_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    one_of_three(dir.path());
    let inspection = inspect_dir(dir.path()).unwrap();
    let id = |index| Some(LogId { term: 2, index });
    assert_eq!((inspection.applied, inspection.committed), (id(4), id(5)));
    assert_eq!((Some(inspection.last), inspection.term), (id(6), 5));
    assert_eq!((inspection.revision, inspection.uncommitted()), (3, 1));
    let removed: Vec<_> = plan_for(&inspection)
        .removed
        .iter()
        .map(|one| one.id)
        .collect();
    assert_eq!(removed, [2, 3]);
    let output = report::summary(dir.path(), &inspection)
        + &report::plan(dir.path(), &inspection, &plan_for(&inspection));
    for expected in [
        "member n1 (1) in cluster 7",
        "n2      2   http://n2:2380",
        "last entry in the log     term 2, index 6",
        "term 2, index 5 (1 entry after it)",
        "in term 6: the first removes n2 (2), n3 (3)",
        "the last 1 entry, which is not known to be committed",
    ] {
        assert!(output.contains(expected), "{expected}: {output}");
    }
    assert_eq!(open_dir(dir.path()).unwrap().identity(), IDENTITY);
}

#[test]
fn a_recovery_drops_a_vote_with_an_impossible_term() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let entries = one_of_three(path);
    let data_dir = open_dir(path).unwrap();
    let fs = Arc::new(RealFs::new(data_dir.wal()));
    let (log, worker, _) = Wal::open(fs, wal_options(&data_dir)).unwrap();
    let vote = Vote {
        term: u64::MAX,
        voted_for: Some(3),
        committed: false,
    };
    log.save_vote(vote, Box::new(|done| done.unwrap()));
    log.close();
    worker.run();
    drop((log, data_dir));
    run_recovery(path);
    let inspection = inspect_dir(path).unwrap();
    assert!(inspection.term < 10, "{}", inspection.term);
    assert_eq!(inspection.last.index, entries.len() as u64 + 2);
}

#[test]
fn a_recovery_can_be_repeated_after_a_crash_between_any_two_steps() {
    let begin = STEPS.iter().position(|step| *step == Step::Begin).unwrap();
    for done in 0..=STEPS.len() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path();
        let entries = one_of_three(path);
        let mut recovering = RecoveryDir::open(path).unwrap();
        let inspection = Inspection::read(&recovering).unwrap();
        let plan = plan_for(&inspection);
        for &step in &STEPS[..done] {
            run_step(step, &mut recovering, &inspection, &plan, NOW).unwrap();
        }
        let given = recovering.identity().cluster_id;
        drop(recovering);
        match open_dir(path) {
            Ok(dir) if done <= begin => assert_eq!(dir.identity(), IDENTITY),
            Ok(dir) => assert!(done == STEPS.len(), "{done}: {:?}", dir.identity()),
            Err(DataDirError::RecoveryIncomplete(_)) => {
                assert!((begin + 1..STEPS.len()).contains(&done));
            }
            Err(error) => panic!("{done}: {error}"),
        }
        if done < STEPS.len() {
            run_recovery(path);
        }
        let cluster = assert_recovered(path, &entries);
        assert!(
            done <= begin || cluster == given,
            "the cluster ID should be chosen only once"
        );
    }
}

#[test]
fn a_recovery_can_be_repeated_after_a_crash_during_the_append() {
    for kept in 0..2 {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path();
        let entries = one_of_three(path);
        let mut recovering = RecoveryDir::open(path).unwrap();
        let inspection = Inspection::read(&recovering).unwrap();
        let plan = plan_for(&inspection);
        run_step(Step::Begin, &mut recovering, &inspection, &plan, NOW).unwrap();
        let mut end = WalTail::new(&recovering, &inspection, &plan, NOW);
        assert_eq!(end.entries.len(), 2);
        end.entries.truncate(kept);
        end.append().unwrap();
        drop(recovering);
        let again = inspect_dir(path).unwrap();
        assert!(again.has_begun && again.membership.voters == [[1, 2, 3].into()]);
        run_recovery(path);
        assert_recovered(path, &entries);
    }
}

#[test]
fn installed_snapshot_with_an_older_wal_is_recovered() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let before = numbered([voters(&[1, 2, 3]), put("a")]);
    member(path, &before, 1, 1);
    let source = Arc::new(MemoryEngine::new());
    let mut machine = StateMachine::open(source.clone(), Options::default()).unwrap();
    let mut entries = numbered([voters(&[1, 2, 3]), table(&[1, 2, 3], &[])]);
    entries[1].id = LogId { term: 4, index: 90 };
    machine.apply(&entries).unwrap();
    source.flush().unwrap();
    {
        let engine = RocksEngine::open(&path.join("member/db"), &RocksOptions::default()).unwrap();
        let mut machine = StateMachine::open(Arc::new(engine), Options::default()).unwrap();
        machine.install(&*source).unwrap();
        machine.flush().unwrap();
    }
    let installed = Some(LogId { term: 4, index: 90 });
    let inspection = inspect_dir(path).unwrap();
    assert_eq!(inspection.wal_resets_after, installed);
    run_recovery(path);
    let inspection = inspect_dir(path).unwrap();
    assert!(matches!(inspection.decide(), Ok(Decision::NothingToDo)));
    assert_eq!(
        (inspection.last.index, inspection.wal_resets_after),
        (92, None)
    );
}

#[test]
fn a_lone_voter_has_nothing_to_recover() {
    let dir = tempfile::tempdir().unwrap();
    member(
        dir.path(),
        &numbered([voters(&[1]), table(&[1], &[4])]),
        2,
        2,
    );
    let inspection = inspect_dir(dir.path()).unwrap();
    assert!(matches!(inspection.decide(), Ok(Decision::NothingToDo)));
}

#[test]
fn only_a_voter_with_data_can_be_recovered() {
    let three = voters(&[1, 2, 3]);
    let removal = change(Change::Remove(Remove { id: OWN }));
    for (entries, expected) in [
        (
            vec![three.clone(), table(&[1, 2, 3], &[]), removal],
            "was removed from its cluster",
        ),
        (
            vec![voters(&[2, 3]), table(&[2, 3], &[1])],
            "is a learner: it has no vote yet",
        ),
        // A voter in the member table, but not yet in the Raft membership.
        (
            vec![voters(&[2, 3]), table(&[1, 2, 3], &[])],
            "is a learner: it has no vote yet",
        ),
        (vec![three], "nothing was ever written"),
        (vec![Payload::Blank], "there is no data in this directory"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let entries = numbered(entries);
        // Entries that are not applied yet count, too.
        member(dir.path(), &entries, 1, 1);
        let error = inspect_dir(dir.path()).unwrap().decide().unwrap_err();
        assert!(error.to_string().contains(expected), "{expected}: {error}");
    }
}

#[test]
fn locked_corrupt_or_empty_data_dir_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let args = |path: &Path| RecoverArgs {
        data_dir: Some(path.to_owned()),
        force: false,
        dry_run: true,
        yes: true,
    };
    let recover_error = |path: &Path| recover(&args(path)).unwrap_err().to_string();
    let missing = path.join("missing");
    assert!(recover_error(&missing).contains("no data directory at"));
    assert!(!missing.exists());

    let entries = one_of_three(path);
    let held = open_dir(path).unwrap();
    assert!(recover_error(path).contains("only a stopped member can be recovered"));
    drop(held);

    let wal = path.join("member/wal/0000000001.wal");
    let intact = std::fs::read(&wal).unwrap();
    let key = intact.windows(1).rposition(|byte| byte == b"a").unwrap();
    let mut corrupt = intact.clone();
    corrupt[key] ^= 1;
    std::fs::write(&wal, corrupt).unwrap();
    let output = recover_error(path);
    assert!(output.contains("the WAL is corrupt"), "{output}");
    std::fs::write(&wal, intact).unwrap();

    // A missing WAL, then an outdated one.
    std::fs::remove_dir_all(path.join("member/wal")).unwrap();
    let output = recover_error(path);
    assert!(output.contains("there is no log in"), "{output}");
    std::fs::create_dir(path.join("member/wal")).unwrap();
    let fs = Arc::new(RealFs::new(path.join("member/wal")));
    let (log, worker, _) = Wal::open(fs, WalOptions::new(CLUSTER, OWN)).unwrap();
    log.append(entries[..2].to_vec(), Box::new(|done| done.unwrap()));
    log.close();
    worker.run();
    let output = recover_error(path);
    assert!(output.contains("an old copy, or was lost"), "{output}");
}

#[test]
fn only_yes_or_the_cluster_id_confirms_a_recovery() {
    for input in ["yes\n", "YES", " ab12 \n", "AB12"] {
        assert!(is_confirmation(input, 0xab12), "{input:?}");
    }
    for input in ["", "\n", "y\n", "no\n", "ab1", "yes please"] {
        assert!(!is_confirmation(input, 0xab12), "{input:?}");
    }
}

#[test]
fn data_dir_comes_from_the_flag_or_the_variable_and_confirmation_is_explicit() {
    for (line, data_dir, is_set) in [
        ("recover", "/from/variable", false),
        ("recover --data-dir d --dry-run -yes", "d", true),
        (
            "recover --dry-run=false --yes --yes=0",
            "/from/variable",
            false,
        ),
    ] {
        let Ok(cli::Command::Recover(args)) = parse_command(line) else {
            panic!("{line}")
        };
        assert_eq!(
            Layout::find(args.data_dir.as_deref()).data_dir,
            Path::new(data_dir)
        );
        assert_eq!((args.dry_run, args.yes), (is_set, is_set), "{line}");
    }
}

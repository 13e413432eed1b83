//! What `recover` says: whose folder it is and what is in it, what will be done, what is lost, and what to type next.

use std::fmt::Write as _;
use std::path::Path;

use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::LogId;
use holdfast_store::storage::data_dir::Recovering;

use super::survey::{Survey, Work};
use crate::text::{Align, table};

/// Printed if the member needs no others.
pub(super) const NOTHING: &str = "
There is nothing to recover: this member is the only voter in its cluster. Start it as usual.
";

fn position(id: Option<LogId>) -> String {
    id.map_or_else(
        || "none".to_owned(),
        |id| format!("term {}, index {}", id.term, id.index),
    )
}

/// Name and id.
fn called(member: &Member) -> String {
    if member.name.is_empty() {
        format!("{:x} (never started)", member.id)
    } else {
        format!("{} ({:x})", member.name, member.id)
    }
}

fn own(survey: &Survey) -> String {
    survey
        .own()
        .map_or_else(|| format!("{:x}", survey.identity.member_id), called)
}

/// What is in the folder.
pub(super) fn standing(data_dir: &Path, survey: &Survey) -> String {
    let mut text = format!(
        "The folder {} belongs to member {} in cluster {:x}.\n\n",
        data_dir.display(),
        own(survey),
        survey.identity.cluster_id
    );
    let row = |member: &Member| {
        let role = match (member.id == survey.identity.member_id, member.is_learner) {
            (true, _) => "this one",
            (false, true) => "learner",
            (false, false) => "",
        };
        let urls = member.peer_urls.join(",");
        let name = if member.name.is_empty() {
            "-"
        } else {
            &member.name
        };
        vec![
            name.to_owned(),
            format!("{:x}", member.id),
            urls,
            role.to_owned(),
        ]
    };
    let rows: Vec<_> = survey.members.iter().map(row).collect();
    let head = ["MEMBER", "ID", "PEER ADDRESSES", ""].map(|title| (title, Align::Left));
    for line in table(&head, &rows) {
        let _ = writeln!(text, "  {line}");
    }
    let uncommitted = match survey.uncommitted() {
        0 => "all of the log".to_owned(),
        1 => "1 entry after it".to_owned(),
        entries => format!("{entries} entries after it"),
    };
    let _ = write!(
        text,
        "
  last entry in the log     {}
  known to be committed     {} ({uncommitted})
  applied to the database   {}
  revision in the database  {}
  highest term seen         {}
",
        position(Some(survey.last)),
        position(survey.committed),
        position(survey.applied),
        survey.revision,
        survey.term,
    );
    text
}

/// What the last entry does not tell.
pub(super) fn quarantined(reason: &str) -> String {
    format!(
        "
This member is quarantined: {reason}.

So its last entry does not say whether this is the best folder. If it lacks something that it once had, choose another
one. If the others lack something that it has, no folder has everything: they may have gone on in a later term without
acknowledged writes that only this one has. Copy all folders, recover a copy of each on its own, and compare the keys
before you choose.
"
    )
}

/// What will be done, and what is lost.
pub(super) fn plan(data_dir: &Path, survey: &Survey, work: &Work) -> String {
    let data_dir = data_dir.display();
    let own = own(survey);
    let mut text = String::new();
    if survey.has_begun {
        text.push_str(
            "\nAn earlier recovery of this folder was interrupted. This one completes it.\n",
        );
    }
    text.push_str("\nWhat will be done, only in this folder:\n\n");
    if survey.has_begun {
        let _ = writeln!(
            text,
            "  1. The folder already has a new cluster id, and keeps it: {:x}.",
            survey.identity.cluster_id
        );
    } else {
        text.push_str(
            "  1. The folder gets a new cluster id. Then this member and the members of the old cluster refuse
     each other. Until step 3 is done, no node can start on the folder.\n",
        );
    }
    text.push_str("  2. What this member remembers of the others (remembered.json) is removed.\n");
    let removed: Vec<_> = work.removed.iter().map(called).collect();
    let _ = match removed.as_slice() {
        [] => writeln!(
            text,
            "  3. The log gets the entries that are still missing, in term {}, to make {own} the only voter.",
            survey.term + 1
        ),
        removed => writeln!(
            text,
            "  3. The log gets two more entries, in term {}: the first removes {} from the members
     (their ids are never used again); the second makes {own} the only voter.",
            survey.term + 1,
            removed.join(", ")
        ),
    };
    text.push_str("\nKeys, values, revisions and history stay as they are.\n\nWhat is kept, and what is lost:\n\n");
    text.push_str(&match survey.uncommitted() {
        0 => "  - Kept: everything in this log.\n".to_owned(),
        entries => format!(
            "  - Kept: everything in this log, also the last {entries} {} not known to be committed: a client
    may have been told that they succeeded.\n",
            if entries == 1 {
                "entry, which is"
            } else {
                "entries, which are"
            }
        ),
    });
    let _ = write!(
        text,
        "  - Lost: writes that the other members acknowledged, but that never reached this log. This member
    cannot know whether there are any.

Before you agree:

  - If a majority of the members still runs or can be brought back, do not do this: then
    nothing has to be lost. Remove members that are gone with etcdctl member remove.
  - Make a copy of the folder: there is no other way to undo this.
  - Recover only one member: the one with the newest data. On every machine with a folder left, run
      holdfast recover --data-dir {data_dir} --dry-run
    and choose the one with the highest last entry in the log (first by term, then by index). Only if one
    of them is quarantined, this rule can be wrong: the command then says what to do.
  - Never start another old member with its old folder again: move those folders away. Starting them
    does not bring back their data, and clients that reach them would see another cluster.
  - The numbers of lost revisions will be used again, for other writes. So restart all clients that
    watch, or that keep what they have read. If not all of them can be restarted (Kubernetes), start
    the recovered member, and then make another cluster from it, with higher revisions:
      holdfast snapshot save FILE
      holdfast snapshot restore FILE --bump-revision 1000000000 --mark-compacted \\
        --initial-cluster-token NEWTOKEN ...
"
    );
    text
}

/// What was done, and what comes next.
pub(super) fn done(data_dir: &Path, folder: &Recovering, survey: &Survey) -> String {
    let own = survey.own().cloned().unwrap_or_default();
    let url = own.peer_urls.first().map_or("http://HOST:2380", |url| url);
    let name = if own.name.is_empty() {
        "NAME"
    } else {
        &own.name
    };
    let mut first = format!("holdfast --name {name} --data-dir {}", data_dir.display());
    if folder.has_wal_elsewhere() {
        let _ = write!(first, " --wal-dir {}", folder.wal().display());
    }
    format!(
        "
Done. Member {} is the only one of the new cluster {:x}.

Start it with the flags that it always had. The --initial-* flags have no effect any more:
  {first} ...
Check that it is alone, and add members, one at a time:
  etcdctl member list
  etcdctl member add NEW --peer-urls=http://NEWHOST:2380
Then start each new one, on its machine, with an empty data folder:
  holdfast --name NEW --data-dir DIR --initial-cluster-state existing \\
    --initial-cluster {name}={url},NEW=http://NEWHOST:2380 \\
    --initial-advertise-peer-urls http://NEWHOST:2380 --listen-peer-urls http://NEWHOST:2380 ...
",
        called(&own),
        folder.identity().cluster_id,
    )
}

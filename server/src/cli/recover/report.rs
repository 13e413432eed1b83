//! The output of `recover`: the state of the data directory, the plan, what is lost, and the next steps.

use std::fmt::Write as _;
use std::path::Path;

use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::LogId;
use holdfast_store::data_dir::RecoveryDir;

use super::inspect::{Inspection, Plan};
use crate::cli::format::{Align, table};
use crate::config::layout::Layout;

/// Printed if the member is already the only voter.
pub(super) const NOTHING_TO_RECOVER: &str = "
There is nothing to recover: this member is the only voter in its cluster. Start it as usual.
";

fn format_log_id(id: Option<LogId>) -> String {
    id.map_or_else(
        || "none".to_owned(),
        |id| format!("term {}, index {}", id.term, id.index),
    )
}

/// Formats a member's name and ID.
fn display_name(member: &Member) -> String {
    if member.name.is_empty() {
        format!("{:x} (never started)", member.id)
    } else {
        format!("{} ({:x})", member.name, member.id)
    }
}

fn own(inspection: &Inspection) -> String {
    inspection.own().map_or_else(
        || format!("{:x}", inspection.identity.member_id),
        display_name,
    )
}

/// Describes the state of the data directory.
pub(super) fn summary(data_dir: &Path, inspection: &Inspection) -> String {
    let mut text = format!(
        "The data directory {} belongs to member {} in cluster {:x}.\n\n",
        data_dir.display(),
        own(inspection),
        inspection.identity.cluster_id
    );
    let row = |member: &Member| {
        let role = match (
            member.id == inspection.identity.member_id,
            member.is_learner,
        ) {
            (true, _) => "this member",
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
    let rows: Vec<_> = inspection.members.iter().map(row).collect();
    let columns = ["MEMBER", "ID", "PEER URLS", ""].map(|title| (title, Align::Left));
    for line in table(&columns, &rows) {
        let _ = writeln!(text, "  {line}");
    }
    let uncommitted = match inspection.uncommitted() {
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
        format_log_id(Some(inspection.last)),
        format_log_id(inspection.committed),
        format_log_id(inspection.applied),
        inspection.revision,
        inspection.term,
    );
    text
}

/// Explains why the last log entry is a poor guide for a quarantined member.
pub(super) fn quarantined(reason: &str) -> String {
    format!(
        "
This member is quarantined: {reason}.

Its last log entry therefore does not show whether it is the best survivor. If it has lost data, choose another
member. If the others have lost data that it has, no member has everything: they may have continued in a later term
without acknowledged writes that only this member has. Copy all data directories, recover each copy separately, and
compare the keys before you choose.
"
    )
}

/// Describes what will be done and what is lost.
pub(super) fn plan(data_dir: &Path, inspection: &Inspection, plan: &Plan) -> String {
    let data_dir = data_dir.display();
    let own = own(inspection);
    let mut text = String::new();
    if inspection.has_begun {
        text.push_str(
            "\nAn earlier recovery of this data directory was interrupted. This one completes it.\n",
        );
    }
    text.push_str("\nWhat will be done, in this data directory only:\n\n");
    if inspection.has_begun {
        let _ = writeln!(
            text,
            "  1. The data directory keeps the new cluster ID that it already has: {:x}.",
            inspection.identity.cluster_id
        );
    } else {
        text.push_str(
            "  1. The data directory gets a new cluster ID, so this member and the members of the old cluster
     reject each other. Until step 3 is complete, no node can start on it.\n",
        );
    }
    text.push_str("  2. The persisted peer progress (remembered.json) is removed.\n");
    let removed: Vec<_> = plan.removed.iter().map(display_name).collect();
    let _ = match removed.as_slice() {
        [] => writeln!(
            text,
            "  3. The missing entries are appended to the log in term {}, to make {own} the only voter.",
            inspection.term + 1
        ),
        removed => writeln!(
            text,
            "  3. Two entries are appended to the log in term {}: the first removes {} from the members
     (their IDs are never reused); the second makes {own} the only voter.",
            inspection.term + 1,
            removed.join(", ")
        ),
    };
    text.push_str(
        "  4. The revision is raised by 10^9 or more and marked compacted, so that clients list again.

Keys and values stay as they are; their history is dropped.

What is kept, and what is lost:\n\n",
    );
    text.push_str(&match inspection.uncommitted() {
        0 => "  - Kept: everything in this log.\n".to_owned(),
        entries => format!(
            "  - Kept: everything in this log, also the last {entries} {} not known to be committed: a client
    may have received an acknowledgement.\n",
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

Before you proceed:

  - Fence the other members: wipe them or keep them off, and remove them from DNS and the load
    balancer. Two old members that reach each other, but not this one, still accept writes.
  - If a majority of the members is running or can be restarted, do not do this: no data has to
    be lost. Remove the lost members with etcdctl member remove instead.
  - Back up the data directory: there is no other way to undo this.
  - Recover only one member: the one with the newest data. On every surviving machine, run
      holdfast recover --data-dir {data_dir} --dry-run
    and choose the one with the highest last entry in the log (first by term, then by index). This rule
    can be wrong only if a member is quarantined; the command then prints further instructions.
"
    );
    text
}

/// Explains why there is no need for a recovery.
pub(super) fn quorum_possible(listening: &[&Member]) -> String {
    let names: Vec<_> = listening.iter().copied().map(display_name).collect();
    format!(
        "this member can form a quorum with {}, whose peer port is open. Start it instead: no data is lost then. If the \
         others cannot serve, stop them, or pass --force",
        names.join(" and ")
    )
}

/// Describes the result and the next steps.
pub(super) fn done(layout: &Layout, dir: &RecoveryDir, inspection: &Inspection) -> String {
    let (own, data_dir) = (
        inspection.own().cloned().unwrap_or_default(),
        &layout.data_dir,
    );
    let done = format!(
        "\nDone. Member {} is the only member of the new cluster {:x}.\n",
        display_name(&own),
        dir.identity().cluster_id
    );
    if layout.is_initialized() {
        return format!(
            "{done}
Start it as usual: with `systemctl start holdfast`, or `holdfast --data-dir {0}`.
Then print a join command, and run it on each new machine:
  holdfast token create --data-dir {0}
",
            data_dir.display()
        );
    }
    let url = own.peer_urls.first().map_or("http://HOST:2380", |url| url);
    let name = if own.name.is_empty() {
        "NAME"
    } else {
        &own.name
    };
    let mut first = format!("holdfast --name {name} --data-dir {}", data_dir.display());
    if dir.has_external_wal() {
        let _ = write!(first, " --wal-dir {}", dir.wal().display());
    }
    format!(
        "{done}
Start it with its usual flags. The --initial-* flags no longer have an effect:
  {first} ...
Check the member list, then add members one at a time:
  etcdctl member list
  etcdctl member add NEW --peer-urls=http://NEWHOST:2380
Start each new member, on its machine, with an empty data directory:
  holdfast --name NEW --data-dir DIR --initial-cluster-state existing \\
    --initial-cluster {name}={url},NEW=http://NEWHOST:2380 \\
    --initial-advertise-peer-urls http://NEWHOST:2380 --listen-peer-urls http://NEWHOST:2380 ...
"
    )
}

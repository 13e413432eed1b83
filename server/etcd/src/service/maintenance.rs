//! The Maintenance service: the status of this member, alarms, moves of leadership, and what it says to downgrades.

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::downgrade_request::DowngradeAction;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DowngradeInfo, DowngradeRequest,
    DowngradeResponse, MoveLeaderRequest, MoveLeaderResponse, StatusRequest, StatusResponse,
};
use holdfast_state::CommandResponse;
use holdfast_state::auth::Access;
use holdfast_store::types::MoveError;
use holdfast_store::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION, HOLDFAST_VERSION};

use super::error::{self, Status};
use super::{Context, Outcome, Service, kv};

/// Answers `Status`, from this member alone.
pub(super) async fn status(
    service: &Service,
    _context: &Context,
    _request: StatusRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    let status = node.status();
    let (quota, space) = (&node.admission().quota, &node.admission().space);
    let bytes = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
    let view = node.reader().view();
    let no_leader = (!status.has_leader).then(|| error::NO_LEADER.text().to_owned());
    let alarms = view.alarms.list(AlarmType::None as i32);
    let errors = no_leader
        .into_iter()
        .chain(alarms.iter().map(alarm_text))
        .chain(space.complaint());
    let answer = StatusResponse {
        header: Some(node.header(view.revision)),
        version: ETCD_VERSION.to_owned(),
        db_size: bytes(quota.size()),
        leader: status.leader,
        raft_index: status.committed_index,
        raft_term: status.term,
        raft_applied_index: status.applied_index,
        errors: errors.collect(),
        db_size_in_use: bytes(quota.size_in_use()),
        is_learner: status.is_learner,
        storage_version: storage_version(view.feature_level),
        db_size_quota: service.member.config.quota_backend_bytes,
        downgrade_info: Some(DowngradeInfo::default()),
    };
    Ok(Outcome::of_message(&answer))
}

/// Answers `Alarm`. A list is as fresh as a linearizable read; a change goes through the log.
pub(super) async fn alarm(
    service: &Service,
    context: &Context,
    request: AlarmRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    let mut answer = match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Get) => {
            let view = node
                .read(&context.call, Access::Authenticated, false)
                .await?;
            AlarmResponse {
                header: Some(node.header(view.revision)),
                alarms: view.alarms.list(request.alarm),
            }
        }
        Ok(AlarmAction::Activate | AlarmAction::Deactivate) => {
            node.permit(&context.call, Access::Root).await?;
            context.guard.maintain()?;
            // A client that clears the alarm has just made room and will write at once. So read the new size now.
            node.admission().quota.look(&**node.engine());
            let is_corrupt = request.alarm() == AlarmType::Corrupt;
            let answer = node.propose(&context.call, Op::Alarm(request)).await?;
            // If the alarm is cleared while the members still differ, it must come back.
            if is_corrupt {
                node.compare_soon();
            }
            match answer {
                CommandResponse::Alarm(answer) => answer,
                _ => return Err(kv::mismatch()),
            }
        }
        // In etcd such a request ends the server.
        Err(_) => return Err(error::UNKNOWN_METHOD),
    };
    kv::complete(service, &mut answer.header);
    Ok(Outcome::of_message(&answer))
}

/// Answers `MoveLeader`, without a header, as etcd does.
pub(super) async fn move_leader(
    service: &Service,
    _context: &Context,
    request: MoveLeaderRequest,
) -> Result<Outcome, Status> {
    let moved = service.node.move_leader(request.target_id).await;
    moved.map_err(|error| match error {
        MoveError::NotLeader => error::NOT_LEADER,
        MoveError::BadTarget => error::BAD_TRANSFEREE,
        MoveError::TooSlow => error::TRANSFER_TOO_SLOW,
    })?;
    Ok(Outcome::of_message(&MoveLeaderResponse::default()))
}

/// Answers `Downgrade`. Here, members go back to an older version without it, and never to another etcd's.
pub(super) async fn downgrade(
    service: &Service,
    _context: &Context,
    request: DowngradeRequest,
) -> Result<Outcome, Status> {
    let view = service.node.reader().view();
    let cluster = minor(ETCD_CLUSTER_VERSION);
    match DowngradeAction::try_from(request.action) {
        // None is ever under way. As in etcd, that is no error.
        Ok(DowngradeAction::Cancel) => {
            let (major, minor) = cluster.unwrap_or_default();
            Ok(Outcome::of_message(&DowngradeResponse {
                header: Some(service.node.header(view.revision)),
                version: format!("{major}.{minor}"),
            }))
        }
        Ok(DowngradeAction::Validate | DowngradeAction::Enable) => {
            let target = minor(&request.version).ok_or(error::BAD_DOWNGRADE_FORMAT)?;
            // As in etcd, a cluster could only go back by one minor version.
            let is_next = cluster.is_some_and(|(major, minor)| (major, minor - 1) == target);
            Err(if is_next {
                error::no_downgrade(view.feature_level)
            } else {
                error::BAD_DOWNGRADE_TARGET
            })
        }
        Err(_) => Err(error::UNKNOWN_METHOD),
    }
}

/// Major and minor version of a text such as `3.6` or `3.6.2`.
fn minor(version: &str) -> Option<(i64, i64)> {
    let (plain, _) = version.split_once(['-', '+']).unwrap_or((version, ""));
    let numbers = plain.split('.').map(|part| part.parse().ok());
    match numbers.collect::<Option<Vec<i64>>>()?[..] {
        [major, minor] | [major, minor, _] => Some((major, minor)),
        _ => None,
    }
}

/// etcd's storage version, and behind it, where versions have room for such things, what Holdfast's members agree on.
fn storage_version(level: u32) -> String {
    format!("{ETCD_CLUSTER_VERSION}+holdfast-{HOLDFAST_VERSION}.level-{level}")
}

/// The version and the cluster's level that a member of Holdfast tells in its storage version. An etcd tells none.
pub fn told_in(storage_version: &str) -> Option<(&str, u32)> {
    let (_, own) = storage_version.split_once("+holdfast-")?;
    let (version, level) = own.rsplit_once(".level-")?;
    Some((version, level.parse().ok()?))
}

/// An alarm as etcd prints it among the errors of a status.
fn alarm_text(alarm: &AlarmMember) -> String {
    let mut parts = Vec::new();
    if alarm.member_id != 0 {
        parts.push(format!("memberID:{}", alarm.member_id));
    }
    match AlarmType::try_from(alarm.alarm) {
        Ok(AlarmType::None) => {}
        Ok(kind) => parts.push(format!("alarm:{}", kind.as_str_name())),
        Err(_) => parts.push(format!("alarm:{}", alarm.alarm)),
    }
    parts.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_storage_version_tells_version_and_level() {
        let told = storage_version(7);
        assert!(told.starts_with("3.7.0+"), "{told}");
        assert_eq!(told_in(&told), Some((HOLDFAST_VERSION, 7)));
        assert_eq!(
            told_in("3.7.0+holdfast-1.0.0-rc.2.level-8"),
            Some(("1.0.0-rc.2", 8))
        );
        for of_etcd in ["", "3.7.0", "3.7.0+other"] {
            assert_eq!(told_in(of_etcd), None);
        }
    }

    #[test]
    fn versions_to_go_back_to_are_read_as_etcd_reads_them() {
        for version in ["3.6", "3.6.0", "3.6.12", "3.6.0-rc.1", "3.6.0+x"] {
            assert_eq!(minor(version), Some((3, 6)), "{version}");
        }
        for version in ["", "3", "x", "3.x", "3.6.x", "3.6.0.1", "v3.6.0"] {
            assert_eq!(minor(version), None, "{version}");
        }
    }

    #[test]
    fn alarms_are_printed_as_go_prints_messages() {
        let text = |member_id, alarm| alarm_text(&AlarmMember { member_id, alarm });
        assert_eq!(text(7, 1), "memberID:7 alarm:NOSPACE");
        assert_eq!(
            text(u64::MAX, 2),
            "memberID:18446744073709551615 alarm:CORRUPT"
        );
        assert_eq!(text(0, 9), "alarm:9");
    }
}

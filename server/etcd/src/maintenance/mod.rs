//! The Maintenance service: status, alarms, leadership transfer, downgrade, defragmentation, hashes and snapshots.

mod hash;
mod snapshot;

pub(crate) use hash::{hash, hash_kv};
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::downgrade_request::DowngradeAction;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    DowngradeRequest, DowngradeResponse, MoveLeaderRequest, MoveLeaderResponse, StatusRequest,
    StatusResponse,
};
use holdfast_state::auth::Access;
use holdfast_store::request::TransferLeaderError;
use holdfast_store::version::{ETCD_CLUSTER_VERSION, HOLDFAST_VERSION};
pub(crate) use snapshot::snapshot;

use crate::grpc::{Status, status};
use crate::service::{Context, Reply, Service, fill_header};

/// Handles `Status`, using only local state.
pub(crate) async fn status(
    service: &Service,
    _context: &Context,
    _request: StatusRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    let (local, view) = (store.status_message(), store.reader().view());
    let no_leader = (local.leader == 0).then(|| status::NO_LEADER.message().to_owned());
    let alarms = view.alarms.list(AlarmType::None as i32);
    let errors = no_leader
        .into_iter()
        .chain(store.unready_reason())
        .chain(alarms.iter().map(format_alarm))
        .chain(local.errors)
        .chain(service.options.warning.borrow().map(str::to_owned));
    let response = StatusResponse {
        errors: errors.collect(),
        storage_version: storage_version(view.feature_level),
        ..local
    };
    Ok(Reply::unary(&response))
}

/// Handles `Alarm`. Listing is linearizable, and changes go through the Raft log.
pub(crate) async fn alarm(
    service: &Service,
    context: &Context,
    request: AlarmRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    let mut response = match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Get) => {
            let view = store.read(&context.ctx, Access::Authenticated).await?;
            AlarmResponse {
                header: Some(store.header(view.revision)),
                alarms: view.alarms.list(request.alarm),
            }
        }
        Ok(AlarmAction::Activate | AlarmAction::Deactivate) => {
            store.authorize(&context.ctx, Access::Root).await?;
            context.guard.check_maintenance()?;
            store.change_alarm(&context.ctx, request).await?
        }
        // Such a request crashes etcd.
        Err(_) => return Err(status::UNKNOWN_METHOD),
    };
    fill_header(service, &mut response.header);
    Ok(Reply::unary(&response))
}

/// Handles `Defragment`. Responds once the database has been rewritten, and without a header, as etcd does.
pub(crate) async fn defragment(
    service: &Service,
    _context: &Context,
    _request: DefragmentRequest,
) -> Result<Reply, Status> {
    let mut running = service.defragmenter.join(&service.store);
    let receiver = running.wait_for(Option::is_some).await;
    receiver
        .map_err(|_| status::STOPPED)?
        .clone()
        .unwrap_or(Ok(()))?;
    Ok(Reply::unary(&DefragmentResponse::default()))
}

/// Handles `MoveLeader`. The response has no header, as in etcd.
pub(crate) async fn move_leader(
    service: &Service,
    _context: &Context,
    request: MoveLeaderRequest,
) -> Result<Reply, Status> {
    let moved = service.store.move_leader(request.target_id).await;
    moved.map_err(|error| match error {
        TransferLeaderError::NotLeader => status::NOT_LEADER,
        TransferLeaderError::BadTransferee => status::BAD_TRANSFEREE,
        TransferLeaderError::Timeout => status::LEADER_TRANSFER_TIMEOUT,
    })?;
    Ok(Reply::unary(&MoveLeaderResponse::default()))
}

/// Handles `Downgrade`. Holdfast members are downgraded without this RPC, and never to an older etcd version.
pub(crate) async fn downgrade(
    service: &Service,
    _context: &Context,
    request: DowngradeRequest,
) -> Result<Reply, Status> {
    let view = service.store.reader().view();
    let cluster = minor(ETCD_CLUSTER_VERSION);
    match DowngradeAction::try_from(request.action) {
        // No downgrade is ever in progress. As in etcd, that is not an error.
        Ok(DowngradeAction::Cancel) => {
            let (major, minor) = cluster.unwrap_or_default();
            Ok(Reply::unary(&DowngradeResponse {
                header: Some(service.store.header(view.revision)),
                version: format!("{major}.{minor}"),
            }))
        }
        Ok(DowngradeAction::Validate | DowngradeAction::Enable) => {
            let target = minor(&request.version).ok_or(status::BAD_DOWNGRADE_FORMAT)?;
            // As in etcd, the only valid target is the previous minor version.
            let is_next = cluster.is_some_and(|(major, minor)| (major, minor - 1) == target);
            Err(if is_next {
                status::downgrade_unsupported(view.feature_level)
            } else {
                status::BAD_DOWNGRADE_TARGET
            })
        }
        Err(_) => Err(status::UNKNOWN_METHOD),
    }
}

/// Parses the major and minor numbers of a version such as `3.6` or `3.6.2`.
fn minor(version: &str) -> Option<(i64, i64)> {
    let (plain, _) = version.split_once(['-', '+']).unwrap_or((version, ""));
    let numbers = plain.split('.').map(|part| part.parse().ok());
    match numbers.collect::<Option<Vec<i64>>>()?[..] {
        [major, minor] | [major, minor, _] => Some((major, minor)),
        _ => None,
    }
}

/// Returns etcd's storage version, with the Holdfast version and the cluster's feature level as semver build metadata.
fn storage_version(feature_level: u32) -> String {
    format!("{ETCD_CLUSTER_VERSION}+holdfast-{HOLDFAST_VERSION}.level-{feature_level}")
}

/// Extracts the Holdfast version and the feature level from a member's storage version. Returns `None` for etcd.
pub fn parse_storage_version(storage_version: &str) -> Option<(&str, u32)> {
    let (_, metadata) = storage_version.split_once("+holdfast-")?;
    let (version, feature_level) = metadata.rsplit_once(".level-")?;
    Some((version, feature_level.parse().ok()?))
}

/// Formats an alarm the way etcd does in `StatusResponse.errors`.
fn format_alarm(alarm: &AlarmMember) -> String {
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
    fn storage_version_round_trips() {
        let version = storage_version(7);
        assert!(version.starts_with("3.7.0+"), "{version}");
        assert_eq!(parse_storage_version(&version), Some((HOLDFAST_VERSION, 7)));
        assert_eq!(
            parse_storage_version("3.7.0+holdfast-1.0.0-rc.2.level-8"),
            Some(("1.0.0-rc.2", 8))
        );
        for etcd_version in ["", "3.7.0", "3.7.0+other"] {
            assert_eq!(parse_storage_version(etcd_version), None);
        }
    }

    #[test]
    fn downgrade_versions_are_parsed_as_in_etcd() {
        for version in ["3.6", "3.6.0", "3.6.12", "3.6.0-rc.1", "3.6.0+x"] {
            assert_eq!(minor(version), Some((3, 6)), "{version}");
        }
        for version in ["", "3", "x", "3.x", "3.6.x", "3.6.0.1", "v3.6.0"] {
            assert_eq!(minor(version), None, "{version}");
        }
    }

    #[test]
    fn alarms_are_printed_as_go_prints_messages() {
        let text = |member_id, alarm| format_alarm(&AlarmMember { member_id, alarm });
        assert_eq!(text(7, 1), "memberID:7 alarm:NOSPACE");
        assert_eq!(
            text(u64::MAX, 2),
            "memberID:18446744073709551615 alarm:CORRUPT"
        );
        assert_eq!(text(0, 9), "alarm:9");
    }
}

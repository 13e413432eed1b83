//! Evaluates the checks of `/health`, `/livez` and `/readyz`, with etcd's messages.

use holdfast_proto::etcd::etcdserverpb::AlarmType;

/// The result of probing the node. A read that was skipped counts as successful.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HealthState {
    /// The names of the active alarms.
    pub(super) alarms: Vec<&'static str>,
    /// Whether there is a leader, or one is being elected.
    pub(super) has_leader: bool,
    /// Whether this member is a learner.
    pub(super) is_learner: bool,
    /// The result of a linearizable read.
    pub(super) linearizable_read: Result<(), String>,
    /// The result of a serializable read.
    pub(super) serializable_read: Result<(), String>,
}

/// A group of checks that share an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    /// Liveness: fails if the process should be restarted.
    Livez,
    /// Readiness: fails if the member should not receive traffic.
    Readyz,
}

/// A health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    /// No CORRUPT alarm is active.
    DataCorruption,
    /// A linearizable read succeeds.
    LinearizableRead,
    /// This member is a voter.
    NonLearner,
    /// A serializable read succeeds.
    SerializableRead,
}

impl Group {
    /// Parses the first segment of a path.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        match name {
            "livez" => Some(Self::Livez),
            "readyz" => Some(Self::Readyz),
            _ => None,
        }
    }

    /// The first segment of the group's paths.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Livez => "livez",
            Self::Readyz => "readyz",
        }
    }

    /// The group's checks, sorted by name.
    pub(super) fn checks(self) -> &'static [Check] {
        match self {
            Self::Livez => &[Check::SerializableRead],
            Self::Readyz => &[
                Check::DataCorruption,
                Check::LinearizableRead,
                Check::NonLearner,
                Check::SerializableRead,
            ],
        }
    }

    /// Returns the group's check with this name.
    pub(super) fn check(self, name: &str) -> Option<Check> {
        self.checks()
            .iter()
            .copied()
            .find(|check| check.name() == name)
    }
}

impl Check {
    /// The name used in paths, responses and metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
            Self::SerializableRead => "serializable_read",
        }
    }

    /// Evaluates the check. The error is the reason for the failure.
    pub(super) fn evaluate(self, state: &HealthState) -> Result<(), String> {
        let read = |result: &Result<(), String>| {
            result
                .clone()
                .map_err(|error| format!("range error: {error}"))
        };
        match self {
            Self::DataCorruption if state.alarms.contains(&"CORRUPT") => {
                Err("alarm activated: CORRUPT".to_owned())
            }
            Self::NonLearner if state.is_learner => Err("not supported for learner".to_owned()),
            Self::DataCorruption | Self::NonLearner => Ok(()),
            Self::LinearizableRead => read(&state.linearizable_read),
            Self::SerializableRead => read(&state.serializable_read),
        }
    }
}

/// Returns the name of an alarm in `/health` responses.
pub(super) fn alarm_name(alarm: i32) -> &'static str {
    match AlarmType::try_from(alarm) {
        Ok(AlarmType::None) | Err(_) => "UNKNOWN",
        Ok(known) => known.as_str_name(),
    }
}

/// Returns the body of a `/health` response: `Ok` if healthy, `Err` otherwise.
pub(super) fn health_body(
    state: &HealthState,
    excluded_alarms: &[&str],
    is_serializable: bool,
) -> Result<String, String> {
    let read = if is_serializable {
        &state.serializable_read
    } else {
        &state.linearizable_read
    };
    let alarm = state
        .alarms
        .iter()
        .find(|alarm| !excluded_alarms.contains(alarm));
    let reason = match (alarm, read) {
        (Some(alarm), _) => format!("ALARM {alarm}"),
        (None, _) if !is_serializable && !state.has_leader => "RAFT NO LEADER".to_owned(),
        (None, Err(error)) => format!("RANGE ERROR:{error}"),
        (None, Ok(())) => return Ok(r#"{"health":"true","reason":""}"#.to_owned()),
    };
    Err(format!(
        r#"{{"health":"false","reason":{}}}"#,
        serde_json::Value::String(reason)
    ))
}

/// Returns the values of a query parameter. They are not percent-decoded, since check and alarm names need no escaping.
pub(super) fn parameters<'a>(query: &'a str, name: &str) -> Vec<&'a str> {
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    pairs
        .filter(|(key, value)| *key == name && !value.is_empty())
        .map(|(_, value)| value)
        .collect()
}

/// Returns whether the query contains a parameter, with or without a value.
pub(super) fn has_parameter(query: &str, name: &str) -> bool {
    query
        .split('&')
        .any(|pair| pair.split('=').next() == Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEALTHY: HealthState = HealthState {
        alarms: Vec::new(),
        has_leader: true,
        is_learner: false,
        linearizable_read: Ok(()),
        serializable_read: Ok(()),
    };

    #[test]
    fn health_is_true_without_a_reason() {
        let body = r#"{"health":"true","reason":""}"#;
        assert_eq!(health_body(&HEALTHY, &[], false), Ok(body.to_owned()));
    }

    #[test]
    fn health_fails_by_alarm_then_leader_then_read() {
        let mut state = HealthState {
            alarms: vec!["NOSPACE"],
            has_leader: false,
            linearizable_read: Err("etcdserver: request timed out".to_owned()),
            ..HEALTHY
        };
        let fails = |state: &HealthState, reason: &str| {
            let body = format!(r#"{{"health":"false","reason":"{reason}"}}"#);
            assert_eq!(health_body(state, &[], false), Err(body));
        };
        fails(&state, "ALARM NOSPACE");
        assert!(
            health_body(&state, &["NOSPACE"], true).is_ok(),
            "a serializable check needs neither leader nor quorum"
        );
        state.alarms.clear();
        fails(&state, "RAFT NO LEADER");
        state.has_leader = true;
        fails(&state, "RANGE ERROR:etcdserver: request timed out");
    }

    #[test]
    fn readiness_ignores_a_full_disk_but_not_corruption() {
        let full = HealthState {
            alarms: vec!["NOSPACE"],
            ..HEALTHY
        };
        assert_eq!(Check::DataCorruption.evaluate(&full), Ok(()));
        let corrupt = HealthState {
            alarms: vec!["CORRUPT"],
            ..HEALTHY
        };
        let reason = "alarm activated: CORRUPT".to_owned();
        assert_eq!(Check::DataCorruption.evaluate(&corrupt), Err(reason));
    }

    #[test]
    fn a_learner_is_alive_but_not_ready() {
        let learner = HealthState {
            is_learner: true,
            ..HEALTHY
        };
        let fails = |group: Group| {
            group
                .checks()
                .iter()
                .any(|check| check.evaluate(&learner).is_err())
        };
        assert!(!fails(Group::Livez));
        assert!(fails(Group::Readyz));
    }

    #[test]
    fn query_parameters_may_repeat_or_have_no_value() {
        let query = "exclude=a&verbose&exclude=b&exclude=&x=exclude";
        assert_eq!(parameters(query, "exclude"), ["a", "b"]);
        assert!(has_parameter(query, "verbose") && !has_parameter(query, "exclud"));
        assert!(parameters("", "exclude").is_empty());
    }
}

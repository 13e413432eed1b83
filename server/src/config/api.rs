//! The flags of the API port that need no Kubernetes code.

use std::net::{IpAddr, SocketAddr};

use holdfast_net::tls::Identity;

use super::flags::Group;
use super::values::Values;
use super::{ConfigError, optional_path};

/// The flags outside [`Group::Api`] that apply only to the Kubernetes API.
const OTHER_FLAGS: [&str; 3] = ["listen-api-urls", "api-cert-dir", "allow-loopback-backends"];

/// Rejects the flags of the Kubernetes API if this build does not have it.
pub(super) fn check_supported(values: &Values) -> Result<(), ConfigError> {
    let mut flags = values.changed().filter(|(flag, value)| {
        !value.is_empty() && (flag.group == Group::Api || OTHER_FLAGS.contains(&flag.name))
    });
    match flags.next() {
        Some((flag, _)) if !super::HAS_KUBERNETES => Err(ConfigError::Invalid(format!(
            "{} needs the Kubernetes API, which this binary was built without. Remove it, or use a build with the cargo \
             feature `kubernetes`",
            values.origin(flag.name)
        ))),
        _ => Ok(()),
    }
}

pub(super) fn invalid_value(
    values: &Values,
    flag: &str,
    value: &str,
    expected: &str,
) -> ConfigError {
    ConfigError::InvalidValue {
        origin: values.origin(flag),
        value: value.to_owned(),
        expected: expected.to_owned(),
    }
}

pub(super) fn require(condition: bool, message: &str) -> Result<(), ConfigError> {
    condition
        .then_some(())
        .ok_or_else(|| ConfigError::Invalid(message.to_owned()))
}

/// Returns the certificate and the key that two flags name.
pub(super) fn identity(
    values: &Values,
    certificate: &str,
    key: &str,
) -> Result<Option<Identity>, ConfigError> {
    let paths = [certificate, key].map(|flag| optional_path(values.string(flag)));
    require(
        paths[0].is_some() == paths[1].is_some(),
        &format!("--{certificate} and --{key} must be set together"),
    )?;
    let [certificate, key] = paths;
    Ok(certificate
        .zip(key)
        .map(|(certificate, key)| Identity { certificate, key }))
}

/// Returns the URL that `--secure-port` and `--bind-address` describe, if they are set.
pub(super) fn secure_url(values: &Values) -> Result<Option<String>, ConfigError> {
    if !values.is_set("secure-port") {
        require(
            !values.is_set("bind-address"),
            "--bind-address requires --secure-port",
        )?;
        return Ok(None);
    }
    require(
        !values.is_set("listen-api-urls"),
        "--secure-port and --listen-api-urls cannot be set together",
    )?;
    let text = values.string("bind-address");
    let address = text
        .parse()
        .map_err(|_| invalid_value(values, "bind-address", text, "an IP address"))?;
    Ok(Some(format!(
        "https://{}",
        SocketAddr::new(address, values.number("secure-port"))
    )))
}

pub(super) fn advertise_address(values: &Values) -> Result<Option<IpAddr>, ConfigError> {
    let text = values.string("advertise-address");
    match text.parse::<IpAddr>() {
        _ if text.is_empty() => Ok(None),
        Ok(address) if !address.is_loopback() && !address.is_unspecified() => Ok(Some(address)),
        _ => Err(invalid_value(
            values,
            "advertise-address",
            text,
            "an IP address that other machines can reach",
        )),
    }
}

/// Parses `--request-timeout`.
pub(super) fn request_timeout(values: &Values) -> Result<std::time::Duration, ConfigError> {
    let timeout = Some(values.duration("request-timeout")).filter(|timeout| !timeout.is_zero());
    timeout
        .ok_or_else(|| ConfigError::Invalid("--request-timeout must be greater than 0".to_owned()))
}

/// Parses `--http2-max-streams-per-connection`. A connection keeps memory for the most streams that it ever had.
pub(super) fn max_concurrent_streams(values: &Values) -> u32 {
    match values.number("http2-max-streams-per-connection") {
        0 => 128,
        streams => streams,
    }
}

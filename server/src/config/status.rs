//! The command line of `holdfast status`.

use std::time::Duration;

use holdfast_net::tls::Settings;

use super::{Asked, ConfigError, Invocation, Values, flags, help, tls};

/// The options of `holdfast status`.
#[derive(Clone, Debug)]
pub struct StatusOptions {
    /// Whom to ask: URLs.
    pub endpoints: Vec<String>,
    /// How to connect with TLS, if an endpoint needs that.
    pub tls: Option<Box<Settings>>,
    /// Whether to ask these endpoints who the members are, and then all members.
    pub is_for_cluster: bool,
    /// One JSON object instead of a table.
    pub json: bool,
    /// How long an answer may take.
    pub timeout: Duration,
}

/// Reads what follows `holdfast status`.
pub(super) fn read(arguments: &[String]) -> Result<Invocation, ConfigError> {
    let mut values = Values::new(flags::STATUS);
    if values.read_arguments(arguments)? == Asked::Help {
        return Ok(Invocation::Print(help::status()));
    }
    let endpoints = values.list("endpoints");
    let endpoints = endpoints.iter().map(|text| endpoint(&values, text));
    let endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;
    if endpoints.is_empty() {
        return Err(ConfigError::Invalid(
            "--endpoints must name at least one address".to_owned(),
        ));
    }
    let timeout = values.duration("timeout");
    if timeout.is_zero() {
        return Err(ConfigError::Invalid(
            "--timeout must be greater than 0".to_owned(),
        ));
    }
    Ok(Invocation::Status(StatusOptions {
        tls: tls::command(&values, &endpoints)?.map(Box::new),
        endpoints,
        is_for_cluster: values.boolean("cluster"),
        json: values.boolean("json"),
        timeout,
    }))
}

/// An endpoint as a URL. As with etcdctl, one without a scheme uses TLS if there are certificates.
pub(super) fn endpoint(values: &Values, text: &str) -> Result<String, ConfigError> {
    let (scheme, address) = match text.split_once("://") {
        Some((scheme @ ("http" | "https"), address)) => (scheme, address),
        _ if tls::has_certificates(values) => ("https", text),
        _ => ("http", text),
    };
    let address = address.trim_end_matches('/');
    let is_address = address.parse::<http::uri::Authority>().is_ok_and(|parsed| {
        !parsed.host().is_empty() && parsed.port_u16().is_some() && !address.contains('@')
    });
    if !is_address {
        return Err(ConfigError::Invalid(format!(
            "--endpoints: expected addresses such as 127.0.0.1:2379, found {text:?}"
        )));
    }
    Ok(format!("{scheme}://{address}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Invocation, ConfigError> {
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        super::read(&words)
    }

    #[test]
    fn endpoints_are_written_with_or_without_a_scheme() {
        let Ok(Invocation::Status(options)) =
            read("--endpoints http://a:1,[::1]:2/ --cluster --json")
        else {
            panic!()
        };
        assert_eq!(options.endpoints, ["http://a:1", "http://[::1]:2"]);
        assert!(options.is_for_cluster && options.json);
        let Ok(Invocation::Status(options)) = read("") else {
            panic!()
        };
        assert_eq!(options.endpoints, ["http://127.0.0.1:2379"]);
        assert!(options.tls.is_none());
        assert!(matches!(read("--help"), Ok(Invocation::Print(_))));
    }

    #[test]
    fn endpoints_use_tls_if_their_scheme_says_so_or_if_there_are_certificates() {
        for (line, endpoints, has_tls) in [
            ("--endpoints https://a:1", "https://a:1", true),
            ("--endpoints a:1 --cacert /ca.pem", "https://a:1", true),
            (
                "--endpoints a:1,http://b:1 --cert /c.pem --key /k.pem",
                "https://a:1,http://b:1",
                true,
            ),
            (
                "--endpoints http://a:1 --cacert /ca.pem",
                "http://a:1",
                false,
            ),
        ] {
            let Ok(Invocation::Status(options)) = read(line) else {
                panic!("{line}")
            };
            assert_eq!(options.endpoints.join(","), endpoints);
            assert_eq!(options.tls.is_some(), has_tls, "{line}");
        }
    }

    #[test]
    fn invalid_endpoints_and_timeouts_are_refused() {
        for (line, expected) in [
            ("--endpoints a", "such as 127.0.0.1:2379, found \"a\""),
            ("--endpoints a:b", "such as"),
            ("--endpoints unix://a:1", "such as"),
            ("--cert /c.pem", "--cert and --key belong together"),
            ("--endpoints=", "at least one"),
            ("--timeout 0s", "greater than 0"),
            ("a:1", "not a valid flag"),
        ] {
            let Err(error) = read(line) else {
                panic!("{line}")
            };
            assert!(error.to_string().contains(expected), "{line}: {error}");
        }
    }
}

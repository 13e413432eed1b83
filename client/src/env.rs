//! Configuration from the environment variables of etcdctl.

use std::env;
use std::time::Duration;

use crate::client::Client;
use crate::error::{Error, ErrorKind};
use crate::options::{Endpoints, Options};

/// Settings that change whom the client trusts or connects to, and that it does not implement.
const UNSUPPORTED: [&str; 2] = ["ETCDCTL_INSECURE_SKIP_TLS_VERIFY", "ETCDCTL_DISCOVERY_SRV"];

fn variable(name: &str) -> Option<String> {
    let value = env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

impl Client {
    /// Connects to the cluster that etcdctl would: see [`Endpoints::from_env`] and [`Options::from_env`].
    ///
    /// # Errors
    /// See [`Options::from_env`] and [`Options::connect`].
    pub async fn from_env() -> Result<Client, Error> {
        let options = Options::from_env().await?;
        options.connect(Endpoints::from_env()).await
    }
}

impl Endpoints {
    /// Reads `ETCDCTL_ENDPOINTS`. The default is `127.0.0.1:2379`.
    pub fn from_env() -> Endpoints {
        let endpoints = variable("ETCDCTL_ENDPOINTS");
        endpoints.as_deref().unwrap_or("127.0.0.1:2379").into()
    }
}

impl Options {
    /// Reads the environment variables of etcdctl.
    ///
    /// | Variable | Option |
    /// |---|---|
    /// | `ETCDCTL_CACERT` | the file for [`ca_certificate`](Options::ca_certificate) |
    /// | `ETCDCTL_CERT`, `ETCDCTL_KEY` | the files for [`identity`](Options::identity) |
    /// | `ETCDCTL_USER` (`name` or `name:password`), `ETCDCTL_PASSWORD` | [`password`](Options::password) |
    /// | `ETCDCTL_AUTH_JWT_TOKEN` | [`token`](Options::token) |
    /// | `ETCDCTL_DIAL_TIMEOUT` | [`connect_timeout`](Options::connect_timeout) |
    /// | `ETCDCTL_COMMAND_TIMEOUT` | [`request_timeout`](Options::request_timeout) |
    /// | `ETCDCTL_KEEPALIVE_TIME` | [`keep_alive`](Options::keep_alive) |
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if a value is invalid, a file cannot be read, or `ETCDCTL_INSECURE_SKIP_TLS_VERIFY` or
    /// `ETCDCTL_DISCOVERY_SRV` is set.
    pub async fn from_env() -> Result<Options, Error> {
        from_variables(variable).await
    }
}

async fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Result<Options, Error> {
    let invalid = |message: &str| Error::new(ErrorKind::Config, message);
    for name in UNSUPPORTED {
        if variable(name).is_some_and(|value| !matches!(&*value, "false" | "0")) {
            return Err(invalid(&format!("{name} is not supported: unset it")));
        }
    }
    let mut options = Options::new();
    if let Some(path) = variable("ETCDCTL_CACERT") {
        options = options.ca_certificate(read("ETCDCTL_CACERT", &path).await?);
    }
    match (variable("ETCDCTL_CERT"), variable("ETCDCTL_KEY")) {
        (Some(certificate), Some(key)) => {
            let certificate = read("ETCDCTL_CERT", &certificate).await?;
            options = options.identity(certificate, read("ETCDCTL_KEY", &key).await?);
        }
        (None, None) => {}
        _ => return Err(invalid("set both ETCDCTL_CERT and ETCDCTL_KEY, or neither")),
    }
    if let Some(user) = variable("ETCDCTL_USER") {
        options = match (variable("ETCDCTL_PASSWORD"), user.split_once(':')) {
            (Some(password), _) => options.password(user, password),
            (None, Some((name, password))) => options.password(name, password),
            (None, None) => return Err(invalid("ETCDCTL_USER is set without ETCDCTL_PASSWORD")),
        };
    } else if let Some(token) = variable("ETCDCTL_AUTH_JWT_TOKEN") {
        options = options.token(token);
    }
    type Setter = fn(Options, Duration) -> Options;
    let durations: [(&str, Setter); 3] = [
        ("ETCDCTL_DIAL_TIMEOUT", Options::connect_timeout),
        ("ETCDCTL_COMMAND_TIMEOUT", Options::request_timeout),
        ("ETCDCTL_KEEPALIVE_TIME", Options::keep_alive),
    ];
    for (name, set) in durations {
        if let Some(value) = variable(name) {
            let duration = humantime::parse_duration(&value).map_err(|error| {
                invalid(&format!("{name} must be a duration such as 5s")).with_source(error)
            })?;
            options = set(options, duration);
        }
    }
    Ok(options)
}

async fn read(name: &str, path: &str) -> Result<Vec<u8>, Error> {
    tokio::fs::read(path).await.map_err(|error| {
        Error::new(ErrorKind::Config, format!("failed to read {name} ({path})")).with_source(error)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn parse(variables: &[(&str, &str)]) -> Result<Options, Error> {
        from_variables(|name| {
            let found = variables
                .iter()
                .find(|(key, _)| name == format!("ETCDCTL_{key}"));
            found.map(|(_, value)| (*value).to_owned())
        })
        .await
    }

    #[tokio::test]
    async fn variables_become_options() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "pem").unwrap();
        let path = file.path().to_str().unwrap();
        let options = parse(&[
            ("CACERT", path),
            ("CERT", path),
            ("KEY", path),
            ("USER", "ann:a:b"),
            ("COMMAND_TIMEOUT", "1m30s"),
            ("DIAL_TIMEOUT", "500ms"),
            ("INSECURE_SKIP_TLS_VERIFY", "false"),
        ])
        .await;
        let expected = Options::new()
            .ca_certificate("pem")
            .identity("pem", "pem")
            .password("ann", "a:b")
            .request_timeout(Duration::from_secs(90))
            .connect_timeout(Duration::from_millis(500));
        assert_eq!(options.unwrap(), expected);
    }

    #[tokio::test]
    async fn invalid_variables_are_named() {
        for (name, value) in [
            ("CACERT", "/nonexistent"),
            ("CERT", "without a key"),
            ("USER", "ann"),
            ("DIAL_TIMEOUT", "5"),
            ("INSECURE_SKIP_TLS_VERIFY", "true"),
        ] {
            let error = parse(&[(name, value)]).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Config);
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}

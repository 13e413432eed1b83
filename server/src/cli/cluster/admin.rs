//! `holdfast token` and `holdfast rotate`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use serde::de::DeserializeOwned;

use super::setup::join_command;
use super::{LocalMember, Result, block_on, print};
use crate::cli::format::{Align, table};
use crate::config::{Config, syntax};
use crate::managed::client::Client;
use crate::managed::protocol::Request;
use crate::managed::token::Token;
use crate::pki::authority::unix_time;
use crate::shell;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token, and print the command that joins the cluster with it
    ///
    /// A token serves any number of joins, and gives full control of the cluster.
    Create {
        /// How long the token is valid
        #[arg(long, default_value = "24h", value_parser = parse_ttl)]
        ttl: Duration,
        #[command(flatten)]
        member: LocalMember,
    },
    /// List the valid tokens
    List {
        #[command(flatten)]
        member: LocalMember,
    },
    /// Revoke a token. Members that have joined with it are not affected
    Revoke {
        /// The token, or its ID
        token: String,
        #[command(flatten)]
        member: LocalMember,
    },
}

fn parse_ttl(text: &str) -> Result<Duration, &'static str> {
    syntax::parse_duration(text).ok_or("expected a duration such as 30m or 24h")
}

/// Replace the CAs or the token signing key, without downtime
///
/// The first call makes the new key the active one, while the old one stays trusted. Once all clients
/// have new certificates or tokens, call it again with --finish.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RotateArgs {
    /// What to replace
    what: Rotated,
    /// Stop trusting the old key
    #[arg(long)]
    finish: bool,
    #[command(flatten)]
    member: LocalMember,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Rotated {
    /// The CAs of the Kubernetes API, of etcd clients and of peers
    Ca,
    /// The key that signs service account tokens
    SigningKey,
}

pub(super) fn call<T: DeserializeOwned>(config: &Config, request: &Request) -> Result<T> {
    let call = async {
        Client::admin(&config.join_url(), &config.layout())?
            .call(request)
            .await
    };
    block_on(async { Ok(call.await.map_err(|failure| failure.message)?) })
}

pub(super) fn token(command: &TokenCommand) -> Result {
    match command {
        TokenCommand::Create { ttl, member } => {
            let config = member.config()?;
            let token: String = call(
                &config,
                &Request::CreateToken {
                    ttl_seconds: ttl.as_secs(),
                },
            )?;
            print(&join_command(&config, &token.parse()?))
        }
        TokenCommand::List { member } => {
            let tokens: BTreeMap<String, i64> = call(&member.config()?, &Request::ListTokens)?;
            let valid = tokens
                .into_iter()
                .filter(|(_, expires)| *expires > unix_time(SystemTime::now()));
            let rows: Vec<_> = valid
                .map(|(id, expires)| {
                    vec![
                        id,
                        Timestamp::from_second(expires)
                            .unwrap_or(Timestamp::MAX)
                            .to_string(),
                    ]
                })
                .collect();
            print(&table(&[("ID", Align::Left), ("EXPIRES", Align::Left)], &rows).join("\n"))
        }
        TokenCommand::Revoke { token, member } => {
            let id = token
                .parse()
                .map_or_else(|_| token.clone(), |token: Token| token.id);
            call::<()>(&member.config()?, &Request::RevokeToken { id: id.clone() })?;
            print(&format!("Revoked token {id}."))
        }
    }
}

pub(super) fn rotate(args: &RotateArgs) -> Result {
    let (config, finish) = (args.member.config()?, args.finish);
    let (request, name, advice) = match args.what {
        Rotated::Ca => (
            Request::RotateCa { finish },
            "ca",
            "All members are switching to the new CAs. Replace all copies of admin.kubeconfig and of the certificates, \
             and all certificates that the old CAs have signed",
        ),
        Rotated::SigningKey => (
            Request::RotateSigningKey { finish },
            "signing-key",
            "New tokens are signed with the new key. Wait until pods have reloaded theirs, which takes up to an hour, and \
             replace tokens that were issued by hand",
        ),
    };
    call::<()>(&config, &request)?;
    if finish {
        return print("The old key is no longer trusted. Take a new backup.");
    }
    let data_dir = shell::path(&config.store.data_dir);
    print(&format!(
        "{advice}. Then run:\n\n  {} rotate {name} --finish --data-dir {data_dir}",
        shell::program()
    ))
}

//! `holdfast snapshot restore`: creates a data directory from a snapshot file.

use std::path::PathBuf;

use holdfast_net::url::check_peer;
use holdfast_store::backup::restore::Options;
use holdfast_store::backup::{BackupError, restore};
use holdfast_store::config::Config;

use super::reporter;
use crate::cli::usage_error;
use crate::config::{self, optional_path, syntax};

#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    /// The snapshot file
    file: PathBuf,
    /// The new data directory, which must be missing or empty [default: NAME.etcd]
    #[arg(long)]
    data_dir: Option<String>,
    /// The WAL directory, if it is not inside the data directory
    #[arg(long)]
    wal_dir: Option<String>,
    /// The member's name
    #[arg(long, default_value = "default")]
    name: String,
    /// All members of the new cluster, as name=url,... [default: only this member]
    #[arg(long)]
    initial_cluster: Option<String>,
    /// Gives clusters with the same URLs different cluster IDs
    #[arg(long, default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// This member's peer URLs, from which its ID is derived
    #[arg(long, default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: String,
    /// Accept a file with a missing or wrong digest, such as a copy of member/snap/db
    #[arg(long)]
    pub(super) skip_hash_check: bool,
    #[command(flatten)]
    pub(super) bump: BumpArgs,
    /// No effect: the database is not memory-mapped
    #[arg(long)]
    initial_memory_map_size: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct BumpArgs {
    /// Increase the revision by this amount. By default, a backup and Kubernetes data are bumped by 10^9 or more, and marked compacted
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..))]
    pub(in crate::cli) bump_revision: Option<i64>,
    /// Mark all revisions up to the bumped one as compacted; requires --bump-revision
    #[arg(long)]
    mark_compacted: bool,
}

impl BumpArgs {
    pub(in crate::cli) fn check(&self) -> Result<(), clap::Error> {
        if self.bump_revision.is_some_and(|bump| bump > 0) != self.mark_compacted {
            return Err(usage_error(
                "--bump-revision and --mark-compacted must be set together",
            ));
        }
        Ok(())
    }
}

impl RestoreArgs {
    /// Validates the flags and returns the configuration of the new member.
    pub(super) fn config(&self) -> Result<Config, clap::Error> {
        self.bump.check()?;
        let path = |path: &Option<String>| path.as_deref().and_then(optional_path);
        let initial_cluster = self.initial_cluster.as_deref().unwrap_or_default();
        let config = Config {
            name: self.name.clone(),
            data_dir: path(&self.data_dir).unwrap_or_else(|| config::default_data_dir(&self.name)),
            wal_dir: path(&self.wal_dir),
            initial_advertise_peer_urls: syntax::parse_advertised_urls(
                &self.initial_advertise_peer_urls,
                check_peer,
            )
            .map_err(|error| usage_error(format!("--initial-advertise-peer-urls: {error}")))?,
            initial_cluster: syntax::parse_initial_cluster(initial_cluster)
                .map_err(|error| usage_error(format!("--initial-cluster: {error}")))?,
            initial_cluster_token: self.initial_cluster_token.clone(),
            ..Config::default()
        };
        // Check this now rather than after a long import.
        config.initial_members().map_err(usage_error)?;
        Ok(config)
    }
}

pub(super) fn run(args: &RestoreArgs, config: &Config) -> Result<(), BackupError> {
    let options = Options {
        skips_hash_check: args.skip_hash_check,
        bump_revision: args.bump.bump_revision,
    };
    restore::restore(&args.file, config, options, &mut reporter())
}

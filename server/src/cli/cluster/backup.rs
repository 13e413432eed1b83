//! `holdfast backup` and `holdfast restore`. A backup is a tar archive, encrypted with age.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, IsTerminal as _, Read as _};
use std::iter;
use std::path::{self, Path, PathBuf};
use std::time::{Duration, SystemTime};

use age::secrecy::SecretString;
use holdfast_net::dialer::Dialer;
use holdfast_net::tls::Tls;
use holdfast_store::backup::restore;
use holdfast_store::backup::restore::Options;
use holdfast_store::data_dir;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tempfile::{NamedTempFile, TempDir};

use super::init::{create, first_member_settings};
use super::setup::{MemberArgs, Settings};
use super::{LocalMember, Result, admin, block_on, note, print};
use crate::cli::format::format_bytes;
use crate::cli::snapshot::{self, restore::BumpArgs};
use crate::managed::files;
use crate::managed::protocol::Request;
use crate::managed::state::ClusterState;
use crate::probe::{Endpoint, is_listening};

/// scrypt then needs 256 MiB. By default, age would adapt this to the speed of the machine.
const WORK_FACTOR: u8 = 18;
const MAX_WORK_FACTOR: u8 = 22;
const MIN_PASSPHRASE_LENGTH: usize = 8;
const MEMBER_LIST_TIMEOUT: Duration = Duration::from_secs(10);

const MANIFEST: &str = "cluster.json";
const SNAPSHOT: &str = "snapshot.db";

/// All that a cluster needs besides its data.
#[derive(Serialize, Deserialize)]
struct Manifest {
    state: ClusterState,
    serves_kubernetes: bool,
    encryption_config: Option<String>,
    settings: Settings,
    /// The IDs of the cluster, and of those that it has superseded.
    #[serde(default)]
    cluster_ids: Vec<u64>,
    /// A peer URL of each voter.
    #[serde(default)]
    peer_urls: Vec<String>,
}

/// Save the data, the CAs and the keys of a cluster in one encrypted file
///
/// Run it on any member that is up. `holdfast restore` needs only this file and its passphrase.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct BackupArgs {
    /// The file to write
    file: PathBuf,
    #[command(flatten)]
    passphrase: PassphraseArgs,
    #[command(flatten)]
    member: LocalMember,
}

/// Create a cluster from a backup, and print the command that joins it
///
/// Run it on one machine, at any address, and join the others. The CAs are kept, so existing
/// credentials stay valid. The revision is raised and marked compacted, so that clients list again.
///
/// Fence the old cluster first: wipe its members or keep them off, and remove them from DNS and the
/// load balancer. Two old members that reach each other still accept writes.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RestoreArgs {
    /// The file that `holdfast backup` wrote
    file: PathBuf,
    #[command(flatten)]
    passphrase: PassphraseArgs,
    #[command(flatten)]
    member: MemberArgs,
    #[command(flatten)]
    bump: BumpArgs,
    /// Restore even though a majority of the old members is running. They are then left alone
    #[arg(long)]
    force: bool,
}

#[derive(Debug, clap::Args)]
struct PassphraseArgs {
    /// Read the passphrase from this file [default: $HOLDFAST_PASSPHRASE, or a prompt]
    #[arg(long)]
    passphrase_file: Option<PathBuf>,
}

impl PassphraseArgs {
    fn read(&self, is_new: bool) -> Result<SecretString> {
        let passphrase = match (&self.passphrase_file, std::env::var("HOLDFAST_PASSPHRASE")) {
            (Some(path), _) => {
                let text = fs::read_to_string(path)
                    .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
                text.trim_end_matches(['\r', '\n']).to_owned()
            }
            (None, Ok(passphrase)) => passphrase,
            (None, Err(_)) if io::stdin().is_terminal() => {
                let passphrase = rpassword::prompt_password("Passphrase: ")?;
                if is_new && passphrase != rpassword::prompt_password("Again: ")? {
                    return Err("the passphrases differ".into());
                }
                passphrase
            }
            (None, Err(_)) => {
                return Err(
                    "a passphrase is needed; pass --passphrase-file or set HOLDFAST_PASSPHRASE"
                        .into(),
                );
            }
        };
        if is_new && passphrase.chars().count() < MIN_PASSPHRASE_LENGTH {
            return Err(format!(
                "the passphrase must have at least {MIN_PASSPHRASE_LENGTH} characters"
            )
            .into());
        }
        Ok(passphrase.into())
    }
}

/// Returns the directory of a path. Temporary files go there, because they may be too large for `/tmp`.
fn parent(path: &Path) -> Result<PathBuf> {
    Ok(path::absolute(path)?
        .parent()
        .ok_or("the path has no directory")?
        .to_owned())
}

pub(super) fn backup(args: &BackupArgs) -> Result {
    let config = args.member.config()?;
    let layout = config.layout();
    let mut recipient = age::scrypt::Recipient::new(args.passphrase.read(true)?);
    recipient.set_work_factor(WORK_FACTOR);
    let directory = parent(&args.file)?;
    let unwritable = |error: io::Error| format!("cannot write to {}: {error}", directory.display());
    if let Ok(existing) = File::open(&args.file)
        && existing.metadata()?.len() > 0
        && age::Decryptor::new(existing).is_err()
    {
        return Err(format!(
            "{} exists, and is not a backup; choose another name",
            args.file.display()
        )
        .into());
    }
    // The file has no name, so an interrupted backup leaves nothing unencrypted behind.
    let mut snapshot = tempfile::tempfile_in(&directory).map_err(unwritable)?;
    let (endpoint, tls) = (
        &config.store.advertise_client_urls[0],
        layout.etcd_pki().client_settings("client"),
    );
    // This call is a linearizable read, so the snapshot after it has all acknowledged writes.
    let barrier = admin::call::<IgnoredAny>(&config, &Request::ListTokens);
    snapshot::save::download(endpoint, Some(&tls), &mut snapshot, Path::new(SNAPSHOT))?;
    if barrier.is_err() {
        note(
            "Warning: this member cannot reach a quorum, so the backup may lack the latest writes.",
        );
    }
    let members = block_on(async {
        let mut endpoint = Endpoint::new(
            endpoint,
            &Dialer::new(Some(Tls::open(tls)?)),
            MEMBER_LIST_TIMEOUT,
        );
        Ok(endpoint
            .members()
            .await
            .map_err(|error| format!("cannot list the members: {error}"))?)
    })?;
    let voters = members.into_iter().filter(|member| !member.is_learner);
    // The keys are read after the snapshot, so that they are not older.
    let manifest = serde_json::to_vec(&Manifest {
        state: files::load(&layout)?,
        serves_kubernetes: !config.listen_api_urls.is_empty(),
        encryption_config: config
            .encryption_config
            .as_ref()
            .map(fs::read_to_string)
            .transpose()?,
        cluster_ids: data_dir::lineage(&layout.data_dir)?,
        peer_urls: voters
            .filter_map(|member| member.peer_urls.into_iter().next())
            .collect(),
        settings: config.cluster_settings.iter().cloned().collect(),
    })?;

    let output = NamedTempFile::new_in(&directory).map_err(unwritable)?;
    let encryptor = age::Encryptor::with_recipients(iter::once(&recipient as _))?;
    let write = || {
        let mut archive =
            tar::Builder::new(encryptor.wrap_output(BufWriter::new(output.as_file()))?);
        let mut header = tar::Header::new_gnu();
        header.set_size(manifest.len() as u64);
        header.set_mode(0o600);
        archive.append_data(&mut header, MANIFEST, &manifest[..])?;
        archive.append_file(SNAPSHOT, &mut snapshot)?;
        archive.into_inner()?.finish()?.into_inner()?.sync_all()
    };
    write().map_err(unwritable)?;
    let size = output.persist(&args.file)?.metadata()?.len();
    File::open(&directory)?.sync_all()?;
    print(&format!(
        "Saved {} ({}). Keep it and its passphrase on another machine.",
        args.file.display(),
        format_bytes(size)
    ))
}

pub(super) fn restore(args: &RestoreArgs) -> Result {
    if let Err(error) = args.bump.check() {
        error.exit();
    }
    let member = args.member.check(None)?;
    let file = File::open(&args.file)
        .map_err(|error| format!("cannot open {}: {error}", args.file.display()))?;
    let decryptor = age::Decryptor::new_buffered(BufReader::new(file)).map_err(|_| {
        format!(
            "{} is not from `holdfast backup`; for a snapshot, use `holdfast snapshot restore`",
            args.file.display()
        )
    })?;
    let mut identity = age::scrypt::Identity::new(args.passphrase.read(false)?);
    identity.set_max_work_factor(MAX_WORK_FACTOR);
    let decrypted = decryptor
        .decrypt(iter::once(&identity as _))
        .map_err(|_| "the passphrase is wrong, or the backup is damaged")?;
    note(
        "Members of the old cluster must stay off: two of them that reach each other still accept writes.",
    );
    note("Decrypting the backup.");
    member.begin()?;
    let staging = TempDir::with_prefix_in("restoring-", &member.layout.data_dir)?;
    let snapshot_path = staging.path().join(SNAPSHOT);
    let mut snapshot = File::create(&snapshot_path)?;
    let mut manifest = Vec::new();
    let extract = || {
        for entry in tar::Archive::new(decrypted).entries()? {
            let mut entry = entry?;
            match entry.path()?.to_str() {
                Some(MANIFEST) => drop(entry.read_to_end(&mut manifest)?),
                Some(SNAPSHOT) => drop(io::copy(&mut entry, &mut snapshot)?),
                _ => return Err(io::Error::other("it has an unknown file")),
            }
        }
        Ok(serde_json::from_slice::<Manifest>(&manifest)?)
    };
    let mut manifest = { extract }()
        .map_err(|error| format!("cannot extract the backup, which may be damaged: {error}"))?;

    // Its members would stop if this one told them that they are superseded.
    let running: Vec<_> = manifest
        .peer_urls
        .iter()
        .map(String::as_str)
        .filter(|url| is_listening(url))
        .collect();
    if running.len() > manifest.peer_urls.len() / 2 {
        if !args.force {
            return Err(format!(
                "the cluster of this backup seems to be running, at {}. To add this machine to it, use `holdfast join`. \
                 To replace it, stop its members first. To create a separate copy, pass --force",
                running.join(" and ")
            )
            .into());
        }
        manifest.cluster_ids.clear();
    }

    let settings = first_member_settings(&member, manifest.settings, manifest.serves_kubernetes);
    let options = Options {
        skips_hash_check: false,
        bump_revision: Some(
            args.bump
                .bump_revision
                .unwrap_or_else(|| restore::revision_bump(SystemTime::now())),
        ),
    };
    // The store restores only into an empty directory.
    let mut store = member.config(&settings)?.store;
    store.data_dir = staging.path().join("data");
    restore::restore(&snapshot_path, &store, options, &mut snapshot::reporter())?;
    data_dir::supersede(&store.data_dir, &manifest.cluster_ids)?;
    fs::rename(
        store.data_dir.join("member"),
        member.layout.data_dir.join("member"),
    )?;
    drop(snapshot);
    staging.close()?;
    manifest.state.members.clear();
    manifest.state.tokens.clear();
    manifest.state.advance(SystemTime::now());
    create(
        &args.member,
        &member,
        &settings,
        manifest.state,
        manifest.encryption_config.as_deref(),
    )
}

//! Prepares the data directory of a new member, and starts the member.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::{Result, block_on, note, print};
use crate::config::Config;
use crate::config::layout::{Layout, SYSTEM_CLIENT_DIR, SYSTEM_DATA_DIR};
use crate::managed::state::ClusterState;
use crate::managed::token::Token;
use crate::managed::{client, files};
use crate::pki::kubeconfig::Credentials;
use crate::pki::write_if_changed;
use crate::{serve, shell};

const UNIT: &str = "holdfast.service";

/// An address that is never assigned. The route to it is the default route.
const DOCUMENTATION_ADDRESS: SocketAddr =
    SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1)), 9);

/// The entries of a config file.
pub(super) type Settings = BTreeMap<String, String>;

#[derive(Debug, clap::Args)]
pub(super) struct MemberArgs {
    /// The member's name [default: the host name]
    #[arg(long)]
    name: Option<String>,
    /// The IP address of this machine at which others reach it [default: detected]
    #[arg(long)]
    address: Option<IpAddr>,
    /// The data directory [default: /var/lib/holdfast for root, otherwise ./default.etcd]
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// The port of the Kubernetes API and for joins
    #[arg(long, default_value_t = 6443, value_parser = clap::value_parser!(u16).range(1..))]
    api_port: u16,
    /// The port for etcd clients
    #[arg(long, default_value_t = 2379, value_parser = clap::value_parser!(u16).range(1..))]
    client_port: u16,
    /// The port for other members
    #[arg(long, default_value_t = 2380, value_parser = clap::value_parser!(u16).range(1..))]
    peer_port: u16,
    /// Put any flag of the node into the config file, such as quota-backend-bytes=8589934592; can be repeated
    #[arg(long, value_name = "FLAG=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
    /// Run the member in this process, even if the systemd unit is installed
    #[arg(long)]
    foreground: bool,
    /// Only prepare the data directory
    #[arg(long, conflicts_with = "foreground")]
    no_start: bool,
}

fn parse_setting(text: &str) -> Result<(String, String), String> {
    let (flag, value) = text
        .trim_start_matches('-')
        .split_once('=')
        .ok_or("expected FLAG=VALUE")?;
    Ok((flag.to_owned(), value.to_owned()))
}

/// A member that is about to be created.
pub(super) struct NewMember<'a> {
    args: &'a MemberArgs,
    pub(super) name: String,
    address: IpAddr,
    pub(super) layout: Layout,
}

impl MemberArgs {
    pub(super) fn layout(&self) -> Layout {
        let default = match rustix::process::geteuid().is_root() {
            true => SYSTEM_DATA_DIR,
            false => "default.etcd",
        };
        Layout::new(self.data_dir.as_deref().unwrap_or(Path::new(default)))
    }

    /// Checks that a member can be created, without changing anything. `towards` is the address of another member.
    pub(super) fn check(&self, towards: Option<SocketAddr>) -> Result<NewMember<'_>> {
        let layout = self.layout();
        check_unused(&layout)?;
        let host_name = || {
            rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned()
        };
        let name = self.name.clone().unwrap_or_else(host_name);
        if name.is_empty()
            || !name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        {
            return Err(format!(
                "{name:?} is not a valid name; pass a --name of letters, digits, dots and dashes"
            )
            .into());
        }
        let address = self
            .address
            .or_else(|| source_address(towards.unwrap_or(DOCUMENTATION_ADDRESS)));
        let address = address.filter(|address| !address.is_unspecified());
        let address = address.ok_or(
            "cannot tell at which IP address others reach this machine; pass it with --address",
        )?;
        let mut listeners = Vec::new();
        for (port, flag) in [
            (self.api_port, "api"),
            (self.client_port, "client"),
            (self.peer_port, "peer"),
        ] {
            let socket = SocketAddr::new(address, port);
            listeners.push(TcpListener::bind(socket).map_err(|error| match error.kind() {
                ErrorKind::AddrNotAvailable => format!("{address} is not an address of this machine; pass another --address"),
                _ => format!("cannot listen on {socket}: {error}; stop what uses it, or pass another --{flag}-port"),
            })?);
        }
        let member = NewMember {
            args: self,
            name,
            address,
            layout,
        };
        member.config(&member.settings(Settings::new(), crate::config::HAS_KUBERNETES))?;
        Ok(member)
    }

    /// Starts the member of a data directory. In the foreground, this returns only on failure.
    pub(super) fn start(&self, config: &Config) -> Result {
        let data_dir = &config.store.data_dir;
        if self.no_start {
            return print(&format!(
                "To start the member: {} --data-dir {}",
                shell::program(),
                shell::path(data_dir)
            ));
        }
        if self.foreground || !has_unit(data_dir) {
            note("Running the member in the foreground.");
            // The process list then shows no token.
            let error = Command::new(std::env::current_exe()?)
                .arg("--data-dir")
                .arg(data_dir)
                .env_remove("HOLDFAST_TOKEN")
                .env_remove("HOLDFAST_PASSPHRASE")
                .exec();
            return Err(format!("cannot start the member: {error}").into());
        }
        note(&format!("Starting {UNIT}."));
        block_on(async {
            let start = tokio::task::spawn_blocking(|| {
                Command::new("systemctl")
                    .args(["enable", "--now", UNIT])
                    .status()
            });
            let started = async {
                match start.await??.success() {
                    true => Ok(()),
                    false => {
                        Err(format!("{UNIT} did not start; see `journalctl -u {UNIT}`").into())
                    }
                }
            };
            let promoted = async {
                match config.store.is_joining {
                    true => client::await_promotion(config, note)
                        .await
                        .map_err(|failure| failure.message.into()),
                    false => Result::Ok(()),
                }
            };
            tokio::try_join!(started, promoted).map(drop)
        })?;
        print(&serve::banner::managed(config))
    }
}

/// Returns whether systemd can run the member of this directory.
fn has_unit(data_dir: &Path) -> bool {
    let mut cat = Command::new("systemctl");
    cat.args(["cat", UNIT])
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    data_dir == Path::new(SYSTEM_DATA_DIR)
        && Path::new("/run/systemd/system").exists()
        && cat.status().is_ok_and(|status| status.success())
}

/// Returns the address from which this machine would send to `remote`. Nothing is sent.
fn source_address(remote: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(if remote.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    })
    .ok()?;
    socket.connect(remote).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Accepts a directory that is missing, is empty, or has only what an interrupted setup has left.
fn check_unused(layout: &Layout) -> Result {
    let directory = shell::path(&layout.data_dir);
    if layout.is_initialized() {
        return Err(format!(
            "{directory} already belongs to a member, and is left as it is. To start it, run `systemctl start holdfast` or \
             `{} --data-dir {directory}`. For a new member, choose another --data-dir",
            shell::program()
        )
        .into());
    }
    let entries = entries(layout).map_err(|error| format!("cannot read {directory}: {error}"))?;
    if !entries.is_empty() && !layout.unfinished_config_file().exists() {
        return Err(format!("{directory} is not empty, and is left as it is. Move it away, or choose another --data-dir").into());
    }
    Ok(())
}

/// Returns the contents of the data directory, which may be the root of a file system.
fn entries(layout: &Layout) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(&layout.data_dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut paths = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| !path.ends_with("lost+found"));
    Ok(paths)
}

impl NewMember<'_> {
    fn url(&self, port: u16) -> String {
        format!("https://{}", SocketAddr::new(self.address, port))
    }

    pub(super) fn peer_url(&self) -> String {
        self.url(self.args.peer_port)
    }

    /// Adds this member's own entries to those of its cluster.
    pub(super) fn settings(&self, mut settings: Settings, serves_kubernetes: bool) -> Settings {
        let api_flag = if serves_kubernetes {
            "listen-api-urls"
        } else {
            "listen-join-urls"
        };
        let own = [
            ("name", self.name.clone()),
            ("managed", "true".to_owned()),
            (api_flag, self.url(self.args.api_port)),
            ("listen-client-urls", self.url(self.args.client_port)),
            ("advertise-client-urls", self.url(self.args.client_port)),
            ("listen-peer-urls", self.peer_url()),
            ("initial-advertise-peer-urls", self.peer_url()),
        ];
        settings.extend(own.map(|(flag, value)| (flag.to_owned(), value)));
        settings.extend(self.args.set.iter().cloned());
        settings
    }

    pub(super) fn config(&self, settings: &Settings) -> Result<Config> {
        Ok(Config::from_settings(&self.layout, settings)?)
    }

    /// Marks the data directory as unfinished, and deletes what an interrupted attempt has left in it.
    pub(super) fn begin(&self) -> Result {
        let (directory, marker) = (&self.layout.data_dir, self.layout.unfinished_config_file());
        // A join may have waited for a long time since the first check.
        check_unused(&self.layout)?;
        let begin = || {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(directory)?;
            // From here on, nobody else can plant a link in the directory. systemd later gives all files to the unit's
            // user, but only if the directory has another owner.
            let handle = File::open(directory)?;
            if self.layout.check_owner().is_err() {
                std::os::unix::fs::fchown(&handle, Some(0), Some(0))?;
            }
            if handle.metadata()?.uid() == rustix::process::geteuid().as_raw() {
                handle.set_permissions(Permissions::from_mode(0o700))?;
            }
            for path in entries(&self.layout)?
                .iter()
                .filter(|path| **path != marker)
            {
                match path.is_dir() {
                    true => fs::remove_dir_all(path)?,
                    false => fs::remove_file(path)?,
                }
            }
            // The old marker may be a link.
            let _ = fs::remove_file(&marker);
            File::create_new(&marker)?;
            handle.sync_all()
        };
        Ok(begin().map_err(|error| format!("cannot prepare {}: {error}", directory.display()))?)
    }

    /// Writes all files of the member, the config file last. Call [`Self::begin`] first.
    pub(super) fn write(
        &self,
        settings: &Settings,
        state: &ClusterState,
        encryption: Option<&str>,
    ) -> Result<Config> {
        let (config, layout) = (self.config(settings)?, &self.layout);
        let write = || -> Result {
            if layout.is_system() && rustix::process::geteuid().is_root() {
                write_system_client_settings(&config, state)?;
            }
            files::write(&config, state)?;
            if let Some(encryption) = encryption {
                write_if_changed(&layout.encryption_file(), encryption)?;
            }
            if let Some(path) = &config.encryption_config {
                crate::kubernetes::check_encryption_config(path)?;
            }
            let entries = settings
                .iter()
                .map(|(flag, value)| format!("{flag}: {value:?}\n"));
            let header = "# The keys are the flags in `holdfast --help`. Restart the member after a change.\n";
            let unfinished = layout.unfinished_config_file();
            write_if_changed(
                &unfinished,
                &(header.to_owned() + &entries.collect::<String>()),
            )?;
            fs::rename(unfinished, layout.config_file())?;
            Ok(File::open(&layout.data_dir)?.sync_all()?)
        };
        write()
            .map_err(|error| format!("cannot prepare {}: {error}", layout.data_dir.display()))?;
        Ok(config)
    }
}

fn write_system_client_settings(config: &Config, state: &ClusterState) -> Result {
    let directory = Path::new(SYSTEM_CLIENT_DIR);
    let write = || {
        if !directory.exists() {
            fs::create_dir_all(directory)?;
            // Whatever the umask, the unit's user must see that the files exist.
            fs::set_permissions(directory, Permissions::from_mode(0o755))?;
        }
        files::write_client_settings(config, state, directory, Credentials::Paths)
    };
    match write() {
        // A container has no unit, and keeps these files in the data directory.
        Err(error)
            if error.kind() == ErrorKind::ReadOnlyFilesystem
                && !has_unit(&config.store.data_dir) =>
        {
            Ok(())
        }
        result => {
            Ok(result.map_err(|error| format!("cannot write to {SYSTEM_CLIENT_DIR}: {error}"))?)
        }
    }
}

/// Returns the command with which another machine joins.
pub(super) fn join_command(config: &Config, token: &Token) -> String {
    format!(
        "{} join {} --token {token}",
        shell::program(),
        shell::quote(&config.join_url())
    )
}

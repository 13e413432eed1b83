//! A disk that supports power losses: an ext4 image on a loop device, shut down with `EXT4_IOC_SHUTDOWN`.
//!
//! After the shutdown all reads and writes fail, and unsynced data in the page cache is gone after the next mount. The
//! journal commit interval is five minutes, so almost nothing survives by chance. This does not model torn sectors,
//! reordered writes, or the loss of direct I/O. The simulated disk does.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};

/// How the file system is shut down: the `EXT4_GOING_FLAGS_*` constants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShutdownMode {
    /// Nothing is flushed, not even the journal, as in a power loss.
    NoLogFlush = 2,
    /// The open journal transaction is flushed, so unsynced names and sizes survive.
    LogFlush = 1,
    /// Everything is flushed, as if the kernel stopped between two writes.
    Default = 0,
}

/// Issues `EXT4_IOC_SHUTDOWN` for each input line. It stays running because Python is slow to start.
const SHUTDOWN_SCRIPT: &str = "\
import fcntl, os, struct, sys
for line in sys.stdin:
    mode, path = line.rstrip('\\n').split(' ', 1)
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    fcntl.ioctl(fd, 0x8004587D, struct.pack('I', int(mode)))
    os.close(fd)
    print('cut', flush=True)
";

/// How long a file system may stay busy after its last process has exited.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// A mounted image. Unmounted when dropped.
#[derive(Debug)]
pub(crate) struct Disk {
    image: PathBuf,
    mount: PathBuf,
    helper: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

/// Returns why power losses are unsupported on this machine, if they are.
pub(crate) fn unsupported_reason() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("only root may mount".to_owned());
    }
    let dir = match tempfile::tempdir() {
        Ok(dir) => dir,
        Err(error) => return Some(error.to_string()),
    };
    let mount = dir.path().join("probe");
    let result = Disk::new(dir.path(), &mount, 8 << 20)
        .and_then(|mut disk| disk.cut(ShutdownMode::NoLogFlush));
    result.err().map(|error| format!("{error:#}"))
}

impl Disk {
    /// Creates a sparse image of `bytes` bytes in `dir` and mounts it.
    pub(crate) fn new(dir: &Path, mount: &Path, bytes: u64) -> anyhow::Result<Disk> {
        let image = dir.join("disk.img");
        std::fs::File::create(&image)?.set_len(bytes)?;
        std::fs::create_dir(mount)?;
        run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image))?;
        let mut helper = Command::new("python3")
            .args(["-c", SHUTDOWN_SCRIPT])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start python3")?;
        let stdin = helper.stdin.take().context("stdin is not piped")?;
        let stdout = BufReader::new(helper.stdout.take().context("stdout is not piped")?);
        // If the mount fails, dropping the disk cleans up.
        let disk = Disk {
            image,
            mount: mount.to_owned(),
            helper,
            stdin,
            stdout,
        };
        disk.mount("rw")?;
        run(Command::new("chmod").arg("700").arg(mount))?;
        Ok(disk)
    }

    /// Cuts the power. Afterwards every access fails.
    pub(crate) fn cut(&mut self, mode: ShutdownMode) -> anyhow::Result<()> {
        let mode = mode as u32;
        writeln!(self.stdin, "{mode} {}", self.mount.display())?;
        let mut reply = String::new();
        self.stdout.read_line(&mut reply)?;
        ensure!(reply == "cut\n", "failed to shut down the file system");
        Ok(())
    }

    /// Restores the power: unmounts the disk once it is unused, and mounts it again, which replays the journal.
    pub(crate) fn restore(&self) -> anyhow::Result<()> {
        self.unmount()?;
        self.mount("rw")
    }

    /// Like [`Disk::restore`], but the disk is read-only afterwards.
    pub(crate) fn restore_read_only(&self) -> anyhow::Result<()> {
        // Replaying the journal requires a writable mount.
        self.restore()?;
        self.unmount()?;
        self.mount("ro")
    }

    /// Aborts the journal, as ext4 does on an error, so that all writes fail.
    pub(crate) fn abort(&self) -> anyhow::Result<()> {
        run(Command::new("mount")
            .args(["-o", "remount,abort"])
            .arg(&self.mount))
    }

    fn unmount(&self) -> anyhow::Result<()> {
        let start = Instant::now();
        while let Err(error) = run(Command::new("umount").arg(&self.mount)) {
            if start.elapsed() > UNMOUNT_TIMEOUT {
                bail!(error);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    fn mount(&self, access: &str) -> anyhow::Result<()> {
        run(Command::new("mount")
            .args(["-t", "ext4", "-o", &format!("loop,commit=300,{access}")])
            .arg(&self.image)
            .arg(&self.mount))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Best effort: a failed test must not leak a mount or a process.
        run(Command::new("umount").arg("-l").arg(&self.mount)).ok();
        self.helper.kill().ok();
        self.helper.wait().ok();
    }
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}", stderr.trim());
    Ok(())
}

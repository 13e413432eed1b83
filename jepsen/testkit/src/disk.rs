//! A small per-test file system for disk-full tests.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted ext4 image; unmounted and deleted when dropped.
pub struct Disk {
    /// Holds the image file.
    dir: tempfile::TempDir,
    mount: PathBuf,
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| error.to_string())?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!(
            "{command:?}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        ))
    }
}

impl Disk {
    /// Mounts an image of `bytes` bytes. This needs root.
    pub fn new(bytes: u64) -> Self {
        let dir = tempfile::tempdir().expect("the directory is accessible");
        let mount = dir.path().join("disk");
        Self::create(dir, mount, bytes)
    }

    /// Like [`Self::new`], but mounts at `mount`, which must not exist yet.
    pub fn at(mount: PathBuf, bytes: u64) -> Self {
        Self::create(
            tempfile::tempdir().expect("the directory is accessible"),
            mount,
            bytes,
        )
    }

    fn create(dir: tempfile::TempDir, mount: PathBuf, bytes: u64) -> Self {
        let disk = Self { dir, mount };
        let image = disk.dir.path().join("image");
        let created = File::create(&image)
            .and_then(|file| file.set_len(bytes))
            .and_then(|()| std::fs::create_dir(disk.mount()))
            .map_err(|error| error.to_string());
        let mounted = created
            .and_then(|()| {
                // Reserve nothing for root, so that all free space can be used.
                run(Command::new("mkfs.ext4")
                    .args(["-q", "-m", "0", "-E", "lazy_itable_init=0"])
                    .arg(&image))
            })
            .and_then(|()| {
                run(Command::new("mount")
                    .args(["-t", "ext4", "-o", "loop"])
                    .arg(&image)
                    .arg(disk.mount()))
            });
        mounted.expect("a full disk needs a loop mount of ext4, and root");
        disk
    }

    /// The mount point.
    pub fn mount(&self) -> PathBuf {
        self.mount.clone()
    }

    /// A data directory on the disk.
    pub fn data(&self) -> PathBuf {
        self.mount().join("data")
    }

    /// Returns the free space in bytes.
    pub fn free(&self) -> u64 {
        let stats = rustix::fs::statvfs(self.mount()).expect("statvfs succeeds");
        stats.f_bavail * stats.f_frsize
    }

    /// Writes filler files until only `bytes` bytes are free.
    pub fn fill_leaving(&self, bytes: u64) {
        let mut count = 0;
        // It takes several files to fill the disk to its last block.
        while self.free() > bytes && count < 20 {
            let file = self.mount().join(format!("filler{count}"));
            let size = (self.free() - bytes).max(4096);
            allocate(&file, size);
            count += 1;
        }
        if bytes == 0 {
            // Also use up the blocks that remain for metadata.
            let mut options = OpenOptions::new();
            let mut tail = options
                .append(true)
                .create(true)
                .open(self.mount().join("filler-tail"))
                .expect("the filler file can be created");
            while std::io::Write::write(&mut tail, &[0; 4096]).is_ok() {}
            let _ = tail.sync_all();
        }
    }

    /// Removes the files that [`Self::fill_leaving`] wrote.
    pub fn clear(&self) {
        for entry in std::fs::read_dir(self.mount())
            .expect("the directory is accessible")
            .flatten()
        {
            if entry.file_name().to_string_lossy().starts_with("filler") {
                std::fs::remove_file(entry.path()).expect("the filler file can be removed");
            }
        }
    }
}

fn allocate(path: &Path, bytes: u64) {
    let file = File::create(path).expect("the filler file can be created");
    let flags = rustix::fs::FallocateFlags::empty();
    // Slightly less space may be available than statvfs reports.
    let mut bytes = bytes;
    while rustix::fs::fallocate(&file, flags, 0, bytes).is_err() && bytes > 4096 {
        bytes = bytes / 16 * 15;
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Best effort: a test that failed must not leave a mount behind.
        run(Command::new("umount").arg("-l").arg(self.mount())).ok();
    }
}

//! A disk for one test, which can be filled.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted ext4 image; unmounted and deleted when dropped.
pub struct Disk {
    /// The folder of the image.
    folder: tempfile::TempDir,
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
    /// None if mounting is not allowed; prints why.
    pub fn new(bytes: u64) -> Option<Self> {
        let folder = tempfile::tempdir().expect("a folder");
        let mount = folder.path().join("disk");
        Self::made(folder, mount, bytes)
    }

    /// The same, mounted at a folder that does not exist yet.
    pub fn at(mount: PathBuf, bytes: u64) -> Option<Self> {
        Self::made(tempfile::tempdir().expect("a folder"), mount, bytes)
    }

    fn made(folder: tempfile::TempDir, mount: PathBuf, bytes: u64) -> Option<Self> {
        let disk = Self { folder, mount };
        let image = disk.folder.path().join("image");
        let made = File::create(&image)
            .and_then(|file| file.set_len(bytes))
            .and_then(|()| std::fs::create_dir(disk.mount()))
            .map_err(|error| error.to_string());
        let mounted = made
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
        match mounted {
            Ok(()) => Some(disk),
            Err(reason) => {
                crate::skip(&format!(
                    "a full disk needs a loop mount of ext4 and root: {reason}"
                ));
                None
            }
        }
    }

    /// The mount point.
    pub fn mount(&self) -> PathBuf {
        self.mount.clone()
    }

    /// A data directory on the disk.
    pub fn data(&self) -> PathBuf {
        self.mount().join("data")
    }

    /// The free bytes.
    pub fn free(&self) -> u64 {
        let found = rustix::fs::statvfs(self.mount()).expect("a file system");
        found.f_bavail * found.f_frsize
    }

    /// Fills the disk with other files, until only this many bytes are free.
    pub fn leave(&self, bytes: u64) {
        let mut count = 0;
        // It takes several files to fill the disk to its last block.
        while self.free() > bytes && count < 20 {
            let file = self.mount().join(format!("filler{count}"));
            let take = (self.free() - bytes).max(4096);
            allocate(&file, take);
            count += 1;
        }
        if bytes == 0 {
            // Also fill what is left for metadata.
            let mut options = OpenOptions::new();
            let mut tail = options
                .append(true)
                .create(true)
                .open(self.mount().join("filler-tail"))
                .expect("a file");
            while std::io::Write::write(&mut tail, &[0; 4096]).is_ok() {}
            let _ = tail.sync_all();
        }
    }

    /// Removes the files that [`Self::leave`] wrote.
    pub fn clear(&self) {
        for entry in std::fs::read_dir(self.mount()).expect("a folder").flatten() {
            if entry.file_name().to_string_lossy().starts_with("filler") {
                std::fs::remove_file(entry.path()).expect("a file of ours");
            }
        }
    }
}

fn allocate(path: &Path, bytes: u64) {
    let file = File::create(path).expect("a file");
    let flags = rustix::fs::FallocateFlags::empty();
    // A little less may be free than there seems to be.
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

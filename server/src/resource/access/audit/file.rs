//! The file of the audit log. When it is full, it gets the time in its name, and a new one begins.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use super::precise;
use crate::resource::access::AuditSettings;

pub(super) struct Rotating {
    settings: AuditSettings,
    file: File,
    /// Whether the file ends with a whole line.
    is_whole: bool,
}

fn open(path: &Path) -> io::Result<File> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)
}

impl Rotating {
    pub(super) fn open(settings: &AuditSettings) -> io::Result<Self> {
        Ok(Self {
            file: open(&settings.path)?,
            settings: settings.clone(),
            is_whole: true,
        })
    }

    /// Old files are named as kube-apiserver names them: `audit-2026-12-25T18-20-39.123.log`.
    fn rotate(&mut self) -> io::Result<()> {
        let path = &self.settings.path;
        let stem = format!("{}-", path.file_stem().unwrap_or_default().display());
        let end = path.extension().map_or(String::new(), |extension| {
            format!(".{}", extension.display())
        });
        let now = SystemTime::now();
        let time = precise(now)[..23].replace(':', "-");
        let name = path.with_file_name(format!("{stem}{time}{end}"));
        // The name can be taken in the same millisecond. Then the file grows a little more.
        if name.exists() {
            return Ok(());
        }
        match fs::rename(path, name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => self.file = open(path)?,
        }
        let is_old_log = |name: &str| {
            let middle = name
                .strip_prefix(&stem)
                .and_then(|rest| rest.strip_suffix(&end));
            middle.is_some_and(|middle| {
                middle.len() == time.len()
                    && middle.bytes().all(|byte| b"0123456789-T.".contains(&byte))
            })
        };
        let mut old: Vec<_> = fs::read_dir(Path::new(".").join(path).with_file_name("."))?
            .flatten()
            .collect();
        old.retain(|entry| entry.file_name().to_str().is_some_and(is_old_log));
        old.sort_by_key(|entry| std::cmp::Reverse(entry.file_name()));
        let AuditSettings { backups, days, .. } = self.settings;
        for (place, entry) in old.iter().enumerate() {
            let age = now
                .duration_since(entry.metadata()?.modified()?)
                .unwrap_or_default();
            if backups > 0 && place >= backups
                || days > 0 && age > Duration::from_secs(days.saturating_mul(24 * 3600))
            {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

impl Write for Rotating {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let size = self.file.metadata()?.len();
        if self.is_whole
            && size > 0
            && size + lines.len() as u64 > self.settings.most_bytes
            && let Err(error) = self.rotate()
        {
            tracing::warn!(%error, "cannot begin a new audit log, or remove an old one");
        }
        let written = self.file.write(lines).inspect_err(
            |error| tracing::warn!(%error, "cannot write the audit log; events are lost"),
        )?;
        self.is_whole = lines[..written].ends_with(b"\n");
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

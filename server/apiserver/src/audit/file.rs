//! The audit log file. When it reaches its size limit, it is renamed with a timestamp and a new file is started.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use super::format_micro_time;
use crate::options::AuditOptions;

pub(crate) struct RotatingFile {
    options: AuditOptions,
    file: File,
    /// Whether the file ends with a complete line.
    ends_with_newline: bool,
}

fn open(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)
}

impl RotatingFile {
    pub(crate) fn open(options: &AuditOptions) -> io::Result<Self> {
        Ok(Self {
            file: open(&options.path)?,
            options: options.clone(),
            ends_with_newline: true,
        })
    }

    /// Rotates the file. Backups are named as in kube-apiserver: `audit-2026-12-25T18-20-39.123.log`.
    fn rotate(&mut self) -> io::Result<()> {
        let path = &self.options.path;
        let stem = format!("{}-", path.file_stem().unwrap_or_default().display());
        let end = path.extension().map_or(String::new(), |extension| {
            format!(".{}", extension.display())
        });
        let now = SystemTime::now();
        let time = format_micro_time(now)[..23].replace(':', "-");
        let name = path.with_file_name(format!("{stem}{time}{end}"));
        // A rotation in the same millisecond has used this name. Let the file grow a little more.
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
        let AuditOptions {
            max_backups,
            max_age_days,
            ..
        } = self.options;
        for (index, entry) in old.iter().enumerate() {
            let age = now
                .duration_since(entry.metadata()?.modified()?)
                .unwrap_or_default();
            if max_backups > 0 && index >= max_backups
                || max_age_days > 0
                    && age > Duration::from_secs(max_age_days.saturating_mul(24 * 3600))
            {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

impl Write for RotatingFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let size = self.file.metadata()?.len();
        if self.ends_with_newline
            && size > 0
            && size + lines.len() as u64 > self.options.max_bytes
            && let Err(error) = self.rotate()
        {
            tracing::warn!(%error, "cannot rotate the audit log");
        }
        let written = self.file.write(lines).inspect_err(
            |error| tracing::warn!(%error, "cannot write the audit log; events are lost"),
        )?;
        self.ends_with_newline = lines[..written].ends_with(b"\n");
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

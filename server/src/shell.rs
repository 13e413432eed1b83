//! Formats commands that work when they are pasted, in any directory.

use std::env;
use std::path::{self, Path};

/// Quotes a word for a POSIX shell, if necessary.
pub(crate) fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+=:,@".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Returns an absolute, quoted path.
pub(crate) fn path(path: &Path) -> String {
    let absolute = path::absolute(path).unwrap_or_else(|_| path.to_owned());
    quote(&absolute.to_string_lossy())
}

/// Returns `holdfast` if that runs this binary, and otherwise its path.
pub(crate) fn program() -> String {
    let Ok(own) = env::current_exe() else {
        return "holdfast".to_owned();
    };
    let directories = env::var_os("PATH").unwrap_or_default();
    let mut candidates = env::split_paths(&directories).filter(|directory| directory.is_absolute());
    match candidates.find_map(|directory| directory.join("holdfast").canonicalize().ok()) {
        Some(found) if found == own => "holdfast".to_owned(),
        _ => path(&own),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_back_each_quoted_word() {
        for word in ["plain/a-1.b", "", "a b", "it's", "$(x) `y` \\ \"*"] {
            let script = format!("printf %s {}", quote(word));
            let output = std::process::Command::new("sh")
                .args(["-c", &script])
                .output();
            assert_eq!(output.unwrap().stdout, word.as_bytes());
        }
    }
}

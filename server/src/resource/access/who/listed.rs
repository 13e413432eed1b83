//! The tokens of `--token-auth-file`. Each line is `token,user,uid` or `token,user,uid,"group,group"`.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_machinery::auth::User;

use super::{Digest, Known, Proof, digest_of};

/// Reads the file. An error names the line, and never a token.
pub(super) fn read(
    text: &str,
    audiences: &[String],
) -> Result<HashMap<Digest, Arc<Known>>, String> {
    let mut all = HashMap::new();
    for (number, line) in (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.trim().is_empty())
    {
        let mut is_quoted = false;
        let cells = line.split(|letter| {
            is_quoted ^= letter == '"';
            letter == ',' && !is_quoted
        });
        let cells: Vec<&str> = cells.map(|cell| cell.trim().trim_matches('"')).collect();
        let [token, name, uid, ref rest @ ..] = cells[..] else {
            return Err(format!(
                "line {number} needs at least three columns: token, user name, user uid"
            ));
        };
        if token.is_empty() || name.is_empty() {
            return Err(format!("line {number} has an empty token or user name"));
        }
        let groups = rest
            .first()
            .into_iter()
            .flat_map(|groups| groups.split(','));
        let groups: Vec<&str> = groups.filter(|group| !group.is_empty()).collect();
        let user = User {
            uid: uid.to_owned(),
            ..User::new(name, &groups)
        };
        let known = Known {
            user: Arc::new(user.grouped()),
            audiences: audiences.to_vec(),
            proof: Proof::default(),
        };
        all.insert(digest_of(token), Arc::new(known));
    }
    Ok(all)
}

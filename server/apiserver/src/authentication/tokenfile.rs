//! The static tokens of `--token-auth-file`. Each line is `token,user,uid` or `token,user,uid,"group,group"`.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_machinery::auth::UserInfo;

use super::preconditions::AuthPreconditions;
use super::{AuthenticatedToken, Digest, token_digest};

/// Parses the file. An error names the line, but never a token.
pub(crate) fn parse(
    text: &str,
    audiences: &[String],
) -> Result<HashMap<Digest, Arc<AuthenticatedToken>>, String> {
    let mut all = HashMap::new();
    for (line_number, line) in (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.trim().is_empty())
    {
        let mut is_quoted = false;
        let columns = line.split(|character| {
            is_quoted ^= character == '"';
            character == ',' && !is_quoted
        });
        let columns: Vec<&str> = columns
            .map(|column| column.trim().trim_matches('"'))
            .collect();
        let [token, name, uid, ref rest @ ..] = columns[..] else {
            return Err(format!(
                "line {line_number} needs at least three columns: token, user name, user uid"
            ));
        };
        if token.is_empty() || name.is_empty() {
            return Err(format!(
                "line {line_number} has an empty token or user name"
            ));
        }
        let groups = rest
            .first()
            .into_iter()
            .flat_map(|groups| groups.split(','));
        let groups: Vec<&str> = groups.filter(|group| !group.is_empty()).collect();
        let user = UserInfo {
            uid: uid.to_owned(),
            ..UserInfo::new(name, &groups)
        };
        let authenticated = AuthenticatedToken {
            user: Arc::new(user.with_authentication_group()),
            audiences: audiences.to_vec(),
            preconditions: AuthPreconditions::default(),
        };
        all.insert(token_digest(token), Arc::new(authenticated));
    }
    Ok(all)
}

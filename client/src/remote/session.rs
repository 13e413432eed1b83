//! Authentication: obtains a token with a password, attaches it to requests, and renews it when it expires.

use std::fmt;
use std::sync::{PoisonError, RwLock};

use holdfast_proto::etcd::etcdserverpb::AuthenticateRequest;
use holdfast_proto::etcd::etcdserverpb::auth_client::AuthClient;
use tokio::sync::Mutex;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::error::{Error, ErrorKind};
use crate::options::Credentials;

/// The gRPC metadata key for the token.
pub(crate) const TOKEN_METADATA_KEY: &str = "token";

/// The error from a server that has authentication disabled.
const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// Errors that indicate an invalid or expired token. The request has had no effect.
const TOKEN_EXPIRED: [&str; 3] = [
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    "etcdserver: user name is empty",
];

pub(crate) type Token = MetadataValue<Ascii>;

/// A client's credentials and current token.
pub(crate) struct Session {
    pub(crate) credentials: Credentials,
    /// `None` if the server requires no token.
    token: RwLock<Option<Token>>,
    /// Held during a renewal, so that concurrent failures trigger only one.
    renewing: Mutex<()>,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.credentials.fmt(f)
    }
}

impl Session {
    pub(crate) fn new(credentials: Credentials) -> Result<Session, Error> {
        let token = match &credentials {
            Credentials::Token(token) => Some(token.parse().map_err(|_| {
                Error::new(ErrorKind::Config, "the token contains invalid characters")
            })?),
            _ => None,
        };
        Ok(Session {
            credentials,
            token: RwLock::new(token),
            renewing: Mutex::default(),
        })
    }

    pub(crate) fn token(&self) -> Option<Token> {
        let token = self.token.read();
        token.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Builds a request with the current token attached.
    pub(crate) fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(token) = self.token() {
            request.metadata_mut().insert(TOKEN_METADATA_KEY, token);
        }
        request
    }

    /// Returns whether an error message or a watch's cancel reason indicates that a new token may help.
    pub(crate) fn is_token_expired(&self, message: &str) -> bool {
        matches!(self.credentials, Credentials::Password { .. })
            && TOKEN_EXPIRED.iter().any(|text| message.ends_with(text))
    }

    /// Obtains a new token, unless another request has already replaced `failed`.
    pub(crate) async fn renew(
        &self,
        channel: Channel,
        failed: Option<&Token>,
    ) -> Result<(), Status> {
        let _renewing = self.renewing.lock().await;
        let current = self.token();
        if current.is_some() && current.as_ref() != failed {
            return Ok(());
        }
        self.authenticate(channel).await
    }

    /// Authenticates with one member and stores the token.
    pub(crate) async fn authenticate(&self, channel: Channel) -> Result<(), Status> {
        let Credentials::Password { name, password } = &self.credentials else {
            return Ok(());
        };
        let request = AuthenticateRequest {
            name: name.clone(),
            password: password.clone(),
        };
        let token = match AuthClient::new(channel).authenticate(request).await {
            Ok(response) => {
                let token = Token::try_from(response.into_inner().token);
                Some(token.map_err(|_| Status::internal("the server returned a non-ASCII token"))?)
            }
            Err(status) if status.message() == NOT_ENABLED => None,
            Err(status) => return Err(status),
        };
        *self.token.write().unwrap_or_else(PoisonError::into_inner) = token;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_password_credentials_renew_tokens() {
        let message = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
        let session = |credentials| Session::new(credentials).unwrap();
        assert!(session(Credentials::password("ann", "pw")).is_token_expired(message));
        assert!(
            !session(Credentials::password("ann", "pw"))
                .is_token_expired("etcdserver: permission denied")
        );
        assert!(!session(Credentials::Token("abc".to_owned())).is_token_expired(message));
        assert!(!session(Credentials::None).is_token_expired(message));
    }

    #[test]
    fn bearer_token_is_sent_unchanged() {
        let session = Session::new(Credentials::Token("abc.1".to_owned())).unwrap();
        let request = session.request(());
        assert_eq!(request.metadata().get(TOKEN_METADATA_KEY).unwrap(), "abc.1");
        assert!(Session::new(Credentials::Token("a\nb".to_owned())).is_err());
    }
}

//! Logging in: a token for a name and a password, sent with each request, and a new one when it has ended.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use holdfast_proto::etcd::etcdserverpb::AuthenticateRequest;
use holdfast_proto::etcd::etcdserverpb::auth_client::AuthClient;
use tokio::sync::Mutex;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::members::Member;
use crate::{Client, Error, Login};

/// The metadata that carries the token.
const TOKEN: &str = "token";

/// A server that needs no login says this.
const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// What a server says if a token no longer counts. It has done nothing then.
const OVER: [&str; 3] = [
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    "etcdserver: user name is empty",
];

pub(crate) type Token = MetadataValue<Ascii>;

/// In whose name a client asks, and the present token.
pub(crate) struct Session {
    login: Login,
    /// None if the server needs none.
    token: RwLock<Option<Token>>,
    /// Held while a new token is on its way, so that many failed requests ask for one only once.
    renewing: Mutex<()>,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.login.fmt(f)
    }
}

impl Session {
    pub(crate) fn new(login: Login) -> Result<Session, Error> {
        let token = match &login {
            Login::Token(token) => Some(token.parse().map_err(|_| Error::Settings {
                message: "the token has characters that no token can have".to_owned(),
            })?),
            _ => None,
        };
        Ok(Session {
            login,
            token: RwLock::new(token),
            renewing: Mutex::default(),
        })
    }

    pub(crate) fn token(&self) -> Option<Token> {
        let token = self.token.read();
        token.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// A request in the name of the user.
    pub(crate) fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(token) = self.token() {
            request.metadata_mut().insert(TOKEN, token);
        }
        request
    }

    /// Whether a refusal, or the reason for the end of a watch, means that a new token may help.
    pub(crate) fn is_over(&self, message: &str) -> bool {
        matches!(self.login, Login::Password { .. })
            && OVER.iter().any(|text| message.ends_with(text))
    }

    /// Gets a new token, unless another request has replaced that of `failed` meanwhile.
    pub(crate) async fn renew(
        &self,
        channel: Channel,
        failed: Option<&Token>,
    ) -> Result<(), Status> {
        let _renewing = self.renewing.lock().await;
        let present = self.token();
        if present.is_some() && present.as_ref() != failed {
            return Ok(());
        }
        self.log_in(channel).await
    }

    /// Gets a token from one member.
    async fn log_in(&self, channel: Channel) -> Result<(), Status> {
        let Login::Password { name, password } = &self.login else {
            return Ok(());
        };
        let request = AuthenticateRequest {
            name: name.clone(),
            password: password.clone(),
        };
        let token = match AuthClient::new(channel).authenticate(request).await {
            Ok(answer) => {
                let token = Token::try_from(answer.into_inner().token);
                Some(token.map_err(|_| Status::internal("the server's token is no ASCII text"))?)
            }
            Err(status) if status.message() == NOT_ENABLED => None,
            Err(status) => return Err(status),
        };
        *self.token.write().unwrap_or_else(PoisonError::into_inner) = token;
        Ok(())
    }
}

impl Client {
    /// The same connections, but in the name of a user. The client logs in now, and again whenever the server has
    /// forgotten it.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let ann = client.log_in("ann", "secret").await?;
    /// ann.put("ann/color", "blue").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Refused`] if the name or the password is wrong.
    pub async fn log_in(
        &self,
        name: impl Into<String>,
        password: impl Into<String>,
    ) -> Result<Client, Error> {
        let client = Client {
            session: Arc::new(Session::new(Login::password(name, password))?),
            ..self.clone()
        };
        client.log_in_now().await?;
        Ok(client)
    }

    /// Gets the first token, so that a wrong password is noticed at once.
    pub(crate) async fn log_in_now(&self) -> Result<(), Error> {
        if !matches!(self.session.login, Login::Password { .. }) {
            return Ok(());
        }
        let log_in = |channel, _: Request<()>| async move {
            self.session.log_in(channel).await.map(Response::new)
        };
        self.read((), log_in).await
    }

    /// Sends a request; once more with a new token, if the server says that the old one no longer counts.
    pub(crate) async fn send<M, T, F>(
        &self,
        member: &Member,
        message: M,
        send: &impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Status>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let request = self.session.request(message.clone());
        let token = request.metadata().get(TOKEN).cloned();
        let answer = match send(member.channel(), request).await {
            Err(status) if self.session.is_over(status.message()) => {
                self.session.renew(member.channel(), token.as_ref()).await?;
                send(member.channel(), self.session.request(message)).await
            }
            answer => answer,
        };
        answer.map(Response::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_has_a_password_can_log_in_again() {
        let message = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
        let session = |login| Session::new(login).unwrap();
        assert!(session(Login::password("ann", "pw")).is_over(message));
        assert!(!session(Login::password("ann", "pw")).is_over("etcdserver: permission denied"));
        assert!(!session(Login::Token("abc".to_owned())).is_over(message));
        assert!(!session(Login::Nobody).is_over(message));
    }

    #[test]
    fn a_token_is_sent_as_it_is() {
        let session = Session::new(Login::Token("abc.1".to_owned())).unwrap();
        let request = session.request(());
        assert_eq!(request.metadata().get(TOKEN).unwrap(), "abc.1");
        assert!(Session::new(Login::Token("a\nb".to_owned())).is_err());
    }
}

//! What every request goes through, whatever its path: who asks, whether they may, and what is written down about it.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_machinery::auth::{Action, User};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_net::body::Body;
use holdfast_net::listener::{Arriving, Peer, Serve};
use http::Response;

use super::{Sent, pages};
use crate::resource::access::Pass;
use crate::resource::access::audit::Trail;
use crate::resource::request::path::Path;
use crate::resource::request::{Asked, negotiate};
use crate::resource::{Api, face, reply};

/// How often a request begins again because the rights of its user have changed.
const AGAIN: usize = 8;

/// The page for people shows all objects, so it needs the right to list all of them.
const EVERYTHING: Action<'static> = Action {
    verb: "list",
    path: None,
    group: "*",
    version: "*",
    resource: "*",
    subresource: "",
    namespace: "",
    name: "",
    fields: "",
};

/// The API, as its listener serves it.
pub struct Door(pub Arc<Api>);

/// One request on its way.
pub(crate) struct Visit<'a> {
    pub(crate) peer: &'a Peer,
    pub(crate) asked: Arc<Asked>,
    pub(crate) sent: Sent,
    pub(crate) trail: Trail,
    /// Who has asked, once that is known.
    user: Option<Arc<User>>,
    /// Whether the path names a kind that is served.
    pub(crate) is_of_kind: bool,
}

impl Serve for Door {
    async fn respond(&self, peer: &Peer, request: http::Request<Arriving>) -> Response<Body> {
        let foreign = pages::admit(&request, !peer.is_secure);
        let (head, body) = request.into_parts();
        let mut visit = Visit {
            peer,
            asked: Arc::new(Asked::read(head)),
            sent: Sent {
                arriving: Some(body),
                whole: Bytes::new(),
            },
            trail: Trail::default(),
            user: None,
            is_of_kind: false,
        };
        let answer = match foreign {
            Ok(()) => self.0.visit(&mut visit).await,
            Err(refused) => {
                if let Some(audit) = &self.0.access.audit {
                    visit.trail = audit.begin(peer, &visit.asked, None);
                }
                Err(refused)
            }
        };
        match &answer {
            Ok(response) => visit.trail.answered(response.status().as_u16()),
            Err(error) => visit.trail.failed(error),
        }
        let asked = &visit.asked;
        let mut response = answer.unwrap_or_else(|error| match error.reason {
            Reason::Forbidden if face::is_page(asked) && visit.user.is_some() => face::refusal(),
            _ => reply::status(&error, negotiate::takes_binary_errors(&asked.headers)),
        });
        // No id comes twice. Marked like this, it stays out of the table in which HTTP/2 remembers headers.
        let mut id = asked.id.clone();
        id.set_sensitive(true);
        response.headers_mut().insert(reply::AUDIT_ID.clone(), id);
        self.0.note(&visit, response.status());
        response
    }
}

impl Api {
    async fn visit(self: &Arc<Self>, visit: &mut Visit<'_>) -> Result<Response<Body>, Status> {
        for _ in 0..AGAIN {
            let pass = self.let_in(visit).await?;
            let answer = self.answer(visit, &pass).await;
            // A read may have caught up with a revision at which the right is gone. A write has checked that itself.
            let is_in_doubt = visit.asked.is_read()
                || answer
                    .as_ref()
                    .is_err_and(|error| error.reason == Reason::Conflict);
            if !is_in_doubt || pass.holds(&self.registry) {
                let is_endless = visit.asked.verb == "watch"
                    || matches!(&visit.asked.path, Path::Face(name) if name == "changes");
                return match answer {
                    Ok(response) if is_endless => Ok(self.while_allowed(response, pass, visit)),
                    answer => answer,
                };
            }
        }
        let message = "the rights of the user keep changing, please try again later";
        Err(Status::new(Reason::TooManyRequests, message).again_after(1))
    }

    async fn let_in(&self, visit: &mut Visit<'_>) -> Result<Pass, Status> {
        let Visit {
            peer, asked, trail, ..
        } = visit;
        let known = self
            .authenticate(peer, &asked.headers, asked.uri.path())
            .await;
        if let Some(audit) = self.access.audit.as_ref().filter(|_| !trail.is_kept()) {
            *trail = audit.begin(peer, asked, known.as_ref().ok().map(|pass| &*pass.user));
        }
        let mut pass = known.map_err(|why| {
            tracing::debug!(why, peer = %peer.address, "a client of the resource API is not known");
            trail.annotate("holdfast/authentication-failure", &why);
            Status::new(Reason::Unauthorized, "Unauthorized")
        })?;
        visit.user = Some(pass.user.clone());
        if Self::impersonates(&asked.headers) {
            Box::pin(self.impersonate(&mut pass, &asked.headers)).await?;
            trail.impersonated(&pass.user);
        }
        let action = needed(asked);
        let decision = self.decide(&pass.user, &action).await;
        trail.annotate(
            "authorization.k8s.io/decision",
            if decision.proof.is_some() {
                "allow"
            } else {
                "forbid"
            },
        );
        trail.annotate(
            "authorization.k8s.io/reason",
            decision.reason.as_deref().unwrap_or_default(),
        );
        pass.right = decision.into_proof(&pass.user, &action)?;
        Ok(pass)
    }

    /// Whether an answer that never ends may go on. If what its right rested on has changed, another role may allow it.
    pub(crate) async fn may_go_on(&self, pass: &mut Pass, asked: &Asked) -> bool {
        if !pass.right.holds(&self.registry) {
            match Box::pin(self.decide(&pass.user, &needed(asked)))
                .await
                .proof
            {
                Some(proof) => pass.right = proof,
                None => return false,
            }
        }
        pass.identity.holds(&self.registry)
    }

    /// Counts a request, and logs it if it took long.
    fn note(
        &self,
        Visit {
            asked,
            user,
            peer,
            is_of_kind,
            ..
        }: &Visit<'_>,
        code: http::StatusCode,
    ) {
        let took = asked.began.elapsed();
        // Clients choose paths and methods, so only known ones become labels.
        let action = if *is_of_kind {
            asked.action()
        } else {
            Action::default()
        };
        self.metrics.api_request(&action, code.as_str(), took);
        if took >= self.options.slow_request {
            tracing::warn!(
                verb = %asked.verb,
                path = asked.uri.path(),
                code = code.as_u16(),
                took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
                user = user.as_ref().map_or("", |user| &user.name),
                peer = %peer.address,
                audit_id = asked.id.to_str().unwrap_or_default(),
                "slow request"
            );
        }
    }
}

/// The right that a request needs.
fn needed(asked: &Asked) -> Action<'_> {
    match asked.path {
        Path::Face(_) => EVERYTHING,
        _ if face::is_page(asked) => EVERYTHING,
        _ => asked.action(),
    }
}

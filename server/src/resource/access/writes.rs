//! The rights that a write needs beside its verb. They depend on the object, so the door cannot check them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_machinery::admission::noderestriction::{Refusal, Write};
use holdfast_machinery::auth::rbac::Rule;
use holdfast_machinery::auth::{Action, MASTERS, escalation, rbac};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{About, Reason, Status};
use holdfast_net::tls::Holder;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::FromDer as _;

use super::{Plugin, Proof};
use crate::resource::objects::Change;
use crate::resource::request::Request;
use crate::resource::{Api, meta};

const CERTIFICATES: &str = "certificates.k8s.io";

/// A write that is being checked.
struct Check<'a> {
    api: &'a Api,
    request: &'a Request,
    action: Action<'a>,
    old: Option<&'a Value>,
    /// What the rights rest on that were needed.
    proof: Proof,
}

impl Api {
    /// Whether an admission plugin is switched on.
    pub(crate) fn has(&self, plugin: Plugin) -> bool {
        !self.access.settings.disabled.contains(&plugin)
    }

    /// Checks a write, and makes its transaction depend on the rights that it needs. A new object has no `old` one, and a
    /// deleted one no `new` one.
    pub(crate) async fn check_write(
        &self,
        request: &Request,
        old: Option<&Value>,
        new: Option<&Value>,
        change: &mut Change,
    ) -> Result<(), Status> {
        let Request {
            kind, target, pass, ..
        } = request;
        let creates_otherwise = old.is_none() && request.verb != "create";
        if !creates_otherwise
            && pass.user.node().is_none()
            && ![rbac::GROUP, CERTIFICATES].contains(&&*kind.group)
        {
            return Ok(());
        }
        let action = Action {
            verb: request.verb,
            group: &kind.group,
            version: &kind.version,
            resource: &kind.plural,
            subresource: &target.subresource,
            namespace: &target.namespace,
            name: if target.name.is_empty() {
                new.map_or("", |new| meta::text(new, "name"))
            } else {
                &target.name
            },
            ..Action::default()
        };
        let mut check = Check {
            api: self,
            request,
            action,
            old,
            proof: Proof::default(),
        };
        Box::pin(check.all(new, creates_otherwise)).await?;
        check.proof.require(change);
        Ok(())
    }
}

impl Check<'_> {
    async fn all(&mut self, new: Option<&Value>, creates_otherwise: bool) -> Result<(), Status> {
        let user = &*self.request.pass.user;
        if creates_otherwise {
            self.proof = self
                .api
                .require(
                    user,
                    &Action {
                        verb: "create",
                        subresource: "",
                        ..self.action
                    },
                )
                .await?;
        }
        let node = user
            .node()
            .filter(|_| self.api.has(Plugin::NodeRestriction));
        if let Some(node) = node {
            self.as_node(node, new).await?;
        }
        let Some(new) = new else { return Ok(()) };
        if self.action.resource == "certificatesigningrequests"
            && self.action.group == CERTIFICATES
            && self.old.is_none()
        {
            return self.subject(node, new);
        }
        if user.is_in(MASTERS)
            || self
                .old
                .is_some_and(|old| escalation::only_tidies(old, new))
        {
            return Ok(());
        }
        match (self.action.group, self.action.resource) {
            (rbac::GROUP, "roles" | "clusterroles") => self.role(new).await,
            (rbac::GROUP, "rolebindings" | "clusterrolebindings") => self.binding(new).await,
            (CERTIFICATES, _) => self.signer(new).await,
            _ => Ok(()),
        }
    }

    fn forbidden(&self, why: &str) -> Status {
        Status::forbidden(self.action.about(), why)
    }

    /// Whether the user may do something else, too.
    async fn may(&mut self, action: Action<'_>) -> bool {
        let decision = self.api.decide(&self.request.pass.user, &action).await;
        decision
            .proof
            .inspect(|proof| self.proof.add(proof))
            .is_some()
    }

    async fn as_node(&mut self, node: &str, new: Option<&Value>) -> Result<(), Status> {
        let checked = {
            let view = self.api.registry.reader().view();
            // An object that cannot be read counts as missing, and then the write is refused.
            let find = |group: &str, plural: &str, name: &str| {
                let found = self
                    .api
                    .find(&view, (group, plural), self.action.namespace, name);
                found.map(|(_, object)| object).unwrap_or_default()
            };
            Write {
                node,
                action: self.action,
                old: self.old,
                new,
                find: &find,
            }
            .check()
        };
        let Err(Refusal { why, unless }) = checked else {
            return Ok(());
        };
        if let Some((verb, resource, name)) = unless
            && self
                .may(Action {
                    verb,
                    resource: &resource,
                    subresource: "",
                    name: &name,
                    ..self.action
                })
                .await
        {
            return Ok(());
        }
        let names = [
            self.action.name,
            new.map_or("", |new| meta::text(new, "generateName")),
        ];
        let name = names
            .into_iter()
            .find(|name| !name.is_empty())
            .unwrap_or("Unknown");
        Err(Status::forbidden(
            Action {
                name,
                ..self.action
            }
            .about(),
            &why,
        ))
    }

    async fn role(&mut self, new: &Value) -> Result<(), Status> {
        let name = &self.request.target.name;
        if self
            .may(Action {
                verb: "escalate",
                version: "*",
                name,
                ..self.action
            })
            .await
        {
            return Ok(());
        }
        self.holds(&Rule::all_of(new))
            .map_err(|why| self.forbidden(&why))?;
        // Such a role can gather the rules of any other.
        let is_made_of_others =
            |role: &Value| role["aggregationRule"]["clusterRoleSelectors"].is_array();
        if (is_made_of_others(new) || self.old.is_some_and(is_made_of_others))
            && self.holds(&escalation::everything()).is_err()
        {
            return Err(
                self.forbidden("must have cluster-admin privileges to use the aggregationRule")
            );
        }
        Ok(())
    }

    async fn binding(&mut self, new: &Value) -> Result<(), Status> {
        let name = new["roleRef"]["name"].as_str().unwrap_or_default();
        let resource = match new["roleRef"]["kind"].as_str().unwrap_or_default() {
            "Role" => "roles",
            "ClusterRole" => "clusterroles",
            other => {
                return Err(Status::new(
                    Reason::Unknown,
                    format!("unsupported role reference kind: {other:?}"),
                ));
            }
        };
        if self
            .may(Action {
                verb: "bind",
                version: "*",
                resource,
                name,
                ..self.action
            })
            .await
        {
            return Ok(());
        }
        let key = rbac::role_key(new, self.action.namespace);
        let role = self.api.rights.read().role(&key).cloned();
        let Some(role) = role else {
            return Err(Status::not_found(About {
                name: name.to_owned(),
                ..self.action.about()
            }));
        };
        self.proof.as_it_is(&role.source);
        self.holds(&role.rules).map_err(|why| self.forbidden(&why))
    }

    /// Checks that the user has all rights of some rules.
    fn holds(&mut self, wanted: &[Rule]) -> Result<(), String> {
        let user = &self.request.pass.user;
        let grants = self.api.rights.read().of(user, self.action.namespace);
        let held: Vec<&Rule> = grants.iter().flat_map(|(_, role)| &role.rules).collect();
        escalation::check(user, &held, wanted)?;
        for (binding, role) in &grants {
            self.proof.as_it_is(&binding.source);
            self.proof.as_it_is(&role.source);
        }
        Ok(())
    }

    /// Approving, signing and attesting each need a right for the signer.
    async fn signer(&mut self, new: &Value) -> Result<(), Status> {
        let old = self.old.unwrap_or(&Value::Null);
        let (plugin, verb, what, object) = match (self.action.resource, self.action.subresource) {
            (_, "approval") => (Plugin::CertificateApproval, "approve", "requests with", old),
            (_, "status") if old["status"] != new["status"] => {
                (Plugin::CertificateSigning, "sign", "requests with", old)
            }
            ("clustertrustbundles", "") => (Plugin::ClusterTrustBundleAttest, "attest", "for", new),
            _ => return Ok(()),
        };
        let signer = object["spec"]["signerName"].as_str().unwrap_or_default();
        if !self.api.has(plugin) || verb == "attest" && signer.is_empty() {
            return Ok(());
        }
        let domain = signer.split('/').next().unwrap_or_default();
        for name in [signer, &format!("{domain}/*")] {
            let action = Action {
                verb,
                group: CERTIFICATES,
                version: "*",
                resource: "signers",
                name,
                ..Action::default()
            };
            if self.may(action).await {
                return Ok(());
            }
        }
        Err(self.forbidden(&format!(
            "user not permitted to {verb} {what} signerName {signer:?}"
        )))
    }

    /// Whom a request for a certificate may name.
    fn subject(&self, node: Option<&str>, new: &Value) -> Result<(), Status> {
        let holder = || {
            requested(new).ok_or_else(|| {
                self.forbidden("failed to parse CSR: it must be a CERTIFICATE REQUEST in PEM form")
            })
        };
        match (new["spec"]["signerName"].as_str().unwrap_or_default(), node) {
            ("kubernetes.io/kube-apiserver-client", _)
                if self.api.has(Plugin::CertificateSubjectRestriction) && holder()?.organizations.iter().any(|group| group == MASTERS) =>
            {
                Err(self.forbidden("use of kubernetes.io/kube-apiserver-client signer with system:masters group is not allowed"))
            }
            ("kubernetes.io/kubelet-serving" | "kubernetes.io/kube-apiserver-client-kubelet", Some(node))
                if holder()?.name != self.request.pass.user.name =>
            {
                Err(self.forbidden(&format!("can only create a node CSR with CN=system:node:{node}")))
            }
            _ => Ok(()),
        }
    }
}

/// Whom a `CertificateSigningRequest` wants a certificate for.
fn requested(object: &Value) -> Option<Holder> {
    let pem = STANDARD.decode(object["spec"]["request"].as_str()?).ok()?;
    let (_, block) = parse_x509_pem(&pem).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&block.contents).ok()?;
    Holder::named(&request.certification_request_info.subject)
}

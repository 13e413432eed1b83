//! Computes the accepted names and the conditions of a CRD, like upstream's naming and establishing controllers.

use std::collections::HashSet;

use super::approval::{self, Approval};
use super::{CLEANUP_FINALIZER, ca_bundle, is_true};
use crate::json::{Map, Value, json};
use crate::scheme::api_resource::Scheme;
use crate::validation::Field;

/// Updates `status.acceptedNames`, `status.storedVersions` and `status.conditions` of a CRD. `builtin` holds the
/// built-in resources, `others` the other CRDs of the same group, and `now` is an RFC 3339 timestamp.
///
/// A CRD never loses an accepted name to another CRD. Once established, it stays established.
pub fn update_status<'a>(
    crd: &mut Value,
    builtin: &Scheme,
    others: impl IntoIterator<Item = &'a Value>,
    now: &str,
) {
    let root = Field::root(crd);
    let (accepted, conflict) = accept(&root, &UsedNames::new(&root, builtin, others));
    let mut conditions = vec![match &conflict {
        Some((reason, message)) => Condition::new("NamesAccepted", "False", reason, message),
        None => Condition::new("NamesAccepted", "True", "NoConflicts", "no conflicts found"),
    }];
    conditions.extend(established(&root, conflict.is_none()));
    conditions.extend(approved(&root));
    conditions.extend(terminating(&root));
    let stored = newly_stored(&root);

    let Some(crd) = crd.as_object_mut() else {
        return;
    };
    let status = crd.entry("status").or_insert(Value::Null);
    if !status.is_object() {
        *status = json!({});
    }
    status["acceptedNames"] = accepted;
    if !status["storedVersions"].is_array() {
        status["storedVersions"] = json!([]);
    }
    if let (Some(version), Some(versions)) = (stored, status["storedVersions"].as_array_mut()) {
        versions.push(version);
    }
    if !status["conditions"].is_array() {
        status["conditions"] = json!([]);
    }
    if let Some(existing) = status["conditions"].as_array_mut() {
        for condition in conditions {
            condition.write(existing, now);
        }
    }
}

/// The resource names and kinds that are in use in a group.
#[derive(Default)]
struct UsedNames {
    resources: HashSet<String>,
    kinds: HashSet<String>,
}

impl UsedNames {
    /// As in upstream, the CRD's own names are included, so a name cannot move from one field to another.
    fn new<'a>(
        own: &Field<'_>,
        builtin: &Scheme,
        others: impl IntoIterator<Item = &'a Value>,
    ) -> Self {
        let group = own.at("spec.group").as_str();
        let mut used = Self::default();
        for resource in builtin
            .all()
            .iter()
            .filter(|resource| resource.group == group)
        {
            let names = [&resource.plural, &resource.singular].into_iter();
            used.resources
                .extend(names.chain(&resource.short_names).cloned());
            used.kinds
                .extend([resource.kind.clone(), resource.list_kind()]);
        }
        used.add(own);
        for other in others {
            used.add(&Field::root(other));
        }
        used
    }

    fn add(&mut self, crd: &Field<'_>) {
        let names = crd.at("status.acceptedNames");
        let texts = |fields: [&str; 2]| fields.map(|name| names.at(name).as_str().to_owned());
        self.resources.extend(texts(["plural", "singular"]));
        let short = names.at("shortNames").strings();
        self.resources.extend(short.into_iter().map(str::to_owned));
        self.kinds.extend(texts(["kind", "listKind"]));
    }
}

/// Returns the accepted names, and the reason and message of the last conflict.
fn accept(crd: &Field<'_>, used: &UsedNames) -> (Value, Option<(&'static str, String)>) {
    let mut selection = NameSelection {
        requested: crd.at("spec.names"),
        previous: crd.at("status.acceptedNames"),
        accepted: Map::new(),
        conflict: None,
    };
    let is_resource = |name: &str| used.resources.contains(name);
    let is_kind = |name: &str| used.kinds.contains(name);
    selection.name_field("plural", "PluralConflict", is_resource);
    selection.name_field("singular", "SingularConflict", is_resource);
    selection.short_names(is_resource);
    selection.name_field("kind", "KindConflict", is_kind);
    selection.name_field("listKind", "ListKindConflict", is_kind);
    selection.put(
        "categories",
        selection.requested.at("categories").value.clone(),
    );
    (Value::Object(selection.accepted), selection.conflict)
}

/// Chooses between the requested names and the previously accepted ones.
struct NameSelection<'a> {
    requested: Field<'a>,
    previous: Field<'a>,
    accepted: Map,
    conflict: Option<(&'static str, String)>,
}

impl NameSelection<'_> {
    fn name_field(&mut self, name: &str, reason: &'static str, is_taken: impl Fn(&str) -> bool) {
        let (new, old) = (
            self.requested.at(name).as_str(),
            self.previous.at(name).as_str(),
        );
        if new != old && is_taken(new) {
            self.conflict = Some((reason, in_use(new)));
            self.put(name, json!(old));
        } else {
            self.put(name, json!(new));
        }
    }

    /// Accepts either all requested short names or none.
    fn short_names(&mut self, is_taken: impl Fn(&str) -> bool) {
        let old = self.previous.at("shortNames").strings();
        let new = self.requested.at("shortNames").strings();
        let rejected = new
            .iter()
            .filter(|name| !old.contains(name) && is_taken(name));
        let errors: Vec<String> = rejected.map(|name| in_use(name)).collect();
        self.put(
            "shortNames",
            json!(if errors.is_empty() { new } else { old }),
        );
        match &errors[..] {
            [] => {}
            [name_field] => self.conflict = Some(("ShortNamesConflict", name_field.clone())),
            _ => self.conflict = Some(("ShortNamesConflict", format!("[{}]", errors.join(", ")))),
        }
    }

    /// Upstream serializes `plural` and `kind` even if they are empty.
    fn put(&mut self, name: &str, value: Value) {
        let is_empty = value.is_null() || value == json!([]) || value == json!("");
        if !is_empty || ["plural", "kind"].contains(&name) {
            self.accepted.insert(name, value);
        }
    }
}

fn in_use(name: &str) -> String {
    format!("{name:?} is already in use")
}

/// Returns the storage version if it is not in `status.storedVersions` yet.
fn newly_stored(crd: &Field<'_>) -> Option<Value> {
    let mut versions = crd.at("spec.versions").items();
    let stored = versions.find(|version| version.at("storage").is_true())?;
    let name = stored.at("name").as_str();
    let listed = crd.at("status.storedVersions").strings();
    (!listed.contains(&name)).then(|| json!(name))
}

fn established(crd: &Field<'_>, are_names_accepted: bool) -> Option<Condition> {
    const TYPE: &str = "Established";
    if is_true(crd, TYPE) {
        return None;
    }
    if !are_names_accepted {
        let is_set = super::condition(crd, TYPE).is_some();
        let message = "not all names are accepted";
        return (!is_set).then(|| Condition::new(TYPE, "False", "NotAccepted", message));
    }
    let bundle = crd.at("spec.conversion.webhook.clientConfig.caBundle");
    Some(match ca_bundle::error_message(bundle.value) {
        Some(_) => {
            let message = "The conversion webhook CABundle is invalid";
            Condition::new(TYPE, "False", "InvalidCABundle", message)
        }
        None => {
            let message = "the initial names have been accepted";
            Condition::new(TYPE, "True", "InitialNamesAccepted", message)
        }
    })
}

fn approved(crd: &Field<'_>) -> Option<Condition> {
    if !approval::is_protected(crd.at("spec.group").as_str()) {
        return None;
    }
    let (approval, message) = Approval::parse(approval::annotation(crd).as_str());
    let (status, reason) = approval.condition();
    let name = "KubernetesAPIApprovalPolicyConformant";
    Some(Condition::new(name, status, reason, &message))
}

fn terminating(crd: &Field<'_>) -> Option<Condition> {
    const TYPE: &str = "Terminating";
    if !crd.at("metadata.deletionTimestamp").is_set() {
        return None;
    }
    if crd
        .at("metadata.finalizers")
        .strings()
        .contains(&CLEANUP_FINALIZER)
    {
        let message = "CustomResource deletion is in progress";
        return Some(Condition::new(
            TYPE,
            "True",
            "InstanceDeletionInProgress",
            message,
        ));
    }
    Some(match is_true(crd, "Established") {
        true => Condition::new(
            TYPE,
            "False",
            "InstanceDeletionCompleted",
            "removed all instances",
        ),
        false => Condition::new(
            TYPE,
            "False",
            "NeverEstablished",
            "resource was never established",
        ),
    })
}

/// The desired state of a condition.
struct Condition {
    name: &'static str,
    status: &'static str,
    reason: String,
    message: String,
}

impl Condition {
    fn new(name: &'static str, status: &'static str, reason: &str, message: &str) -> Self {
        Self {
            name,
            status,
            reason: reason.to_owned(),
            message: message.to_owned(),
        }
    }

    /// Adds the condition or updates the one of the same type. `lastTransitionTime` only changes with the status.
    fn write(self, conditions: &mut Vec<Value>, now: &str) {
        let old = conditions
            .iter_mut()
            .find(|name_field| name_field["type"] == self.name);
        let time = match &old {
            Some(old) if old["status"] == self.status && old["lastTransitionTime"].is_string() => {
                old["lastTransitionTime"].clone()
            }
            _ => json!(now),
        };
        let new = json!({
            "type": self.name,
            "status": self.status,
            "reason": self.reason,
            "message": self.message,
            "lastTransitionTime": time,
        });
        match old {
            Some(old) => {
                let Value::Object(new) = new else { return };
                // Preserve fields that other clients have added.
                match old.as_object_mut() {
                    Some(old) => old.extend(new),
                    None => *old = Value::Object(new),
                }
            }
            None => conditions.push(new),
        }
    }
}

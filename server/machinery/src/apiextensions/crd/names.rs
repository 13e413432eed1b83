//! Which names a definition gets, and what its conditions say.

use std::collections::HashSet;

use super::approval::{self, Approval};
use super::{CLEANUP, certificates, is_true};
use crate::json::{Map, Value, json};
use crate::scheme::kind::Kinds;
use crate::validation::Place;

/// Brings `status.acceptedNames`, `status.storedVersions` and `status.conditions` of a definition up to date. `builtin` are
/// the kinds that ship with the binary; `others` are the other definitions of the same group. `now` is a time as RFC 3339.
///
/// A definition keeps the names that it has, whatever others ask for. Once established, it stays so.
pub fn settle<'a>(
    definition: &mut Value,
    builtin: &Kinds,
    others: impl IntoIterator<Item = &'a Value>,
    now: &str,
) {
    let place = Place::whole(definition);
    let (accepted, conflict) = accept(&place, &Taken::of(&place, builtin, others));
    let mut conditions = vec![match &conflict {
        Some((reason, message)) => Condition::new("NamesAccepted", "False", reason, message),
        None => Condition::new("NamesAccepted", "True", "NoConflicts", "no conflicts found"),
    }];
    conditions.extend(established(&place, conflict.is_none()));
    conditions.extend(approved(&place));
    conditions.extend(terminating(&place));
    let stored = newly_stored(&place);

    let Some(definition) = definition.as_object_mut() else {
        return;
    };
    let status = definition.entry("status").or_insert(Value::Null);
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
    if let Some(written) = status["conditions"].as_array_mut() {
        for condition in conditions {
            condition.write(written, now);
        }
    }
}

/// The names of a group that are in use: those of paths and those of kinds.
#[derive(Default)]
struct Taken {
    resources: HashSet<String>,
    kinds: HashSet<String>,
}

impl Taken {
    /// The definition's own names count, too, as they do upstream: a name cannot move from one purpose to another.
    fn of<'a>(
        own: &Place<'_>,
        builtin: &Kinds,
        others: impl IntoIterator<Item = &'a Value>,
    ) -> Self {
        let group = own.at("spec.group").text();
        let mut taken = Self::default();
        for kind in builtin.all().iter().filter(|kind| kind.group == group) {
            let names = [&kind.plural, &kind.singular].into_iter();
            taken
                .resources
                .extend(names.chain(&kind.short_names).cloned());
            taken.kinds.extend([kind.kind.clone(), kind.list_kind()]);
        }
        taken.add(own);
        for other in others {
            taken.add(&Place::whole(other));
        }
        taken
    }

    fn add(&mut self, definition: &Place<'_>) {
        let names = definition.at("status.acceptedNames");
        let texts = |fields: [&str; 2]| fields.map(|name| names.at(name).text().to_owned());
        self.resources.extend(texts(["plural", "singular"]));
        let short = names.at("shortNames").texts();
        self.resources.extend(short.into_iter().map(str::to_owned));
        self.kinds.extend(texts(["kind", "listKind"]));
    }
}

/// The names that a definition gets, and the last conflict: its reason, and what it is about.
fn accept(definition: &Place<'_>, taken: &Taken) -> (Value, Option<(&'static str, String)>) {
    let mut choice = Choice {
        wanted: definition.at("spec.names"),
        had: definition.at("status.acceptedNames"),
        accepted: Map::new(),
        conflict: None,
    };
    let is_resource = |name: &str| taken.resources.contains(name);
    let is_kind = |name: &str| taken.kinds.contains(name);
    choice.one("plural", "PluralConflict", is_resource);
    choice.one("singular", "SingularConflict", is_resource);
    choice.short_names(is_resource);
    choice.one("kind", "KindConflict", is_kind);
    choice.one("listKind", "ListKindConflict", is_kind);
    choice.put("categories", choice.wanted.at("categories").value.clone());
    (Value::Object(choice.accepted), choice.conflict)
}

/// The choice between the names that a definition wants, and those that it has.
struct Choice<'a> {
    wanted: Place<'a>,
    had: Place<'a>,
    accepted: Map,
    conflict: Option<(&'static str, String)>,
}

impl Choice<'_> {
    fn one(&mut self, name: &str, reason: &'static str, is_taken: impl Fn(&str) -> bool) {
        let (new, old) = (self.wanted.at(name).text(), self.had.at(name).text());
        if new != old && is_taken(new) {
            self.conflict = Some((reason, in_use(new)));
            self.put(name, json!(old));
        } else {
            self.put(name, json!(new));
        }
    }

    /// Either all of them change, or none.
    fn short_names(&mut self, is_taken: impl Fn(&str) -> bool) {
        let old = self.had.at("shortNames").texts();
        let new = self.wanted.at("shortNames").texts();
        let refused = new
            .iter()
            .filter(|name| !old.contains(name) && is_taken(name));
        let errors: Vec<String> = refused.map(|name| in_use(name)).collect();
        self.put(
            "shortNames",
            json!(if errors.is_empty() { new } else { old }),
        );
        match &errors[..] {
            [] => {}
            [one] => self.conflict = Some(("ShortNamesConflict", one.clone())),
            _ => self.conflict = Some(("ShortNamesConflict", format!("[{}]", errors.join(", ")))),
        }
    }

    /// Upstream writes the names that have no default even if they are empty.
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

/// The version that objects are stored in now, if it is not listed yet.
fn newly_stored(definition: &Place<'_>) -> Option<Value> {
    let mut versions = definition.at("spec.versions").items();
    let stored = versions.find(|version| version.at("storage").is_true())?;
    let name = stored.at("name").text();
    let listed = definition.at("status.storedVersions").texts();
    (!listed.contains(&name)).then(|| json!(name))
}

fn established(definition: &Place<'_>, are_names_accepted: bool) -> Option<Condition> {
    const TYPE: &str = "Established";
    if is_true(definition, TYPE) {
        return None;
    }
    if !are_names_accepted {
        let is_there = super::condition(definition, TYPE).is_some();
        let message = "not all names are accepted";
        return (!is_there).then(|| Condition::new(TYPE, "False", "NotAccepted", message));
    }
    let bundle = definition.at("spec.conversion.webhook.clientConfig.caBundle");
    Some(match certificates::fault(bundle.value) {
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

fn approved(definition: &Place<'_>) -> Option<Condition> {
    if !approval::is_protected(definition.at("spec.group").text()) {
        return None;
    }
    let (approval, message) = Approval::read(approval::annotation(definition).text());
    let (status, reason) = approval.condition();
    let name = "KubernetesAPIApprovalPolicyConformant";
    Some(Condition::new(name, status, reason, &message))
}

fn terminating(definition: &Place<'_>) -> Option<Condition> {
    const TYPE: &str = "Terminating";
    if !definition.at("metadata.deletionTimestamp").is_there() {
        return None;
    }
    if definition
        .at("metadata.finalizers")
        .texts()
        .contains(&CLEANUP)
    {
        let message = "CustomResource deletion is in progress";
        return Some(Condition::new(
            TYPE,
            "True",
            "InstanceDeletionInProgress",
            message,
        ));
    }
    Some(match is_true(definition, "Established") {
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

/// A condition as it should be.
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

    /// Writes it in the place of the old one of its type. The time changes only with the status.
    fn write(self, conditions: &mut Vec<Value>, now: &str) {
        let old = conditions.iter_mut().find(|one| one["type"] == self.name);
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
                // What others have added to the condition stays.
                match old.as_object_mut() {
                    Some(old) => old.extend(new),
                    None => *old = Value::Object(new),
                }
            }
            None => conditions.push(new),
        }
    }
}

//! The kinds that a definition serves.

use std::borrow::Cow;
use std::sync::Arc;

use super::{Conversion, Custom, Document, Scale, Validations, Version, VersionRank};
use crate::json::{Value, json};
use crate::printers;
use crate::scheme::kind::{GroupVersion, Kind, NameRule, Subresource};
use crate::validation::Place;

/// In the order of upstream's discovery.
const VERBS: [&str; 8] = [
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "create",
    "update",
    "watch",
];

/// The verbs of subresources.
const PART_VERBS: [&str; 3] = ["get", "patch", "update"];

/// One kind for each served version, in the order of discovery. None if the definition is not established.
/// `schemas` are those that [`super::without_schemas`] has taken out of it, if any.
pub fn kinds(definition: &Value, schemas: &[&str], revision: i64) -> Vec<Kind> {
    let definition = Place::whole(definition);
    if !super::crd::is_true(&definition, "Established") {
        return Vec::new();
    }
    let maker = Maker::of(&definition, revision);
    let mut versions: Vec<Place<'_>> = definition.at("spec.versions").items().collect();

    versions.sort_by(|one, other| rank(one).cmp(&rank(other)));
    let mut known: Vec<(Cow<'_, str>, Document)> = Vec::new();
    let (mut all, mut served) = (Vec::new(), Vec::new());
    for version in &versions {
        let written = version.at("schema.openAPIV3Schema").value;
        let taken = written
            .as_u64()
            .and_then(|number| schemas.get(usize::try_from(number).ok()?));
        let text = taken.map_or_else(|| written.to_string().into(), |text| Cow::Borrowed(*text));
        let same = known.iter().find(|(of, _)| *of == text);
        let schema = same.map_or_else(|| Document::of_text(&text), |(_, schema)| schema.clone());
        known.push((text, schema.clone()));
        all.push(Version {
            api_version: format!(
                "{}/{}",
                maker.spec.at("group").text(),
                version.at("name").text()
            ),
            schema: schema.clone(),
            replicas: scale(&version.at("subresources.scale")).map(|scale| scale.wanted),
        });
        if version.at("served").is_true() {
            served.push((version, schema));
        }
    }
    let all: Arc<[Version]> = all.into();
    let kind = |(version, schema)| maker.kind(version, schema, all.clone());
    served.into_iter().map(kind).collect()
}

fn rank<'a>(version: &Place<'a>) -> VersionRank<'a> {
    VersionRank::of(version.at("name").text())
}

/// What all versions have in common.
struct Maker<'a> {
    spec: Place<'a>,
    /// The names that the definition got.
    names: Place<'a>,
    stored: &'a str,
    name: &'a str,
    revision: i64,
    conversion: Conversion,
    is_ending: bool,
}

impl<'a> Maker<'a> {
    fn of(definition: &Place<'a>, revision: i64) -> Self {
        let spec = definition.at("spec");
        let mut versions = spec.at("versions").items();
        let stored = versions.find(|version| version.at("storage").is_true());
        let conversion = spec.at("conversion");
        let webhook = conversion.at("webhook");
        let has_webhook = conversion.at("strategy").text() == "Webhook" && webhook.is_there();
        Self {
            names: definition.at("status.acceptedNames"),
            stored: stored.map_or("", |version| version.at("name").text()),
            name: definition.at("metadata.name").text(),
            revision,
            conversion: match has_webhook {
                true => Conversion::Webhook(webhook.value.clone()),
                false => Conversion::Rename,
            },
            is_ending: super::crd::is_true(definition, "Terminating"),
            spec,
        }
    }

    fn kind(&self, version: &Place<'_>, schema: Document, versions: Arc<[Version]>) -> Kind {
        let text = |name: &str| self.names.at(name).text().to_owned();
        let texts = |name: &str| strings(self.names.at(name).texts());
        let (group, name) = (self.spec.at("group").text(), version.at("name").text());
        let is_open =
            |verb: &&str| !self.is_ending || !["create", "patch", "update"].contains(verb);
        let selectable = version.at("selectableFields").items();
        let selectable = selectable.map(|field| {
            let path = field.at("jsonPath").text();
            path.strip_prefix('.').unwrap_or(path).to_owned()
        });
        let custom = Custom {
            definition: self.name.to_owned(),
            revision: self.revision,
            schema,
            validations: Validations::default(),
            columns: columns(version.at("additionalPrinterColumns").value),
            scale: scale(&version.at("subresources.scale")),
            conversion: self.conversion.clone(),
            is_ending: self.is_ending,
            versions,
        };
        Kind {
            group: group.to_owned(),
            version: name.to_owned(),
            kind: text("kind"),
            plural: text("plural"),
            singular: text("singular"),
            list: text("listKind"),
            short_names: texts("shortNames"),
            categories: texts("categories"),
            namespaced: self.spec.at("scope").text() == "Namespaced",
            verbs: strings(VERBS.into_iter().filter(is_open)),
            subresources: parts(&version.at("subresources")),
            prefix: format!("{group}/{}", text("plural")),
            names: NameRule::Subdomain,
            selectable: selectable.collect(),
            creates_on_update: false,
            needs_version: true,
            counts_generations: true,
            returns_deleted: false,
            graceful: false,
            ttl: 0,
            stored_as: (self.stored != name).then(|| GroupVersion {
                group: group.to_owned(),
                version: self.stored.to_owned(),
            }),
            deprecated: self.warning(version),
            schema: None,
            custom: Some(Arc::new(custom)),
        }
    }

    /// The warning for clients of a deprecated version. Without a text of its own, it names the newest version that is
    /// better.
    fn warning(&self, version: &Place<'_>) -> Option<String> {
        if !version.at("deprecated").is_true() {
            return None;
        }
        let own = version.at("deprecationWarning");
        if own.is_there() {
            return Some(own.text().to_owned());
        }
        let (group, kind) = (self.spec.at("group"), self.spec.at("names.kind"));
        let (group, kind) = (group.text(), kind.text());
        let deprecated = version.at("name").text();
        let better = self.spec.at("versions").items().filter(|other| {
            let is_good = other.at("served").is_true() && !other.at("deprecated").is_true();
            is_good && rank(other) < rank(version)
        });
        let better = better.map(|other| other.at("name").text());
        let better = better.min_by(|one, other| VersionRank::of(one).cmp(&VersionRank::of(other)));
        let instead = better.map(|better| format!("; use {group}/{better} {kind}"));
        let instead = instead.unwrap_or_default();
        Some(format!(
            "{group}/{deprecated} {kind} is deprecated{instead}"
        ))
    }
}

fn strings<'a>(texts: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    texts.into_iter().map(str::to_owned).collect()
}

/// A column whose path cannot be read would be one in upstream, too, but only with errors in its cells.
fn columns(written: &Value) -> Vec<printers::Column> {
    let only_good = || {
        let columns = written.as_array().into_iter().flatten();
        let good = columns.filter(|column| printers::custom_columns(&json!([column])).is_ok());
        printers::custom_columns(&good.cloned().collect())
    };
    let columns = printers::custom_columns(written).or_else(|_| only_good());
    columns.unwrap_or_default()
}

fn parts(subresources: &Place<'_>) -> Vec<Subresource> {
    let mut parts = Vec::new();
    if subresources.at("status").is_there() {
        parts.push(Subresource {
            name: "status".to_owned(),
            group: None,
            version: None,
            kind: None,
            verbs: strings(PART_VERBS),
        });
    }
    if subresources.at("scale").is_there() {
        parts.push(Subresource {
            name: "scale".to_owned(),
            group: Some("autoscaling".to_owned()),
            version: Some("v1".to_owned()),
            kind: Some("Scale".to_owned()),
            verbs: strings(PART_VERBS),
        });
    }
    parts
}

fn scale(written: &Place<'_>) -> Option<Scale> {
    let path = |name: &str| {
        let path = written.at(name).text();
        let path = path.strip_prefix('.').unwrap_or(path);
        strings(path.split('.'))
    };
    written.is_there().then(|| Scale {
        wanted: path("specReplicasPath"),
        current: path("statusReplicasPath"),
        selector: (!written.at("labelSelectorPath").is_empty()).then(|| path("labelSelectorPath")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::discovery;
    use crate::meta::selector::fields::Fields;
    use crate::scheme::kind::Kinds;

    /// An established definition with three versions; `v1` is stored.
    const DEFINITION: &str = r#"
metadata: {name: crontabs.stable.example.com}
spec:
  group: stable.example.com
  scope: Namespaced
  names: {plural: crontabs, singular: crontab, kind: CronTab, listKind: Tabs, shortNames: [ct], categories: [all]}
  versions:
  - {name: v1beta1, served: true, storage: false, deprecated: true, schema: {openAPIV3Schema: {type: object}}}
  - {name: v2, served: false, storage: false, schema: {openAPIV3Schema: {type: object}}}
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object}}
    selectableFields: [{jsonPath: .spec.color}]
    additionalPrinterColumns: [{name: Color, type: string, jsonPath: .spec.color}]
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size, labelSelectorPath: .status.selector}
status:
  acceptedNames: {plural: crontabs, singular: crontab, kind: CronTab, listKind: Tabs, shortNames: [ct], categories: [all]}
  conditions: [{type: Established, status: "True"}]
"#;

    fn definition() -> Value {
        serde_saphyr::from_str(DEFINITION).unwrap()
    }

    #[test]
    fn a_definition_serves_its_versions() {
        let kinds = kinds(&definition(), &[], 7);
        let versions: Vec<&str> = kinds.iter().map(|kind| &*kind.version).collect();
        assert_eq!(versions, ["v1", "v1beta1"]);
        let [stable, beta] = &kinds[..] else { panic!() };
        assert_eq!(stable.prefix, "stable.example.com/crontabs");
        assert_eq!(stable.list_kind(), "Tabs");
        assert!(stable.stored_as.is_none());
        assert_eq!(beta.stored(), ("stable.example.com", "v1"));
        let warning =
            "stable.example.com/v1beta1 CronTab is deprecated; use stable.example.com/v1 CronTab";
        assert_eq!(beta.deprecated.as_deref(), Some(warning));
        let (one, other) = (
            stable.custom.as_ref().unwrap(),
            beta.custom.as_ref().unwrap(),
        );
        assert!(std::ptr::eq(
            &raw const *one.schema,
            &raw const *other.schema
        ));
        assert_eq!(
            (one.revision, &*one.definition),
            (7, "crontabs.stable.example.com")
        );
        assert_eq!(one.columns.len(), 2);
        let scale = one.scale.as_ref().unwrap();
        assert_eq!(scale.wanted, ["spec", "size"]);
        assert_eq!(scale.selector.as_ref().unwrap(), &["status", "selector"]);
        assert!(other.scale.is_none());

        let object = json!({ "spec": { "color": "red" } });
        let selects = |text: &str| Fields::read(stable, text).unwrap().matches(&object);
        assert!(selects("spec.color=red") && !selects("spec.color=blue"));
        assert!(Fields::read(beta, "spec.color=red").is_err());
    }

    #[test]
    fn definitions_that_are_not_established_serve_nothing() {
        let mut definition = definition();
        definition["status"]["conditions"][0]["status"] = json!("False");
        assert!(kinds(&definition, &[], 1).is_empty());
        assert!(kinds(&Value::Null, &[], 1).is_empty());
    }

    #[test]
    fn no_object_can_be_created_while_a_definition_is_deleted() {
        let mut definition = definition();
        let conditions = definition["status"]["conditions"].as_array_mut().unwrap();
        conditions.push(json!({ "type": "Terminating", "status": "True" }));
        let kinds = kinds(&definition, &[], 1);
        assert!(kinds[0].custom.as_ref().unwrap().is_ending);
        assert_eq!(
            kinds[0].verbs,
            ["delete", "deletecollection", "get", "list", "watch"]
        );
    }

    #[test]
    fn discovery_shows_custom_kinds_as_upstream_does() {
        let all = Kinds::builtin().with(kinds(&definition(), &[], 1).into_iter().map(Arc::new));
        let verbs = [
            "delete",
            "deletecollection",
            "get",
            "list",
            "patch",
            "create",
            "update",
            "watch",
        ];
        let part_verbs = ["get", "patch", "update"];
        let list = discovery::resources(&all, "stable.example.com", "v1").unwrap();
        assert_eq!(
            list["resources"],
            json!([
                {
                    "name": "crontabs", "singularName": "crontab", "namespaced": true, "kind": "CronTab",
                    "verbs": verbs, "shortNames": ["ct"], "categories": ["all"], "storageVersionHash": "EdX2FP+L0js=",
                },
                {
                    "name": "crontabs/status", "singularName": "", "namespaced": true, "kind": "CronTab",
                    "verbs": part_verbs,
                },
                {
                    "name": "crontabs/scale", "singularName": "", "namespaced": true, "group": "autoscaling",
                    "version": "v1", "kind": "Scale", "verbs": part_verbs,
                },
            ])
        );
        let groups = serde_json::from_str::<Value>(&discovery::aggregated(&all, false)).unwrap();
        let last = groups["items"].as_array().unwrap().last().unwrap();
        assert_eq!(last["metadata"]["name"], "stable.example.com");
        let versions = last["versions"].as_array().unwrap().iter();
        let versions: Vec<&Value> = versions.map(|version| &version["version"]).collect();
        assert_eq!(versions, ["v1", "v1beta1"]);
        let own = json!({ "group": "stable.example.com", "version": "v1", "kind": "CronTab" });
        let resource = &last["versions"][0]["resources"][0];
        assert_eq!(resource["responseKind"], own);
        assert_eq!(resource["subresources"][0]["responseKind"], own);
        assert_eq!(resource["subresources"][1]["responseKind"]["kind"], "Scale");
    }

    #[test]
    fn the_list_of_groups_follows_the_names_of_their_first_versions() {
        let of = |group: &str, version: &str| {
            let mut definition = definition();
            definition["spec"]["group"] = json!(group);
            definition["spec"]["versions"][2]["name"] = json!(version);
            definition["spec"]["versions"][0]["served"] = json!(false);
            kinds(&definition, &[], 1).into_iter().map(Arc::new)
        };
        let customs = of("a.io", "v2")
            .chain(of("b.io", "v1"))
            .chain(of("c.io", "v1"));
        let all = Kinds::builtin().with(customs);
        let names = |list: &Value, place: &str| -> Vec<String> {
            let items = list.as_array().unwrap().iter().rev().take(3).rev();
            items
                .map(|item| item.pointer(place).unwrap().as_str().unwrap().to_owned())
                .collect()
        };
        let plain = discovery::groups(&all);
        assert_eq!(names(&plain["groups"], "/name"), ["b.io", "c.io", "a.io"]);
        let aggregated =
            serde_json::from_str::<Value>(&discovery::aggregated(&all, false)).unwrap();
        assert_eq!(
            names(&aggregated["items"], "/metadata/name"),
            ["a.io", "b.io", "c.io"]
        );
    }

    #[test]
    fn custom_kinds_follow_by_group_and_newest_stable_version() {
        let kind = |group: &str, version: &str, plural: &str| {
            let mut kind = Kind::clone(Kinds::builtin().at("", "v1", "configmaps").unwrap());
            kind.group = group.to_owned();
            kind.version = version.to_owned();
            kind.plural = plural.to_owned();
            kind.kind = plural.to_uppercase();
            Arc::new(kind)
        };
        let kinds = Kinds::builtin().with([
            kind("b.io", "v1", "x"),
            kind("a.io", "v1beta1", "x"),
            kind("a.io", "v1", "z"),
            kind("a.io", "v1", "y"),
            kind("a.io", "v10", "x"),
            kind("", "v1", "pods"),
        ]);
        let count = Kinds::builtin().all().len();
        let places = kinds.all()[count + 1..].iter();
        let places: Vec<_> = places
            .map(|kind| (&*kind.group, &*kind.version, &*kind.plural))
            .collect();
        assert_eq!(
            places,
            [
                ("a.io", "v10", "x"),
                ("a.io", "v1", "y"),
                ("a.io", "v1", "z"),
                ("a.io", "v1beta1", "x"),
                ("b.io", "v1", "x"),
            ]
        );
        assert_eq!(kinds.at("", "v1", "pods").unwrap().kind, "Pod");
        assert_eq!(kinds.at("a.io", "v1", "z").unwrap().kind, "Z");
        assert_eq!(kinds.named("b.io", "v1", "X").unwrap().plural, "x");
        assert!(kinds.named("b.io", "v1", "x").is_none());
        assert!(kinds.at("b.io", "v2", "x").is_none());
    }
}

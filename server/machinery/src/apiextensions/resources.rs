//! Builds the API resources that a CRD serves.

use std::borrow::Cow;
use std::sync::Arc;

use super::{Conversion, CrdInfo, LazySchema, Scale, Version};
use crate::json::Value;
use crate::meta::version::VersionPriority;
use crate::scheme::api_resource::{ApiResource, GroupVersion, NameRule, Subresource};
use crate::scheme::crd_info::Memo;
use crate::serializer::decode::MAX_DEPTH;
use crate::validation::Field;

/// The verbs of a custom resource, in upstream's discovery order.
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
const SUBRESOURCE_VERBS: [&str; 3] = ["get", "patch", "update"];

/// Returns one resource per served version, in discovery order, or none if the CRD is not established. `schemas` holds
/// the schemas that [`super::extract_schemas`] has removed from the CRD, if any.
pub fn served_resources(crd: &Value, schemas: &[&str], revision: i64) -> Vec<ApiResource> {
    resources(crd, schemas, revision, "served")
}

/// Like [`served_resources`], but returns the storage version, whether or not it is served.
pub fn storage_resource(crd: &Value, schemas: &[&str], revision: i64) -> Option<ApiResource> {
    resources(crd, schemas, revision, "storage").pop()
}

/// Returns a resource for each version in which the field `flag` is true.
fn resources(crd: &Value, schemas: &[&str], revision: i64, flag: &'static str) -> Vec<ApiResource> {
    let crd = Field::root(crd);
    if !super::crd::is_true(&crd, "Established") {
        return Vec::new();
    }
    let builder = ResourceBuilder::new(&crd, revision);
    let mut versions: Vec<Field<'_>> = crd.at("spec.versions").items().collect();

    versions.sort_by(|first, other| priority(first).cmp(&priority(other)));
    let mut seen: Vec<(Cow<'_, str>, LazySchema)> = Vec::new();
    let (mut all, mut selected) = (Vec::new(), Vec::new());
    for version in &versions {
        let declared = version.at("schema.openAPIV3Schema").value;
        let extracted = declared
            .as_u64()
            .and_then(|number| schemas.get(usize::try_from(number).ok()?));
        let text =
            extracted.map_or_else(|| declared.to_string().into(), |text| Cow::Borrowed(*text));
        let same = seen.iter().find(|(json, _)| *json == text);
        let schema = same.map_or_else(
            || LazySchema::from_json(&text),
            |(_, schema)| schema.clone(),
        );
        seen.push((text, schema.clone()));
        all.push(Version {
            api_version: format!(
                "{}/{}",
                builder.spec.at("group").as_str(),
                version.at("name").as_str()
            ),
            schema: schema.clone(),
            replicas: scale(&version.at("subresources.scale")).map(|scale| scale.spec_replicas),
        });
        if version.at(flag).is_true() {
            selected.push((version, schema));
        }
    }
    let all: Arc<[Version]> = all.into();
    let build = |(version, schema)| builder.build(version, schema, all.clone());
    selected.into_iter().map(build).collect()
}

fn priority<'a>(version: &Field<'a>) -> VersionPriority<'a> {
    VersionPriority::new(version.at("name").as_str())
}

/// The data that all versions of a CRD share.
struct ResourceBuilder<'a> {
    spec: Field<'a>,
    /// `status.acceptedNames`.
    names: Field<'a>,
    stored: &'a str,
    name: &'a str,
    revision: i64,
    conversion: Conversion,
    is_terminating: bool,
}

impl<'a> ResourceBuilder<'a> {
    fn new(crd: &Field<'a>, revision: i64) -> Self {
        let spec = crd.at("spec");
        let mut versions = spec.at("versions").items();
        let stored = versions.find(|version| version.at("storage").is_true());
        let conversion = spec.at("conversion");
        let webhook = conversion.at("webhook");
        let has_webhook = conversion.at("strategy").as_str() == "Webhook" && webhook.is_set();
        Self {
            names: crd.at("status.acceptedNames"),
            stored: stored.map_or("", |version| version.at("name").as_str()),
            name: crd.at("metadata.name").as_str(),
            revision,
            conversion: match has_webhook {
                true => Conversion::Webhook(webhook.value.clone()),
                false => Conversion::None,
            },
            is_terminating: super::crd::is_true(crd, "Terminating"),
            spec,
        }
    }

    fn build(
        &self,
        version: &Field<'_>,
        schema: LazySchema,
        versions: Arc<[Version]>,
    ) -> ApiResource {
        let text = |name: &str| self.names.at(name).as_str().to_owned();
        let name_list = |name: &str| strings(self.names.at(name).strings());
        let (group, name) = (self.spec.at("group").as_str(), version.at("name").as_str());
        let is_allowed =
            |verb: &&str| !self.is_terminating || !["create", "patch", "update"].contains(verb);
        let selectable = version.at("selectableFields").items();
        let selectable = selectable.map(|field| {
            let path = field.at("jsonPath").as_str();
            path.strip_prefix('.').unwrap_or(path).to_owned()
        });
        let custom = CrdInfo {
            crd_name: self.name.to_owned(),
            revision: self.revision,
            schema,
            compiled_rules: Memo::default(),
            printer_columns: version.at("additionalPrinterColumns").value.clone(),
            compiled_columns: Memo::default(),
            scale: scale(&version.at("subresources.scale"))
                .filter(|scale| scale.spec_replicas.len() <= MAX_DEPTH),
            conversion: self.conversion.clone(),
            is_terminating: self.is_terminating,
            versions,
        };
        ApiResource {
            group: group.to_owned(),
            version: name.to_owned(),
            kind: text("kind"),
            plural: text("plural"),
            singular: text("singular"),
            list: text("listKind"),
            short_names: name_list("shortNames"),
            categories: name_list("categories"),
            namespaced: self.spec.at("scope").as_str() == "Namespaced",
            verbs: strings(VERBS.into_iter().filter(is_allowed)),
            subresources: build_subresources(&version.at("subresources")),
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

    /// Returns the deprecation warning of a version. The default message recommends the served, non-deprecated version
    /// with the highest priority, if it ranks above this one.
    fn warning(&self, version: &Field<'_>) -> Option<String> {
        if !version.at("deprecated").is_true() {
            return None;
        }
        let explicit = version.at("deprecationWarning");
        if explicit.is_set() {
            return Some(explicit.as_str().to_owned());
        }
        let (group, kind) = (self.spec.at("group"), self.spec.at("names.kind"));
        let (group, kind) = (group.as_str(), kind.as_str());
        let deprecated = version.at("name").as_str();
        let preferred = self.spec.at("versions").items().filter(|other| {
            let is_eligible = other.at("served").is_true() && !other.at("deprecated").is_true();
            is_eligible && priority(other) < priority(version)
        });
        let preferred = preferred.map(|other| other.at("name").as_str());
        let preferred = preferred
            .min_by(|first, other| VersionPriority::new(first).cmp(&VersionPriority::new(other)));
        let instead = preferred.map(|preferred| format!("; use {group}/{preferred} {kind}"));
        let instead = instead.unwrap_or_default();
        Some(format!(
            "{group}/{deprecated} {kind} is deprecated{instead}"
        ))
    }
}

fn strings<'a>(items: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    items.into_iter().map(str::to_owned).collect()
}

fn build_subresources(subresources: &Field<'_>) -> Vec<Subresource> {
    let mut enabled = Vec::new();
    if subresources.at("status").is_set() {
        enabled.push(Subresource {
            name: "status".to_owned(),
            group: None,
            version: None,
            kind: None,
            verbs: strings(SUBRESOURCE_VERBS),
        });
    }
    if subresources.at("scale").is_set() {
        enabled.push(Subresource {
            name: "scale".to_owned(),
            group: Some("autoscaling".to_owned()),
            version: Some("v1".to_owned()),
            kind: Some("Scale".to_owned()),
            verbs: strings(SUBRESOURCE_VERBS),
        });
    }
    enabled
}

fn scale(declared: &Field<'_>) -> Option<Scale> {
    let path = |name: &str| {
        let path = declared.at(name).as_str();
        let path = path.strip_prefix('.').unwrap_or(path);
        strings(path.split('.'))
    };
    declared.is_set().then(|| Scale {
        spec_replicas: path("specReplicasPath"),
        status_replicas: path("statusReplicasPath"),
        selector: (!declared.at("labelSelectorPath").is_empty()).then(|| path("labelSelectorPath")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::discovery;
    use crate::json::json;
    use crate::scheme::api_resource::Scheme;
    use crate::selector::fields::FieldSelector;

    /// An established CRD with three versions. `v1` is the storage version.
    const CRD: &str = r#"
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

    fn crd() -> Value {
        serde_saphyr::from_str(CRD).unwrap()
    }

    #[test]
    fn crd_serves_its_versions() {
        let resources = served_resources(&crd(), &[], 7);
        let versions: Vec<&str> = resources
            .iter()
            .map(|resource| &*resource.version)
            .collect();
        assert_eq!(versions, ["v1", "v1beta1"]);
        let [stable, beta] = &resources[..] else {
            panic!()
        };
        assert_eq!(stable.prefix, "stable.example.com/crontabs");
        assert_eq!(stable.list_kind(), "Tabs");
        assert!(stable.stored_as.is_none());
        assert_eq!(beta.stored(), ("stable.example.com", "v1"));
        let warning =
            "stable.example.com/v1beta1 CronTab is deprecated; use stable.example.com/v1 CronTab";
        assert_eq!(beta.deprecated.as_deref(), Some(warning));
        let (first, other) = (
            stable.custom.as_ref().unwrap(),
            beta.custom.as_ref().unwrap(),
        );
        assert!(std::ptr::eq(
            &raw const *first.schema,
            &raw const *other.schema
        ));
        assert_eq!(
            (first.revision, &*first.crd_name),
            (7, "crontabs.stable.example.com")
        );
        assert_eq!(crate::printers::columns(stable).len(), 2);
        let scale = first.scale.as_ref().unwrap();
        assert_eq!(scale.spec_replicas, ["spec", "size"]);
        assert_eq!(scale.selector.as_ref().unwrap(), &["status", "selector"]);
        assert!(other.scale.is_none());

        let object = json!({ "spec": { "color": "red" } });
        let selects = |text: &str| FieldSelector::parse(stable, text).unwrap().matches(&object);
        assert!(selects("spec.color=red") && !selects("spec.color=blue"));
        assert!(FieldSelector::parse(beta, "spec.color=red").is_err());
    }

    #[test]
    fn unestablished_crd_serves_nothing() {
        let mut crd = crd();
        crd["status"]["conditions"][0]["status"] = json!("False");
        assert!(served_resources(&crd, &[], 1).is_empty());
        assert!(served_resources(&Value::Null, &[], 1).is_empty());
    }

    #[test]
    fn terminating_crd_does_not_allow_create() {
        let mut crd = crd();
        let conditions = crd["status"]["conditions"].as_array_mut().unwrap();
        conditions.push(json!({ "type": "Terminating", "status": "True" }));
        let resources = served_resources(&crd, &[], 1);
        assert!(resources[0].custom.as_ref().unwrap().is_terminating);
        assert_eq!(
            resources[0].verbs,
            ["delete", "deletecollection", "get", "list", "watch"]
        );
    }

    #[test]
    fn discovery_of_custom_resources_matches_upstream() {
        let all = Scheme::builtin()
            .with_custom_resources(served_resources(&crd(), &[], 1).into_iter().map(Arc::new));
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
        let subresource_verbs = ["get", "patch", "update"];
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
                    "verbs": subresource_verbs,
                },
                {
                    "name": "crontabs/scale", "singularName": "", "namespaced": true, "group": "autoscaling",
                    "version": "v1", "kind": "Scale", "verbs": subresource_verbs,
                },
            ])
        );
        let groups = serde_json::from_str::<Value>(&discovery::aggregated(&all, false)).unwrap();
        let last = groups["items"].as_array().unwrap().last().unwrap();
        assert_eq!(last["metadata"]["name"], "stable.example.com");
        let versions = last["versions"].as_array().unwrap().iter();
        let versions: Vec<&Value> = versions.map(|version| &version["version"]).collect();
        assert_eq!(versions, ["v1", "v1beta1"]);
        let parent_kind =
            json!({ "group": "stable.example.com", "version": "v1", "kind": "CronTab" });
        let resource = &last["versions"][0]["resources"][0];
        assert_eq!(resource["responseKind"], parent_kind);
        assert_eq!(resource["subresources"][0]["responseKind"], parent_kind);
        assert_eq!(resource["subresources"][1]["responseKind"]["kind"], "Scale");
    }

    #[test]
    fn the_list_of_groups_follows_the_names_of_their_first_versions() {
        let served = |group: &str, version: &str| {
            let mut crd = crd();
            crd["spec"]["group"] = json!(group);
            crd["spec"]["versions"][2]["name"] = json!(version);
            crd["spec"]["versions"][0]["served"] = json!(false);
            served_resources(&crd, &[], 1).into_iter().map(Arc::new)
        };
        let customs = served("a.io", "v2")
            .chain(served("b.io", "v1"))
            .chain(served("c.io", "v1"));
        let all = Scheme::builtin().with_custom_resources(customs);
        let names = |list: &Value, pointer: &str| -> Vec<String> {
            let items = list.as_array().unwrap().iter().rev().take(3).rev();
            items
                .map(|item| item.pointer(pointer).unwrap().as_str().unwrap().to_owned())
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
    fn custom_resources_are_sorted_by_group_and_version_priority() {
        let resource = |group: &str, version: &str, plural: &str| {
            let mut resource = ApiResource::clone(
                Scheme::builtin()
                    .find_resource("", "v1", "configmaps")
                    .unwrap(),
            );
            resource.group = group.to_owned();
            resource.version = version.to_owned();
            resource.plural = plural.to_owned();
            resource.kind = plural.to_uppercase();
            Arc::new(resource)
        };
        let resources = Scheme::builtin().with_custom_resources([
            resource("b.io", "v1", "x"),
            resource("a.io", "v1beta1", "x"),
            resource("a.io", "v1", "z"),
            resource("a.io", "v1", "y"),
            resource("a.io", "v10", "x"),
            resource("", "v1", "pods"),
        ]);
        let count = Scheme::builtin().all().len();
        let sorted = resources.all()[count + 1..].iter();
        let sorted: Vec<_> = sorted
            .map(|resource| (&*resource.group, &*resource.version, &*resource.plural))
            .collect();
        assert_eq!(
            sorted,
            [
                ("a.io", "v10", "x"),
                ("a.io", "v1", "y"),
                ("a.io", "v1", "z"),
                ("a.io", "v1beta1", "x"),
                ("b.io", "v1", "x"),
            ]
        );
        assert_eq!(
            resources.find_resource("", "v1", "pods").unwrap().kind,
            "Pod"
        );
        assert_eq!(
            resources.find_resource("a.io", "v1", "z").unwrap().kind,
            "Z"
        );
        assert_eq!(resources.find_kind("b.io", "v1", "X").unwrap().plural, "x");
        assert!(resources.find_kind("b.io", "v1", "x").is_none());
        assert!(resources.find_resource("b.io", "v2", "x").is_none());
    }
}

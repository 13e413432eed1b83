//! Names in conflict, and what conditions say.

use super::*;
use crate::scheme::kind::Kinds;

const NOW: &str = "2026-01-10T12:00:00Z";
const LATER: &str = "2026-01-10T13:00:00Z";

/// Names as upstream's tests give them: plural, singular, kind, kind of lists, short names.
fn names(text: &str) -> Value {
    let mut words = text
        .split(' ')
        .map(|word| if word == "-" { "" } else { word });
    let mut next = || words.next().unwrap_or_default();
    let mut names =
        json!({ "plural": next(), "singular": next(), "kind": next(), "listKind": next() });
    names["shortNames"] = words.collect();
    names
}

fn named(group: &str, wanted: &str, had: &str) -> Value {
    json!({
        "metadata": { "name": "a" },
        "spec": {
            "group": group,
            "names": names(wanted),
            "versions": [{ "name": "v1", "served": true, "storage": true }],
        },
        "status": { "acceptedNames": names(had) },
    })
}

fn settled(mut definition: Value, others: &[Value]) -> Value {
    settle(&mut definition, Kinds::builtin(), others, NOW);
    let once = definition.clone();
    settle(&mut definition, Kinds::builtin(), others, LATER);
    assert_eq!(definition, once, "not idempotent");
    definition
}

fn condition<'a>(definition: &'a Value, name: &str) -> [&'a str; 3] {
    let conditions = definition["status"]["conditions"].as_array().unwrap();
    let found = conditions.iter().find(|one| one["type"] == name);
    let found = found.unwrap_or(&Value::Null);
    ["status", "reason", "message"].map(|field| found[field].as_str().unwrap_or_default())
}

#[test]
fn who_was_first_keeps_its_names() {
    let all = "alfa delta echo foxtrot golf hotel";
    for (had, other, expected, reason, message) in [
        ("", "", all, "", ""),
        (
            "",
            "india alfa - -",
            "- delta echo foxtrot golf hotel",
            "PluralConflict",
            "alfa",
        ),
        (
            "",
            "india indias - - delta",
            "alfa - echo foxtrot golf hotel",
            "SingularConflict",
            "delta",
        ),
        (
            "",
            "india indias - - hotel",
            "alfa delta echo foxtrot",
            "ShortNamesConflict",
            "hotel",
        ),
        (
            "",
            "india indias - echo",
            "alfa delta - foxtrot golf hotel",
            "KindConflict",
            "echo",
        ),
        (
            "",
            "india indias foxtrot -",
            "alfa delta echo - golf hotel",
            "ListKindConflict",
            "foxtrot",
        ),
        ("", "india echo - -", all, "", ""),
        (
            "zulu yankee xray whiskey victor uniform",
            "india indias foxtrot - delta",
            "alfa yankee echo whiskey golf hotel",
            "ListKindConflict",
            "foxtrot",
        ),
        (
            "zulu yankee xray whiskey victor uniform",
            "india indias foxtrot - delta golf",
            "alfa yankee echo whiskey victor uniform",
            "ListKindConflict",
            "foxtrot",
        ),
        (all, "india indias - -", all, "", ""),
        (
            "alfa delta echo foxtrot golf hotel kilo",
            "india indias - -",
            all,
            "",
            "",
        ),
    ] {
        let others = match other {
            "" => Vec::new(),
            _ => vec![named("bravo.com", other, other)],
        };
        let definition = settled(named("bravo.com", all, had), &others);
        let mut accepted = names(expected);
        let fields = accepted.as_object_mut().unwrap();
        fields.retain(|name, value| {
            ["plural", "kind"].contains(&name.as_str())
                || (*value != json!("") && *value != json!([]))
        });
        assert_eq!(definition["status"]["acceptedNames"], accepted, "{other}");
        let in_use = format!("{message:?} is already in use");
        let (names, established) = match reason {
            "" => (
                ["True", "NoConflicts", "no conflicts found"],
                [
                    "True",
                    "InitialNamesAccepted",
                    "the initial names have been accepted",
                ],
            ),
            _ => (
                ["False", reason, &in_use],
                ["False", "NotAccepted", "not all names are accepted"],
            ),
        };
        assert_eq!(condition(&definition, "NamesAccepted"), names, "{other}");
        assert_eq!(
            condition(&definition, "Established"),
            established,
            "{other}"
        );
        assert_eq!(definition["status"]["storedVersions"], json!(["v1"]));
    }
}

#[test]
fn kinds_of_the_binary_keep_their_names() {
    let definition = settled(named("networking.k8s.io", "webs ing Web WebList", ""), &[]);
    let refused = ["False", "SingularConflict", "\"ing\" is already in use"];
    assert_eq!(condition(&definition, "NamesAccepted"), refused);
}

#[test]
fn a_definition_stays_established_and_times_change_with_the_status() {
    let mut definition = settled(named("bravo.com", "as a A AList", ""), &[]);
    definition["spec"]["names"]["singular"] = json!("b");
    definition["spec"]["versions"] = json!([{ "name": "v2", "storage": true }]);
    let other = named("bravo.com", "bs b B BList", "bs b B BList");
    settle(&mut definition, Kinds::builtin(), [&other], LATER);
    assert_eq!(
        condition(&definition, "NamesAccepted")[1],
        "SingularConflict"
    );
    assert_eq!(condition(&definition, "Established")[0], "True");
    let conditions = &definition["status"]["conditions"];
    assert_eq!(conditions[0]["lastTransitionTime"], LATER);
    assert_eq!(conditions[1]["lastTransitionTime"], NOW);
    assert_eq!(definition["status"]["storedVersions"], json!(["v1", "v2"]));
}

#[test]
fn protected_groups_and_deletions_have_conditions_of_their_own() {
    let mut definition = named("a.k8s.io", "as a A AList", "");
    definition["metadata"]["annotations"] =
        json!({ "api-approved.kubernetes.io": "unapproved, test" });
    definition["metadata"]["deletionTimestamp"] = json!(NOW);
    definition["metadata"]["finalizers"] = json!([CLEANUP]);
    let mut definition = settled(definition, &[]);
    assert_eq!(
        condition(&definition, "KubernetesAPIApprovalPolicyConformant"),
        [
            "False",
            "UnapprovedAnnotation",
            "not approved: \"unapproved, test\""
        ]
    );
    assert_eq!(
        condition(&definition, "Terminating"),
        [
            "True",
            "InstanceDeletionInProgress",
            "CustomResource deletion is in progress"
        ]
    );
    definition["metadata"]["finalizers"] = json!(["example.com/other"]);
    let definition = settled(definition, &[]);
    let completed = [
        "False",
        "InstanceDeletionCompleted",
        "removed all instances",
    ];
    assert_eq!(condition(&definition, "Terminating"), completed);
}

#[test]
fn a_webhook_without_certificates_delays_the_definition() {
    let mut definition = named("bravo.com", "as a A AList", "");
    definition["spec"]["conversion"] =
        json!({ "strategy": "Webhook", "webhook": { "clientConfig": { "caBundle": "Cg==" } } });
    let definition = settled(definition, &[]);
    let expected = [
        "False",
        "InvalidCABundle",
        "The conversion webhook CABundle is invalid",
    ];
    assert_eq!(condition(&definition, "Established"), expected);
}

#[test]
fn damaged_definitions_do_no_harm() {
    for damaged in [
        json!(null),
        json!([1]),
        json!({ "spec": 1, "status": 2 }),
        json!({ "status": { "conditions": [1, { "type": 3 }], "storedVersions": {}, "acceptedNames": 4 } }),
    ] {
        settled(damaged, &[json!(1), json!({ "status": [] })]);
    }
}

//! Name conflicts and conditions.

use super::*;
use crate::scheme::api_resource::Scheme;

const NOW: &str = "2026-01-10T12:00:00Z";
const LATER: &str = "2026-01-10T13:00:00Z";

/// Parses names in the order of upstream's tests: plural, singular, kind, list kind, short names.
fn names(str_value: &str) -> Value {
    let mut message = str_value
        .split(' ')
        .map(|keyword| if keyword == "-" { "" } else { keyword });
    let mut next = || message.next().unwrap_or_default();
    let mut names =
        json!({ "plural": next(), "singular": next(), "kind": next(), "listKind": next() });
    names["shortNames"] = message.collect();
    names
}

fn named(group: &str, requested: &str, previous: &str) -> Value {
    json!({
        "metadata": { "name": "a" },
        "spec": {
            "group": group,
            "names": names(requested),
            "versions": [{ "name": "v1", "served": true, "storage": true }],
        },
        "status": { "acceptedNames": names(previous) },
    })
}

fn with_status(mut crd: Value, others: &[Value]) -> Value {
    update_status(&mut crd, Scheme::builtin(), others, NOW);
    let once = crd.clone();
    update_status(&mut crd, Scheme::builtin(), others, LATER);
    assert_eq!(crd, once, "not idempotent");
    crd
}

fn condition<'a>(crd: &'a Value, name: &str) -> [&'a str; 3] {
    let conditions = crd["status"]["conditions"].as_array().unwrap();
    let found = conditions.iter().find(|item| item["type"] == name);
    let found = found.unwrap_or(&Value::Null);
    ["status", "reason", "message"].map(|field| found[field].as_str().unwrap_or_default())
}

#[test]
fn first_crd_keeps_its_names() {
    let all = "alfa delta echo foxtrot golf hotel";
    for (previous, other, expected, reason, message) in [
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
        let crd = with_status(named("bravo.com", all, previous), &others);
        let mut accepted = names(expected);
        let fields = accepted.as_object_mut().unwrap();
        fields.retain(|name, value| {
            ["plural", "kind"].contains(&name.as_str())
                || (*value != json!("") && *value != json!([]))
        });
        assert_eq!(crd["status"]["acceptedNames"], accepted, "{other}");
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
        assert_eq!(condition(&crd, "NamesAccepted"), names, "{other}");
        assert_eq!(condition(&crd, "Established"), established, "{other}");
        assert_eq!(crd["status"]["storedVersions"], json!(["v1"]));
    }
}

#[test]
fn built_in_resources_keep_their_names() {
    let crd = with_status(named("networking.k8s.io", "webs ing Web WebList", ""), &[]);
    let rejected = ["False", "SingularConflict", "\"ing\" is already in use"];
    assert_eq!(condition(&crd, "NamesAccepted"), rejected);
}

#[test]
fn crd_stays_established_and_transition_times_follow_the_status() {
    let mut crd = with_status(named("bravo.com", "as a A AList", ""), &[]);
    crd["spec"]["names"]["singular"] = json!("b");
    crd["spec"]["versions"] = json!([{ "name": "v2", "storage": true }]);
    let other = named("bravo.com", "bs b B BList", "bs b B BList");
    update_status(&mut crd, Scheme::builtin(), [&other], LATER);
    assert_eq!(condition(&crd, "NamesAccepted")[1], "SingularConflict");
    assert_eq!(condition(&crd, "Established")[0], "True");
    let conditions = &crd["status"]["conditions"];
    assert_eq!(conditions[0]["lastTransitionTime"], LATER);
    assert_eq!(conditions[1]["lastTransitionTime"], NOW);
    assert_eq!(crd["status"]["storedVersions"], json!(["v1", "v2"]));
}

#[test]
fn protected_groups_and_deletions_have_conditions_of_their_own() {
    let mut crd = named("a.k8s.io", "as a A AList", "");
    crd["metadata"]["annotations"] = json!({ "api-approved.kubernetes.io": "unapproved, test" });
    crd["metadata"]["deletionTimestamp"] = json!(NOW);
    crd["metadata"]["finalizers"] = json!([CLEANUP_FINALIZER]);
    let mut crd = with_status(crd, &[]);
    assert_eq!(
        condition(&crd, "KubernetesAPIApprovalPolicyConformant"),
        [
            "False",
            "UnapprovedAnnotation",
            "not approved: \"unapproved, test\""
        ]
    );
    assert_eq!(
        condition(&crd, "Terminating"),
        [
            "True",
            "InstanceDeletionInProgress",
            "CustomResource deletion is in progress"
        ]
    );
    crd["metadata"]["finalizers"] = json!(["example.com/other"]);
    let crd = with_status(crd, &[]);
    let completed = [
        "False",
        "InstanceDeletionCompleted",
        "removed all instances",
    ];
    assert_eq!(condition(&crd, "Terminating"), completed);
}

#[test]
fn invalid_ca_bundle_prevents_establishing() {
    let mut crd = named("bravo.com", "as a A AList", "");
    crd["spec"]["conversion"] =
        json!({ "strategy": "Webhook", "webhook": { "clientConfig": { "caBundle": "Cg==" } } });
    let crd = with_status(crd, &[]);
    let expected = [
        "False",
        "InvalidCABundle",
        "The conversion webhook CABundle is invalid",
    ];
    assert_eq!(condition(&crd, "Established"), expected);
}

#[test]
fn status_update_of_malformed_crds_does_not_panic() {
    for malformed in [
        json!(null),
        json!([1]),
        json!({ "spec": 1, "status": 2 }),
        json!({ "status": { "conditions": [1, { "type": 3 }], "storedVersions": {}, "acceptedNames": 4 } }),
    ] {
        with_status(malformed, &[json!(1), json!({ "status": [] })]);
    }
}

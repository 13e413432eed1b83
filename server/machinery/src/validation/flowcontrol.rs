//! Checks for FlowSchemas and PriorityLevelConfigurations.

use super::error_list::ErrorList;
use super::field::Field;
use super::names;

const VERBS: [&str; 9] = [
    "create",
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "proxy",
    "update",
    "watch",
];

/// The bits of a flow's hash from which shuffle sharding deals a hand.
const MAX_HASH_BITS: f64 = 60.0;

/// Checks that `*` is the only item of a list that has it.
pub(super) fn check_wildcard(list: &Field<'_>, errs: &mut ErrorList) {
    if list.len() > 1 && list.strings().contains(&"*") {
        errs.invalid(list, "if '*' is present, must not specify other values");
    }
}

fn named_items<'a>(
    list: &Field<'a>,
    errs: &mut ErrorList,
) -> impl Iterator<Item = Field<'a>> + use<'a> {
    check_wildcard(list, errs);
    list.items().filter(|item| item.as_str() != "*")
}

pub(super) fn check_verbs(verbs: &Field<'_>, errs: &mut ErrorList) {
    for verb in named_items(verbs, errs) {
        errs.check_enum(&verb, &VERBS);
    }
}

pub(super) fn check_namespaces(namespaces: &Field<'_>, errs: &mut ErrorList) {
    for namespace in named_items(namespaces, errs) {
        errs.invalid_each(&namespace, names::label(namespace.as_str()));
    }
}

pub(super) fn check_urls(urls: &Field<'_>, errs: &mut ErrorList) {
    for url in named_items(urls, errs) {
        let detail = match url.as_str() {
            "" => "must not be empty",
            path if !path.starts_with('/') => "must start with slash",
            path if path.contains(' ') => "must not contain white-space",
            path if path.contains("//") => "must not contain double slash",
            path if path.strip_suffix("/*").unwrap_or(path).contains('*') => {
                "wildcard can only do suffix matching"
            }
            _ => continue,
        };
        errs.invalid_str(&url, detail);
    }
}

pub(super) fn check_hand_size(queuing: &Field<'_>, errs: &mut ErrorList) {
    let field = queuing.at("handSize");
    let [queues, hand_size] =
        [&queuing.at("queues"), &field].map(|field| field.value.as_f64().unwrap_or_default());
    if hand_size > queues {
        errs.invalid(
            &field,
            format!("should not be greater than queues ({queues})"),
        );
    } else if (queues.log2() * hand_size).ceil() > MAX_HASH_BITS {
        errs.invalid(&field, format!("required entropy bits of deckSize {queues} and handSize {hand_size} should not be greater than {MAX_HASH_BITS}"));
    }
}

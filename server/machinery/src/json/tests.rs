//! Differential tests against `serde_json`.

use std::hash::{BuildHasher, RandomState};

use serde::Deserialize;

use super::map::MAX_SMALL_LEN;
use super::*;

/// Returns keys of various lengths, with shared first bytes, including the empty key.
fn name(number: usize) -> String {
    let c = ["a", "b", "ä", "\""][number % 4];
    c.repeat(number / 4 * 2) + &"z".repeat(number % 4)
}

#[test]
fn small_and_large_maps_behave_like_serde_json() {
    for names in [3, MAX_SMALL_LEN, MAX_SMALL_LEN + 1, 3 * MAX_SMALL_LEN] {
        let (mut ours, mut model) = (Map::new(), serde_json::Map::new());
        for step in 0..3000_usize {
            let name = name(step * step / 7 % names);
            let (got, expected) = match step % 7 {
                0 => (ours.remove(&name), model.remove(&name)),
                1 => (ours.get(&name).cloned(), model.get(&name).cloned()),
                2 => (
                    Some(ours.entry(&name).or_insert(step.into()).clone()),
                    Some(model.entry(&name).or_insert(step.into()).clone()),
                ),
                _ => (
                    ours.insert(&name, step.into()),
                    model.insert(name, step.into()),
                ),
            };
            assert_eq!(
                got.and_then(|value| value.as_u64()),
                expected.and_then(|value| value.as_u64())
            );
            if step % 1000 == 999 {
                ours.retain(|name, _| name.len() % 3 == 0);
                model.retain(|name, _| name.len() % 3 == 0);
            }
            assert!(ours.keys().eq(model.keys()), "at step {step}");
        }
        assert_eq!(
            Value::Object(ours).to_string(),
            serde_json::Value::Object(model).to_string()
        );
    }
}

#[test]
fn a_map_that_was_large_is_equal_to_a_small_one_with_the_same_fields() {
    let mut shrunk: Map = (0..2 * MAX_SMALL_LEN)
        .map(|left| (name(left), json!(left)))
        .collect();
    shrunk.retain(|_, value| *value == 5);
    let small = Map::from_iter([(name(5), json!(5))]);
    assert_eq!(shrunk, small);
    let hasher = RandomState::new();
    assert_eq!(hasher.hash_one(&shrunk), hasher.hash_one(&small));
    assert_ne!(shrunk, Map::from_iter([(name(5), json!(6))]));
}

#[test]
fn strings_that_differ_in_one_byte_are_not_equal() {
    for length in 0..40 {
        let string = "a".repeat(length);
        assert!(
            are_equal(&string, &"a".repeat(length)) && !are_equal(&string, &"a".repeat(length + 1))
        );
        for index in 0..length {
            let mut right = string.clone();
            right.replace_range(index..=index, "b");
            assert!(!are_equal(&string, &right), "{right}");
        }
    }
}

/// With a `Vec`, this would move 2 TB of memory.
#[test]
fn many_names_in_reverse_order_are_sorted() {
    let names = (0..300_000).rev().map(|number| format!("{number:06}"));
    let map: Map = names.map(|name| (name, Value::Null)).collect();
    assert!(map.len() == 300_000 && map.keys().is_sorted());
}

#[test]
fn parsing_and_formatting_match_serde_json() {
    let string = r#"{"b": [1, -2, 0.1, 1e300, 18446744073709551615, null], "a": {"\n\u00e4": true, "": ""}, "b": [{}, []], "c": 1.0}"#;
    for string in [string, &string.replacen("\"b\"", "\"d\"", 1)] {
        let ours: Value = serde_json::from_str(string).unwrap();
        let model: serde_json::Value = serde_json::from_str(string).unwrap();
        assert_eq!(format!("{ours} {ours:#}"), format!("{model} {model:#}"));
        assert_eq!(serde_json::Value::deserialize(&ours).unwrap(), model);
    }
}

#[test]
fn the_macro_takes_json_with_expressions_in_it() {
    let (name, list) = ("n", vec![1, 2]);
    let tree = json!({
        "a": [null, -1, [], { name: list }, list.len()], (name.repeat(2)): None::<bool>, "b": {}, "c": 1 + 1,
    });
    let string = r#"{"a":[null,-1,[],{"n":[1,2]},2],"b":{},"c":2,"nn":null}"#;
    assert_eq!(tree.to_string(), string);
    assert_eq!(tree.pointer("/a/3/n/1"), Some(&json!(2)));
    assert!(tree["none"][7]["below"].is_null());
}

//! The tree beside that of `serde_json`, which is its model.

use std::hash::{BuildHasher, RandomState};

use serde::Deserialize;

use super::map::FEW;
use super::*;

/// Short and long, with the same first byte, and one that is empty.
fn name(number: usize) -> String {
    let letter = ["a", "b", "ä", "\""][number % 4];
    letter.repeat(number / 4 * 2) + &"z".repeat(number % 4)
}

#[test]
fn small_and_large_maps_do_what_those_of_serde_json_do() {
    for names in [3, FEW, FEW + 1, 3 * FEW] {
        let (mut ours, mut model) = (Map::new(), serde_json::Map::new());
        for step in 0..3000_usize {
            let name = name(step * step / 7 % names);
            let (got, wanted) = match step % 7 {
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
                wanted.and_then(|value| value.as_u64())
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
    let mut shrunk: Map = (0..2 * FEW).map(|one| (name(one), json!(one))).collect();
    shrunk.retain(|_, value| *value == 5);
    let small = Map::from_iter([(name(5), json!(5))]);
    assert_eq!(shrunk, small);
    let hasher = RandomState::new();
    assert_eq!(hasher.hash_one(&shrunk), hasher.hash_one(&small));
    assert_ne!(shrunk, Map::from_iter([(name(5), json!(6))]));
}

#[test]
fn texts_that_differ_in_any_one_byte_are_not_equal() {
    for length in 0..40 {
        let text = "a".repeat(length);
        assert!(
            are_equal(&text, &"a".repeat(length)) && !are_equal(&text, &"a".repeat(length + 1))
        );
        for place in 0..length {
            let mut other = text.clone();
            other.replace_range(place..=place, "b");
            assert!(!are_equal(&text, &other), "{other}");
        }
    }
}

/// In a list, this would move 2 TB.
#[test]
fn many_names_in_reverse_order_are_sorted() {
    let names = (0..300_000).rev().map(|number| format!("{number:06}"));
    let map: Map = names.map(|name| (name, Value::Null)).collect();
    assert!(map.len() == 300_000 && map.keys().is_sorted());
}

#[test]
fn text_is_read_and_written_as_serde_json_does_it() {
    let text = r#"{"b": [1, -2, 0.1, 1e300, 18446744073709551615, null], "a": {"\n\u00e4": true, "": ""}, "b": [{}, []], "c": 1.0}"#;
    for text in [text, &text.replacen("\"b\"", "\"d\"", 1)] {
        let ours: Value = serde_json::from_str(text).unwrap();
        let model: serde_json::Value = serde_json::from_str(text).unwrap();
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
    let text = r#"{"a":[null,-1,[],{"n":[1,2]},2],"b":{},"c":2,"nn":null}"#;
    assert_eq!(tree.to_string(), text);
    assert_eq!(tree.pointer("/a/3/n/1"), Some(&json!(2)));
    assert!(tree["none"][7]["below"].is_null());
}

//! Checks that validation never panics on randomly mutated objects.

use super::*;
use crate::json::{Value, json};

/// A deterministic xorshift generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, max: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 % max.max(1) as u64).unwrap()
    }

    fn value(&mut self) -> Value {
        let strings = [
            "",
            "a",
            "ä\u{0}",
            "-",
            "..",
            "1Gi",
            "-1",
            "9e999999999",
            "*",
            "10.0.0.0/8",
            "50%",
            "@every ",
            "/",
            "None",
        ];
        match self.below(8) {
            0 => Value::Null,
            1 => json!(self.below(2) == 0),
            2 => json!([i64::MIN, -1, 0, 1, 70_000, i64::MAX][self.below(6)]),
            3 => json!([0.5, -1e300, 1e300][self.below(3)]),
            4 => json!([strings[self.below(strings.len())], {}]),
            5 => {
                json!({ (strings[self.below(strings.len())]): strings[self.below(strings.len())] })
            }
            6 => json!("x".repeat(300)),
            _ => json!(strings[self.below(strings.len())]),
        }
    }

    /// Mutates a random node of a tree.
    fn mutate(&mut self, value: &mut Value) {
        let replacement = self.value();
        match value {
            Value::Object(fields) if !fields.is_empty() && self.below(10) > 0 => {
                let index = self.below(fields.len());
                if self.below(20) == 0 {
                    let name = fields.keys().nth(index).unwrap().clone();
                    fields.remove(&name);
                } else {
                    self.mutate(fields.values_mut().nth(index).unwrap());
                }
            }
            Value::Array(items) if !items.is_empty() && self.below(10) > 0 => {
                let index = self.below(items.len());
                match self.below(10) {
                    0 => drop(items.remove(index)),
                    1 => items.push(items[index].clone()),
                    _ => self.mutate(&mut items[index]),
                }
            }
            other => *other = replacement,
        }
    }
}

#[test]
fn validation_of_random_objects_never_panics() {
    for seed in holdfast_testkit::each_seed(8) {
        let mut rng = Rng(seed);
        for object in valid_objects() {
            let kind = resource_of(&object);
            let mut new = object.clone();
            for _ in 0..60 {
                rng.mutate(&mut new);
                validate_create(&kind, &new);
                for subresource in ["", "status", "binding"] {
                    validate_update(&kind, &new, &object, subresource);
                    validate_update(&kind, &object, &new, subresource);
                }
                if !new.is_object() {
                    new = object.clone();
                }
            }
        }
    }
}

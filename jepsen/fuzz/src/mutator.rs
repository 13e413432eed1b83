//! Mutations that libFuzzer's own would rarely make. They keep JSON well-formed, and they repeat and nest fragments,
//! because coverage does not reward size or depth.

use std::collections::BTreeMap;

use holdfast_machinery::json::{Text, Value, json};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{Rng as _, SeedableRng as _};

use crate::seeds::{parse, split};

/// How much one repetition may add. Two fit into the largest input.
const MAX_GROWTH: usize = 90_000;

const NUMBERS: [i64; 12] = [
    i64::MIN,
    -1,
    0,
    1,
    2,
    255,
    65_536,
    (1 << 31) - 1,
    1 << 32,
    9_000_000_000,
    i64::MAX / 1000,
    i64::MAX,
];

const STRINGS: [&str; 10] = [
    "",
    "*",
    "..",
    "a/b",
    "100%",
    "9e999999999",
    "2562047h",
    "9999-12-31T23:59:59Z",
    "0001-01-01T00:00:00Z",
    "\0\u{e4}\u{1f980}",
];

/// libFuzzer's mutator: takes a buffer, the used length and the maximum length, and returns the new length.
type ByteMutator = fn(&mut [u8], usize, usize) -> usize;

/// Mutates the inputs of one target.
pub struct Mutator {
    /// The values in the seeds, by the name of the field that holds them.
    fragments: BTreeMap<Text, Vec<Value>>,
    byte_mutator: ByteMutator,
}

impl Mutator {
    /// Creates a mutator that takes fragments from `seeds`.
    pub fn new(seeds: &[Vec<u8>], byte_mutator: ByteMutator) -> Self {
        let mut fragments = BTreeMap::<_, Vec<_>>::new();
        for seed in seeds {
            visit("", &mut parse(split(seed).1), &mut |name, value| {
                fragments
                    .entry(name.into())
                    .or_default()
                    .push(value.clone());
            });
        }
        Self {
            fragments,
            byte_mutator,
        }
    }

    /// Returns a mutation of `input` for the same harness.
    pub fn mutate(&self, input: &[u8], seed: u32) -> Vec<u8> {
        let (harness, payload) = split(input);
        let mut rng = SmallRng::seed_from_u64(seed.into());
        [harness, b"\n", &self.mutate_bytes(payload, &mut rng)].concat()
    }

    fn mutate_bytes(&self, bytes: &[u8], rng: &mut SmallRng) -> Vec<u8> {
        let mut tree = parse(bytes);
        if (tree.is_array() || tree.is_object()) && rng.random_ratio(49, 50) {
            let mut remaining = 0;
            visit("", &mut tree, &mut |_, _| remaining += 1);
            remaining = rng.random_range(0..remaining);
            visit("", &mut tree, &mut |name, value| {
                if remaining == 0 {
                    self.mutate_value(name, value, rng);
                }
                remaining -= 1;
            });
            return tree.to_string().into_bytes();
        }
        if rng.random_ratio(1, 6) {
            return repeat_fragments(bytes, rng);
        }
        let (mut buffer, max_length) = (bytes.to_vec(), bytes.len() + 64);
        buffer.resize(max_length, 0);
        let length = (self.byte_mutator)(&mut buffer, bytes.len(), max_length);
        buffer.truncate(length);
        buffer
    }

    fn mutate_value(&self, name: &str, value: &mut Value, rng: &mut SmallRng) {
        let number = *NUMBERS.choose(rng).unwrap();
        let (other_name, others) = self.fragments.iter().choose(rng).unwrap();
        let similar = self
            .fragments
            .get(name)
            .unwrap_or(others)
            .choose(rng)
            .unwrap();
        let other = others.choose(rng).unwrap().clone();
        match (rng.random_range(0..16), &mut *value) {
            (0, _) => {
                *value = [Value::Null, json!([]), json!({}), json!(1e300), other]
                    .choose(rng)
                    .unwrap()
                    .clone()
            }
            (1, _) => {
                // Around the depth limits of the decoders.
                let levels = [1..4, 90..102, 120..128].choose(rng).unwrap().clone();
                let is_array = rng.random();
                for _ in 0..rng.random_range(levels) {
                    *value = match is_array {
                        true => Value::Array(vec![value.take()]),
                        false => {
                            Value::Object([(Text::from(name), value.take())].into_iter().collect())
                        }
                    };
                }
            }
            (2..5, _) | (_, Value::Null) => *value = similar.clone(),
            (_, Value::Bool(flag)) => *flag = !*flag,
            (_, Value::Number(_)) => *value = number.into(),
            (5, Value::String(_)) => *value = number.to_string().into(),
            (6, Value::String(_)) => *value = (*STRINGS.choose(rng).unwrap()).into(),
            (_, Value::String(text)) => {
                *text = Text::from_utf8_lossy(&self.mutate_bytes(text.as_bytes(), rng))
            }
            (5..8, Value::Array(items)) if !items.is_empty() => {
                items.remove(rng.random_range(0..items.len()));
            }
            (8..12, Value::Array(items)) => items.extend(similar.items().choose(rng).cloned()),
            (choice, Value::Array(items)) => {
                let item = items
                    .choose(rng)
                    .filter(|_| choice > 12)
                    .map_or(json!({}), Value::clone);
                let count = repetitions(item.to_string().len() + 1, rng);
                items.extend(std::iter::repeat_n(item, count));
            }
            (5, Value::Object(fields)) => drop(fields.insert(other_name.clone(), other)),
            (choice @ 6..10, Value::Object(fields)) => {
                let key = fields.keys().choose(rng).cloned().unwrap_or_default();
                if let Some(field) = fields.remove(&key).filter(|_| choice < 8) {
                    fields.insert(
                        Text::from_utf8_lossy(&self.mutate_bytes(key.as_bytes(), rng)),
                        field,
                    );
                }
            }
            (_, Value::Object(fields)) => {
                if let Some((key, field)) = similar
                    .as_object()
                    .and_then(|similar| similar.iter().choose(rng))
                {
                    fields.insert(key.clone(), field.clone());
                }
            }
        }
    }
}

/// Visits each value after its children, with the name of the nearest field.
fn visit(name: &str, value: &mut Value, visitor: &mut dyn FnMut(&str, &mut Value)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(name, item, visitor)),
        Value::Object(fields) => fields
            .iter_mut()
            .for_each(|(name, field)| visit(name, field, visitor)),
        _ => {}
    }
    visitor(name, value);
}

fn repetitions(length: usize, rng: &mut SmallRng) -> usize {
    let count = *[2, 2, 3, 30, 99, 249, 3000, MAX_GROWTH]
        .choose(rng)
        .unwrap();
    count.min(MAX_GROWTH / length.max(1))
}

/// Repeats two fragments equally often. If they open and close a construct, that nests it.
fn repeat_fragments(bytes: &[u8], rng: &mut SmallRng) -> Vec<u8> {
    let mut cuts = [(); 4].map(|()| rng.random_range(0..=bytes.len()));
    cuts.sort_unstable();
    let [a, b, c, d] = cuts;
    let count = repetitions(b - a + d - c, rng);
    [
        &bytes[..a],
        &bytes[a..b].repeat(count),
        &bytes[b..c],
        &bytes[c..d].repeat(count),
        &bytes[d..],
    ]
    .concat()
}

//! Plays the cases of `formats.yaml` and `patterns.yaml`: which text upstream and Go accept.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::apiextensions::Pattern;
use crate::apiextensions::formats::named;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Texts {
    #[serde(default)]
    good: Vec<String>,
    #[serde(default)]
    bad: Vec<String>,
}

impl Texts {
    fn check(&self, name: &str, accepts: impl Fn(&str) -> bool) {
        for text in &self.good {
            assert!(accepts(text), "{name} refuses {text:?}");
        }
        for text in &self.bad {
            assert!(!accepts(text), "{name} accepts {text:?}");
        }
    }
}

#[test]
fn formats_accept_what_upstream_accepts() {
    let formats: BTreeMap<String, Texts> =
        serde_saphyr::from_str(include_str!("formats.yaml")).unwrap();
    for (name, texts) in formats {
        texts.check(&name, named(&name).unwrap());
    }
    assert!(named("int32").is_none());
}

#[test]
fn patterns_match_what_go_matches() {
    let patterns: BTreeMap<String, Texts> =
        serde_saphyr::from_str(include_str!("patterns.yaml")).unwrap();
    for (text, texts) in patterns {
        let pattern = Pattern::read(&text).unwrap_or_else(|| panic!("{text} cannot be read"));
        texts.check(&text, |text| pattern.matches(text));
    }
}

#[test]
fn patterns_that_cannot_be_read_are_none() {
    for text in [
        "(",
        "[a",
        r"\",
        r"(a)\1",
        r"\8",
        "a{2000000}",
        r"\p{",
        "[",
        r"[\",
        "[a-",
    ] {
        assert!(Pattern::read(text).is_none(), "{text}");
    }
}

#[test]
fn wide_classes_that_ignore_case_count_as_large() {
    for class in [
        r"[\x00-\x{10ffff}]",
        r"\p{Any}",
        r"[\PL]",
        r"[\D]",
        "[[:^alpha:]]",
    ] {
        let many = class.repeat(100);
        assert!(Pattern::read(&many).is_some(), "{class}");
        for flags in ["(?i)", "(?si)", "a(?m)(?i-s)"] {
            assert!(
                Pattern::read(&format!("{flags}{many}")).is_none(),
                "{flags}{class}"
            );
        }
    }
    assert!(Pattern::read(&format!("[{}]", r"\pL".repeat(10_001))).is_none());
    let usual = Pattern::read(r"^(?i)(?P<id>\p{L}[^a]\D[a-z]{1,63})$").unwrap();
    assert!(usual.matches("Äb-XyZ") && !usual.matches("ÄA-XyZ"));
}

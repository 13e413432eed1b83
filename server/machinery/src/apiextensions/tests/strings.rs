//! Replays `formats.yaml` and `patterns.yaml`, which list the strings that upstream and Go accept.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::regexp::Pattern;
use crate::strfmt::validator;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Samples {
    #[serde(default)]
    good: Vec<String>,
    #[serde(default)]
    bad: Vec<String>,
}

impl Samples {
    fn check(&self, name: &str, accepts: impl Fn(&str) -> bool) {
        for text in &self.good {
            assert!(accepts(text), "{name} rejects {text:?}");
        }
        for text in &self.bad {
            assert!(!accepts(text), "{name} accepts {text:?}");
        }
    }
}

#[test]
fn formats_accept_what_upstream_accepts() {
    let formats: BTreeMap<String, Samples> =
        serde_saphyr::from_str(include_str!("formats.yaml")).unwrap();
    for (name, samples) in formats {
        samples.check(&name, validator(&name).unwrap());
    }
    assert!(validator("int32").is_none());
}

#[test]
fn patterns_match_what_go_matches() {
    let patterns: BTreeMap<String, Samples> =
        serde_saphyr::from_str(include_str!("patterns.yaml")).unwrap();
    for (text, samples) in patterns {
        let pattern = Pattern::parse(&text).unwrap_or_else(|| panic!("{text} does not parse"));
        samples.check(&text, |text| pattern.matches(text));
    }
}

#[test]
fn invalid_patterns_do_not_parse() {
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
        assert!(Pattern::parse(text).is_none(), "{text}");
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
        assert!(Pattern::parse(&many).is_some(), "{class}");
        for flags in ["(?i)", "(?si)", "a(?m)(?i-s)"] {
            assert!(
                Pattern::parse(&format!("{flags}{many}")).is_none(),
                "{flags}{class}"
            );
        }
    }
    assert!(Pattern::parse(&format!("[{}]", r"\pL".repeat(10_001))).is_none());
    let usual = Pattern::parse(r"^(?i)(?P<id>\p{L}[^a]\D[a-z]{1,63})$").unwrap();
    assert!(usual.matches("Äb-XyZ") && !usual.matches("ÄA-XyZ"));
}

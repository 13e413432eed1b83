//! CEL beside Kubernetes' own: the same types, errors, estimates, results and costs. `make compare-api` asks it anew, with
//! the program in `jepsen/kubernetes/cel`. And expressions of an attacker.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeMap;
use std::io::Read as _;
use std::sync::{Arc, LazyLock};

use holdfast_machinery::cel::{Budget, Declared, Fault, Program, Refusal, Variable};
use holdfast_machinery::json::{Value, json};

static SUBJECT: LazyLock<Value> =
    LazyLock::new(|| serde_saphyr::from_str(include_str!("subject.yaml")).unwrap());
static DECLARED: LazyLock<Arc<Declared>> =
    LazyLock::new(|| Declared::of(&SUBJECT["schema"], false).unwrap());

/// Upstream's answers: those in the file that `ANSWERS` names, or the recorded ones.
static ANSWERS: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let packed = std::env::var("ANSWERS")
        .map_or(include_bytes!("recorded.json.gz").to_vec(), |path| {
            std::fs::read(path).unwrap()
        });
    let mut text = String::new();
    flate2::read::GzDecoder::new(&*packed)
        .read_to_string(&mut text)
        .unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
});

/// Errors of which we have only these words of upstream's. The rest comes from ANTLR or from Go's libraries.
const OWN_WORDS: [&str; 6] = [
    "Syntax error",
    "no such overload",
    "error during conversion from string",
    "error while parsing precision",
    "expected iterable type",
    "invalid qualifier type",
];

/// Errors that we say in other words altogether: some of ours, and some of upstream's.
const OTHER_WORDS: [(&str, &str); 7] = [
    ("is not a semantic version", ""),
    ("", "internal error: interface conversion"),
    ("expected iterable", "unsupported comprehension range"),
    ("unknown time zone", "invalid location name"),
    ("parse error during conversion", "no such overload"),
    ("optional entry", "cannot initialize optional"),
    // A method of the authorizer, which only admission has.
    ("reference to 'namespace'", "reference to 'a'"),
];

fn compile(text: &str) -> Result<Program, String> {
    let compiled = Program::compile(
        text,
        &[Variable {
            name: "self",
            declared: &DECLARED,
            is_optional: false,
        }],
        false,
    );
    compiled.map_err(|(Refusal::Compilation(why) | Refusal::Instantiation(why))| why)
}

/// Our answer, in the form of upstream's.
fn answer(text: &str) -> Value {
    let program = match compile(text) {
        Ok(program) => program,
        Err(why) => return json!({ "refused": why }),
    };
    let mut told = json!({ "type": program.result.to_string(), "estimate": program.estimate.saturating_add(20) });
    let mut budget = Budget::default();
    match program.run(&[Some(&SUBJECT["self"])], &mut budget) {
        Ok(value) => {
            (told["value"], told["cost"]) = (value, (Budget::default().cost - budget.cost).into())
        }
        Err(fault) => told["error"] = fault.to_string().into(),
    }
    told
}

fn difference(theirs: &Value) -> Option<String> {
    let ours = answer(theirs["text"].as_str()?);
    let is_same = |name: &str| match (ours[name].as_str(), theirs[name].as_str()) {
        (Some(one), Some(other))
            if OTHER_WORDS
                .iter()
                .any(|words| one.contains(words.0) && other.contains(words.1)) =>
        {
            true
        }
        (Some(one), Some(other))
            if OWN_WORDS
                .iter()
                .any(|words| one.contains(words) && other.contains(words)) =>
        {
            true
        }
        _ => ours[name] == theirs[name] || name == "cost" && theirs[name].is_null(),
    };
    let name = ["refused", "type", "estimate", "error", "value", "cost"]
        .into_iter()
        .find(|name| !is_same(name))?;
    Some(format!(
        "{name} of {}: {}, but should be {}",
        theirs["text"], ours[name], theirs[name]
    ))
}

#[test]
fn expressions_mean_and_cost_what_they_do_in_kubernetes() {
    let mut differences: Vec<_> = ANSWERS.iter().filter_map(difference).collect();
    differences.sort_by_key(String::len);
    assert!(
        differences.is_empty(),
        "{} of {} differ:\n{}",
        differences.len(),
        ANSWERS.len(),
        differences.join("\n")
    );
}

/// The test above has run them. With `--nocapture`, this one lists those that do not apply.
#[test]
fn each_of_googles_cases_applies_or_says_why_not() {
    let mut cases: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for one in ANSWERS.iter().filter(|one| one["case"].is_string()) {
        cases
            .entry(one["standing"].as_str().unwrap())
            .or_default()
            .push(one["case"].as_str().unwrap());
    }
    let applying = cases.remove("it applies").unwrap().len();
    for (why, names) in &cases {
        eprintln!("{} cases: {why}:\n  {}", names.len(), names.join("\n  "));
    }
    assert!(applying > 1200, "only {applying} apply");
}

#[test]
fn damaged_expressions_never_panic() {
    let texts: Vec<Vec<char>> = ANSWERS
        .iter()
        .filter_map(|one| Some(one["text"].as_str()?.chars().collect()))
        .collect();
    let mut state = holdfast_testkit::seed();
    let mut below = |end: usize| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) as usize % end.max(1)
    };
    for _ in 0..holdfast_testkit::from_env("RUNS").unwrap_or(50_000) {
        let (mut text, other) = (
            texts[below(texts.len())].clone(),
            &texts[below(texts.len())],
        );
        let (at, from) = (below(text.len()), below(other.len()));
        text.splice(
            at..text.len().min(at + below(4)),
            other[from..].iter().copied().take(below(6)),
        );
        let text: String = text.into_iter().collect();
        assert!(std::panic::catch_unwind(|| answer(&text)).is_ok(), "{text}");
    }
}

#[test]
fn expressions_that_are_too_deep_or_grow_too_fast_are_refused() {
    let nested =
        |open: &str, close: &str, depth| format!("{}1{}", open.repeat(depth), close.repeat(depth));
    for (open, close) in [
        ("(", ")"),
        ("dyn(", ")"),
        ("", "+1"),
        ("true?1:", ""),
        ("-(", ")"),
    ] {
        assert!(answer(&nested(open, close, 240))["value"].is_number());
        assert!(
            compile(&nested(open, close, 9000)).is_err_and(|why| why.contains("recursion limit"))
        );
    }
    assert!(
        compile(&format!("[1]{}", ".map(a, {a: a})".repeat(60)))
            .is_err_and(|why| why.contains("too complex"))
    );
    assert!(
        compile(&format!("optional.of(1){}", ".optMap(a, a)".repeat(40)))
            .is_err_and(|why| why.contains("too large"))
    );
    assert!(compile(&["a"; 8000].join("||")).is_err_and(|why| why.len() < 200_000));
}

#[test]
fn work_and_memory_that_upstream_does_not_count_end_an_expression_too() {
    let doubled = |step: &str| format!("[dyn([1])]{}", format!(".map(a, dyn({step}))").repeat(50));
    let object = json!({ "text": "a".repeat(1 << 20), "numbers": vec![1; 100_000] });
    for text in [
        doubled("a + a"),
        format!("{0} == {0}", doubled("[a, a]")),
        format!("{}.flatten(60)", doubled("[a, a]")),
        format!("'%s'.format({})", doubled("[a, a]")),
        format!("{0} == {0}", doubled("[[[[[[[[[[a]]]]]]]]]]")),
        "self.text.replace('a', self.text)".to_owned(),
        "self.numbers.all(a, size(self.text) > 0)".to_owned(),
        "self.numbers.all(a, self.numbers.filter(b, false) == [])".to_owned(),
        "self.text.matches('(.{30}){30}b')".to_owned(),
        "'a'.matches(self.text)".to_owned(),
    ] {
        let outcome = compile(&text)
            .unwrap()
            .run(&[Some(&object)], &mut Budget::default());
        assert!(
            matches!(outcome, Err(Fault::TooExpensive | Fault::OutOfBudget)),
            "{text}: {outcome:?}"
        );
    }
}

#[test]
fn time_zones_apply_at_both_ends_of_the_calendar() {
    for (text, expected) in [
        (
            "timestamp('9999-12-31T23:59:59Z').getFullYear('Asia/Tokyo')",
            10_000,
        ),
        (
            "timestamp('9999-12-31T23:59:59Z').getHours('Asia/Tokyo')",
            8,
        ),
        (
            "timestamp('9999-12-31T23:59:59Z').getDayOfWeek('+02:00')",
            6,
        ),
        ("timestamp('0001-01-01T00:00:00Z').getFullYear('-02:00')", 0),
        (
            "timestamp('0001-01-01T00:00:00Z').getDayOfYear('-02:00')",
            365,
        ),
    ] {
        assert_eq!(answer(text)["value"], json!(expected), "{text}");
    }
}

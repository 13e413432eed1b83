//! Compares types, errors, cost estimates, results and actual costs with Kubernetes' CEL, and tests hostile
//! expressions. `make compare-api` regenerates upstream's results with the program in `server/tests/upstream/cel`.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeMap;
use std::io::Read as _;
use std::sync::{Arc, LazyLock};

use holdfast_machinery::cel::{Budget, CompileError, DeclType, EvalError, Program, Variable};
use holdfast_machinery::json::{Value, json};

static SUBJECT: LazyLock<Value> =
    LazyLock::new(|| serde_saphyr::from_str(include_str!("input.yaml")).unwrap());
static DECL_TYPE: LazyLock<Arc<DeclType>> =
    LazyLock::new(|| DeclType::from_schema(&SUBJECT["schema"], false).unwrap());

/// Upstream's results: from the file named by the environment variable ANSWERS, or else the recorded ones.
static UPSTREAM_RESULTS: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let compressed = std::env::var("ANSWERS")
        .map_or(include_bytes!("recorded.json.gz").to_vec(), |path| {
            std::fs::read(path).unwrap()
        });
    let mut text = String::new();
    flate2::read::GzDecoder::new(&*compressed)
        .read_to_string(&mut text)
        .unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
});

/// Errors that match upstream's only in these fragments. The rest of the message comes from ANTLR or Go's libraries.
const PARTIAL_MATCHES: [&str; 7] = [
    "Syntax error",
    "error parsing regexp",
    "no such overload",
    "error during conversion from string",
    "error while parsing precision",
    "expected iterable type",
    "invalid qualifier type",
];

/// Errors that we word differently, as pairs of our fragment and upstream's.
const EQUIVALENT_ERRORS: [(&str, &str); 7] = [
    ("is not a semantic version", ""),
    ("", "internal error: interface conversion"),
    ("expected iterable", "unsupported comprehension range"),
    ("unknown time zone", "invalid location name"),
    ("parse error during conversion", "no such overload"),
    ("optional entry", "cannot initialize optional"),
    // A method of the authorizer library, which is only available in admission.
    ("reference to 'namespace'", "reference to 'a'"),
];

fn compile(text: &str) -> Result<Program, String> {
    let compiled = Program::compile(
        text,
        &[Variable {
            name: "self",
            decl_type: &DECL_TYPE,
            is_optional: false,
        }],
        false,
    );
    compiled.map_err(
        |(CompileError::Compilation(message) | CompileError::Instantiation(message))| message,
    )
}

/// Compiles and evaluates an expression, returning the result in the recorded format.
fn evaluate(text: &str) -> Value {
    let program = match compile(text) {
        Ok(program) => program,
        Err(message) => return json!({ "refused": message }),
    };
    let mut result = json!({ "type": program.output_type.to_string(), "estimate": program.estimated_cost.saturating_add(20) });
    let mut budget = Budget::default();
    match program.eval(&[Some(&SUBJECT["self"])], &mut budget) {
        Ok(value) => {
            (result["value"], result["cost"]) =
                (value, (Budget::default().cost - budget.cost).into())
        }
        Err(error) => result["error"] = error.to_string().into(),
    }
    result
}

fn difference(theirs: &Value) -> Option<String> {
    let ours = evaluate(theirs["text"].as_str()?);
    let is_same = |name: &str| match (ours[name].as_str(), theirs[name].as_str()) {
        (Some(actual), Some(expected))
            if EQUIVALENT_ERRORS
                .iter()
                .any(|fragment| actual.contains(fragment.0) && expected.contains(fragment.1)) =>
        {
            true
        }
        (Some(actual), Some(expected))
            if PARTIAL_MATCHES
                .iter()
                .any(|fragment| actual.contains(fragment) && expected.contains(fragment)) =>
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
fn results_and_costs_match_kubernetes() {
    let mut differences: Vec<_> = UPSTREAM_RESULTS.iter().filter_map(difference).collect();
    differences.sort_by_key(String::len);
    assert!(
        differences.is_empty(),
        "{} of {} differ:\n{}",
        differences.len(),
        UPSTREAM_RESULTS.len(),
        differences.join("\n")
    );
}

/// The test above runs the cases. With `--nocapture`, this one lists those that are skipped.
#[test]
fn cel_spec_cases_apply_or_have_a_skip_reason() {
    let mut cases: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for recorded in UPSTREAM_RESULTS
        .iter()
        .filter(|recorded| recorded["case"].is_string())
    {
        cases
            .entry(recorded["standing"].as_str().unwrap())
            .or_default()
            .push(recorded["case"].as_str().unwrap());
    }
    let applying = cases.remove("it applies").unwrap().len();
    for (message, names) in &cases {
        eprintln!(
            "{} cases: {message}:\n  {}",
            names.len(),
            names.join("\n  ")
        );
    }
    assert!(applying > 1200, "only {applying} apply");
}

#[test]
fn overly_deep_or_complex_expressions_are_rejected() {
    let nested =
        |open: &str, close: &str, depth| format!("{}1{}", open.repeat(depth), close.repeat(depth));
    for (open, close) in [
        ("(", ")"),
        ("dyn(", ")"),
        ("", "+1"),
        ("true?1:", ""),
        ("-(", ")"),
    ] {
        assert!(evaluate(&nested(open, close, 240))["value"].is_number());
        assert!(
            compile(&nested(open, close, 9000))
                .is_err_and(|message| message.contains("recursion limit"))
        );
    }
    assert!(
        compile(&format!("[1]{}", ".map(a, {a: a})".repeat(60)))
            .is_err_and(|message| message.contains("too complex"))
    );
    assert!(
        compile(&format!("optional.of(1){}", ".optMap(a, a)".repeat(40)))
            .is_err_and(|message| message.contains("too large"))
    );
    assert!(compile(&["a"; 8000].join("||")).is_err_and(|message| message.len() < 200_000));
}

#[test]
fn work_and_memory_limits_cover_gaps_in_the_cost_model() {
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
        let result = compile(&text)
            .unwrap()
            .eval(&[Some(&object)], &mut Budget::default());
        assert!(
            matches!(
                result,
                Err(EvalError::CostLimitExceeded | EvalError::OutOfBudget)
            ),
            "{text}: {result:?}"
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
        assert_eq!(evaluate(text)["value"], json!(expected), "{text}");
    }
}

//! The expressions of a schema's rules: they must compile, must not cost too much, and must hold for the defaults.

use super::node::{self, Node};
use crate::apiextensions::MOST_PATTERN_SIZE;
use crate::apiextensions::validation::of_default;
use crate::apiextensions::validations::{Rule, Tree, WORD, inner_word};
use crate::cel::Budget;
use crate::json::{Value, json};
use crate::meta::status::{Fault, FieldError};
use crate::validation::Report;

/// The most that one rule may cost by its estimate, and all rules of a schema.
const MOST_OF_RULE: u64 = 10_000_000;
const MOST_OF_SCHEMA: u64 = 100_000_000;

/// No more errors of a schema are told once they have this many bytes.
const MOST_TOLD: usize = 1 << 20;

/// Checks a schema that has no other errors. `former` are the schemas of the definition that it replaces.
pub(super) fn check(schema: &Node<'_>, former: &[&Value], report: &mut Report) {
    if former.contains(&schema.value) {
        return;
    }
    let mut stored = std::collections::HashSet::new();
    for schema in former {
        node::find(schema, |node| {
            let rules = node.get(WORD).as_array().into_iter().flatten();
            stored.extend(
                rules
                    .flat_map(|rule| [&rule["rule"], &rule["messageExpression"]])
                    .filter_map(Value::as_str)
                    .map(str::to_owned),
            );
            None::<()>
        });
    }
    let Some(tree) = Tree::of(schema.value, None, true, &|text| stored.contains(text)) else {
        return;
    };
    let mut walk = Walk::default();
    walk.visit(&tree, schema, Some(1), None);
    if walk.cost > MOST_OF_SCHEMA {
        let mut expensive = std::mem::take(&mut walk.expensive);
        expensive.sort_by_key(|(cost, _)| std::cmp::Reverse(*cost));
        for (_, path) in expensive.into_iter().take(4) {
            walk.refuse(FieldError::new(path, Fault::Forbidden, "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema"));
        }
        walk.refuse(too_expensive(
            schema,
            &format!("{WORD} estimated rule cost total for entire OpenAPIv3 schema"),
            walk.cost,
            MOST_OF_SCHEMA,
        ));
    }
    if walk.patterns > MOST_PATTERN_SIZE {
        let detail = "this server cannot use the regular expressions of the rules, because together they are too large";
        walk.refuse(FieldError::new(schema.path(), Fault::Forbidden, detail));
    }
    if walk.errors.is_empty() {
        walk.defaults(&tree, schema, &mut Budget::default());
    }
    report.add_all(walk.errors);
}

#[derive(Default)]
struct Walk {
    cost: u64,
    expensive: Vec<(u64, String)>,
    patterns: u64,
    errors: Vec<FieldError>,
    told: usize,
}

impl Walk {
    fn refuse(&mut self, error: FieldError) {
        if self.told < MOST_TOLD {
            self.told += error.field.len() + error.body().len();
            self.errors.push(error);
        }
    }

    /// `times` is how many values an object can have here. `unmatched` is the list further up whose items have no old ones.
    fn visit(
        &mut self,
        tree: &Tree,
        schema: &Node<'_>,
        times: Option<u64>,
        unmatched: Option<&Node<'_>>,
    ) {
        let is_list = schema.text("type") == "array";
        let below = if is_list || schema.has("additionalProperties") {
            let most = schema
                .get(if is_list { "maxItems" } else { "maxProperties" })
                .as_i64();
            times
                .zip(most)
                .map(|(times, most)| times.saturating_mul(most.max(0).unsigned_abs()))
        } else {
            times
        };
        for (name, field) in &tree.fields {
            self.visit(field, &schema.at("properties").key(name), below, unmatched);
        }
        if let Some(inner) = &tree.inner {
            let own = (is_list && schema.text("x-kubernetes-list-type") != "map").then_some(schema);
            self.visit(
                inner,
                &schema.at(inner_word(schema.value)),
                below,
                unmatched.or(own),
            );
        }
        for (rule, node) in tree.rules.iter().zip(schema.at(WORD).items()) {
            self.rule(
                rule,
                &node,
                times.unwrap_or(tree.most_in_request),
                unmatched,
            );
        }
    }

    fn rule(&mut self, rule: &Rule, node: &Node<'_>, times: u64, unmatched: Option<&Node<'_>>) {
        let invalid =
            |word, detail: &str| FieldError::new(node.at(word).path(), Fault::Invalid, detail);
        for (word, compiled, times) in [
            ("rule", Some(&rule.program), times),
            ("messageExpression", rule.message.as_ref(), 1),
        ] {
            match compiled {
                Some(Ok(program)) => {
                    let cost = program.estimate.saturating_mul(times);
                    self.cost = self.cost.saturating_add(cost);
                    self.patterns += program.patterns;
                    if cost > MOST_OF_RULE {
                        self.refuse(too_expensive(
                            &node.at(word),
                            &format!("estimated {word} cost"),
                            cost,
                            MOST_OF_RULE,
                        ));
                    }
                    if cost >= MOST_OF_SCHEMA / 100 {
                        self.expensive.push((cost, node.at(word).path()));
                    }
                }
                Some(Err(why)) => self.refuse(invalid(word, &format!("{}: {why}", shown(node)))),
                None => {}
            }
        }
        if let Some(list) = unmatched.filter(|_| rule.uses_old()) {
            let detail = format!(
                "oldSelf cannot be used on the uncorrelatable portion of the schema within {}",
                list.path()
            );
            self.refuse(invalid("rule", &detail).of(node.text("rule")));
        } else if node.has("optionalOldSelf") && !rule.uses_old() {
            self.refuse(
                invalid(
                    "optionalOldSelf",
                    "may not be set if oldSelf is not used in rule",
                )
                .of(rule.has_optional_old),
            );
        }
    }

    fn defaults(&mut self, tree: &Tree, schema: &Node<'_>, budget: &mut Budget) {
        let default = schema.at("default");
        if default.is_there() {
            of_default(tree, default.value, &default.path(), budget)
                .into_iter()
                .for_each(|error| self.refuse(error));
        }
        for (name, field) in &tree.fields {
            self.defaults(field, &schema.at("properties").key(name), budget);
        }
        if let Some(inner) = &tree.inner {
            self.defaults(inner, &schema.at("items"), budget);
        }
    }
}

/// A rule as upstream shows it in errors.
fn shown(rule: &Node<'_>) -> String {
    let [text, message, expression, path] =
        ["rule", "message", "messageExpression", "fieldPath"].map(|word| json!(rule.text(word)));
    let (reason, optional) = (rule.get("reason"), rule.get("optionalOldSelf"));
    crate::meta::status::escaped_as_go(&format!(
        r#"{{"Rule":{text},"Message":{message},"MessageExpression":{expression},"Reason":{reason},"FieldPath":{path},"OptionalOldSelf":{optional}}}"#
    ))
}

fn too_expensive(place: &Node<'_>, what: &str, cost: u64, most: u64) -> FieldError {
    let factor = match cost as f64 / most as f64 {
        factor if factor > 100.0 => "more than 100".to_owned(),
        factor if factor < 1.5 => format!("{factor:.6}"),
        factor => format!("{factor:.1}"),
    };
    let detail = format!(
        "{what} exceeds budget by factor of {factor}x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where \
         arrays, maps, and strings are declared)"
    );
    FieldError::new(place.path(), Fault::Forbidden, detail)
}

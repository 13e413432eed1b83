//! Validates the CEL expressions of a schema: they must compile, stay within the cost limits, and hold for defaults.

use super::node::{self, Node};
use crate::apiextensions::cel_rules::{Rule, RuleTree, VALIDATIONS_KEYWORD, inner_keyword};
use crate::apiextensions::validation::validate_default;
use crate::cel::Budget;
use crate::json::{Value, json};
use crate::meta::status::{ErrorType, FieldError};
use crate::regexp::MAX_PATTERN_SIZE;
use crate::validation::ErrorList;

/// The limits on the estimated cost of one rule, and of all rules of a schema.
const MAX_RULE_COST: u64 = 10_000_000;
const MAX_SCHEMA_COST: u64 = 100_000_000;

/// The total size of a schema's errors after which further ones are dropped.
const MAX_ERROR_BYTES: usize = 1 << 20;

/// Validates a schema that has no other errors. `old_schemas` holds the schemas of the old CRD.
pub(super) fn check(schema: &Node<'_>, old_schemas: &[&Value], errs: &mut ErrorList) {
    if old_schemas.contains(&schema.value) {
        return;
    }
    let mut stored = std::collections::HashSet::new();
    for schema in old_schemas {
        node::find(schema, |node| {
            let rules = node
                .get(VALIDATIONS_KEYWORD)
                .as_array()
                .into_iter()
                .flatten();
            stored.extend(
                rules
                    .flat_map(|rule| [&rule["rule"], &rule["messageExpression"]])
                    .filter_map(Value::as_str)
                    .map(str::to_owned),
            );
            None::<()>
        });
    }
    let Some(tree) = RuleTree::compile_node(schema.value, None, true, &|str_value| {
        stored.contains(str_value)
    }) else {
        return;
    };
    let mut checker = Checker::default();
    checker.visit(&tree, schema, Some(1), None);
    if checker.cost > MAX_SCHEMA_COST {
        let mut expensive = std::mem::take(&mut checker.expensive);
        expensive.sort_by_key(|(cost, _)| std::cmp::Reverse(*cost));
        for (_, path) in expensive.into_iter().take(4) {
            checker.report_error(FieldError::new(path, ErrorType::Forbidden, "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema"));
        }
        checker.report_error(cost_error(
            schema,
            &format!("{VALIDATIONS_KEYWORD} estimated rule cost total for entire OpenAPIv3 schema"),
            checker.cost,
            MAX_SCHEMA_COST,
        ));
    }
    if checker.patterns > MAX_PATTERN_SIZE {
        let detail = "this server cannot use the regular expressions of the rules, because together they are too large";
        checker.report_error(FieldError::new(schema.path(), ErrorType::Forbidden, detail));
    }
    if checker.errors.is_empty() {
        checker.defaults(&tree, schema, &mut Budget::default());
    }
    errs.add_all(checker.errors);
}

#[derive(Default)]
struct Checker {
    cost: u64,
    expensive: Vec<(u64, String)>,
    patterns: u64,
    errors: Vec<FieldError>,
    error_bytes: usize,
}

impl Checker {
    fn report_error(&mut self, error: FieldError) {
        if self.error_bytes < MAX_ERROR_BYTES {
            self.error_bytes += error.field.len() + error.body().len();
            self.errors.push(error);
        }
    }

    /// `cardinality` is the maximum number of values of this node in an object. `uncorrelatable` is the enclosing
    /// list, if any, whose items cannot be correlated with old items.
    fn visit(
        &mut self,
        tree: &RuleTree,
        schema: &Node<'_>,
        cardinality: Option<u64>,
        uncorrelatable: Option<&Node<'_>>,
    ) {
        let is_list = schema.str_value("type") == "array";
        let child_cardinality = if is_list || schema.has("additionalProperties") {
            let max = schema
                .get(if is_list { "maxItems" } else { "maxProperties" })
                .as_i64();
            cardinality
                .zip(max)
                .map(|(cardinality, max)| cardinality.saturating_mul(max.max(0).unsigned_abs()))
        } else {
            cardinality
        };
        for (name, field) in &tree.fields {
            self.visit(
                field,
                &schema.at("properties").key(name),
                child_cardinality,
                uncorrelatable,
            );
        }
        if let Some(inner) = &tree.inner {
            let own =
                (is_list && schema.str_value("x-kubernetes-list-type") != "map").then_some(schema);
            self.visit(
                inner,
                &schema.at(inner_keyword(schema.value)),
                child_cardinality,
                uncorrelatable.or(own),
            );
        }
        for (rule, node) in tree
            .rules
            .iter()
            .zip(schema.at(VALIDATIONS_KEYWORD).items())
        {
            self.rule(
                rule,
                &node,
                cardinality.unwrap_or(tree.max_cardinality),
                uncorrelatable,
            );
        }
    }

    fn rule(
        &mut self,
        rule: &Rule,
        node: &Node<'_>,
        cardinality: u64,
        uncorrelatable: Option<&Node<'_>>,
    ) {
        let invalid = |keyword, detail: &str| {
            FieldError::new(node.at(keyword).path(), ErrorType::Invalid, detail)
        };
        for (keyword, compiled, cardinality) in [
            ("rule", Some(&rule.program), cardinality),
            ("messageExpression", rule.message.as_ref(), 1),
        ] {
            match compiled {
                Some(Ok(program)) => {
                    let cost = program.estimated_cost.saturating_mul(cardinality);
                    self.cost = self.cost.saturating_add(cost);
                    self.patterns += program.pattern_size;
                    if cost > MAX_RULE_COST {
                        self.report_error(cost_error(
                            &node.at(keyword),
                            &format!("estimated {keyword} cost"),
                            cost,
                            MAX_RULE_COST,
                        ));
                    }
                    if cost >= MAX_SCHEMA_COST / 100 {
                        self.expensive.push((cost, node.at(keyword).path()));
                    }
                }
                Some(Err(message)) => self.report_error(invalid(
                    keyword,
                    &format!("{}: {message}", format_rule(node)),
                )),
                None => {}
            }
        }
        if let Some(list) = uncorrelatable.filter(|_| rule.uses_old_self()) {
            let detail = format!(
                "oldSelf cannot be used on the uncorrelatable portion of the schema within {}",
                list.path()
            );
            self.report_error(invalid("rule", &detail).with_value(node.str_value("rule")));
        } else if node.has("optionalOldSelf") && !rule.uses_old_self() {
            self.report_error(
                invalid(
                    "optionalOldSelf",
                    "may not be set if oldSelf is not used in rule",
                )
                .with_value(rule.optional_old_self),
            );
        }
    }

    fn defaults(&mut self, tree: &RuleTree, schema: &Node<'_>, budget: &mut Budget) {
        let default = schema.at("default");
        if default.is_set() {
            validate_default(tree, default.value, &default.path(), budget)
                .into_iter()
                .for_each(|error| self.report_error(error));
        }
        for (name, field) in &tree.fields {
            self.defaults(field, &schema.at("properties").key(name), budget);
        }
        if let Some(inner) = &tree.inner {
            self.defaults(inner, &schema.at("items"), budget);
        }
    }
}

/// Formats a rule as upstream does in error messages.
fn format_rule(rule: &Node<'_>) -> String {
    let [str_value, message, expression, path] =
        ["rule", "message", "messageExpression", "fieldPath"]
            .map(|keyword| json!(rule.str_value(keyword)));
    let (reason, optional) = (rule.get("reason"), rule.get("optionalOldSelf"));
    crate::meta::status::escape_html(&format!(
        r#"{{"Rule":{str_value},"Message":{message},"MessageExpression":{expression},"Reason":{reason},"FieldPath":{path},"OptionalOldSelf":{optional}}}"#
    ))
}

fn cost_error(node: &Node<'_>, label: &str, cost: u64, max: u64) -> FieldError {
    let factor = match cost as f64 / max as f64 {
        factor if factor > 100.0 => "more than 100".to_owned(),
        factor if factor < 1.5 => format!("{factor:.6}"),
        factor => format!("{factor:.1}"),
    };
    let detail = format!(
        "{label} exceeds budget by factor of {factor}x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where \
         arrays, maps, and strings are declared)"
    );
    FieldError::new(node.path(), ErrorType::Forbidden, detail)
}

//! The JSONPath subset used by columns: `.a.b`, `['a']`, `[0]`, `[-1]`, `[*]` and `[?(@.type=="Ready")]`. Paths from
//! CRDs are untrusted input.

use crate::json::Value;

/// The maximum number of steps in a path. It also bounds recursion.
const MAX_STEPS: usize = 100;

/// A parsed JSONPath.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Path(Vec<Step>);

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Field(Box<str>),
    Index(i64),
    Wildcard,
    Filter(Filter),
}

/// A filter expression that selects list items.
#[derive(Clone, Debug, PartialEq)]
struct Filter {
    path: Path,
    /// `None` tests only for existence.
    test: Option<(Comparison, Value)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Path {
    /// Parses the longest prefix of `input` that is a path. Returns the path and the remaining input.
    pub(super) fn parse_prefix(input: &str) -> Result<(Self, &str), String> {
        parse_path(input, true)
    }

    /// Parses all of `input` as a path. As upstream, enclosing braces and a leading `$` are allowed.
    pub(super) fn parse(input: &str) -> Result<Self, String> {
        let inner = input.trim();
        let inner = inner
            .strip_prefix('{')
            .and_then(|rest| rest.strip_suffix('}'))
            .unwrap_or(inner)
            .trim();
        match parse_path(inner, true)? {
            (path, "") => Ok(path),
            (_, rest) => Err(format!("unexpected {rest:?} after the path")),
        }
    }

    /// Returns the first match.
    pub(super) fn first<'a>(&self, root: &'a Value) -> Option<&'a Value> {
        first(&self.0, root)
    }

    /// Returns all matches in order.
    pub(super) fn all<'a>(&self, root: &'a Value) -> Vec<&'a Value> {
        let mut found = Vec::new();
        collect(&self.0, root, &mut found);
        found
    }
}

fn parse_path(input: &str, allow_filter: bool) -> Result<(Path, &str), String> {
    let mut steps = Vec::new();
    let mut rest = input.strip_prefix(['$', '@']).unwrap_or(input);
    loop {
        if let Some(after) = rest.strip_prefix('.') {
            if after.starts_with('.') {
                return Err("\"..\" is not supported".to_owned());
            }
            let (name, after) = parse_name(after);
            match name.as_str() {
                // `.[0]` is equivalent to `[0]`, and `.` alone is the root.
                "" => {}
                "*" => steps.push(Step::Wildcard),
                _ => steps.push(Step::Field(name.into())),
            }
            rest = after;
        } else if let Some(after) = rest.strip_prefix('[') {
            let (step, after) = parse_brackets(after, allow_filter)?;
            steps.push(step);
            rest = after;
        } else if rest.len() == input.len() {
            return Err(format!("{input:?} is not a path"));
        } else {
            break;
        }
        if steps.len() > MAX_STEPS {
            return Err(format!("a path has at most {MAX_STEPS} steps"));
        }
    }
    Ok((Path(steps), rest))
}

/// Parses a field name. A backslash escapes the next character.
fn parse_name(input: &str) -> (String, &str) {
    let mut name = String::new();
    let mut characters = input.char_indices();
    while let Some((index, character)) = characters.next() {
        match character {
            '\\' => name.extend(characters.next().map(|(_, escaped)| escaped)),
            '.' | '[' | ']' | '(' | ')' | '{' | '}' | '|' | ',' | '=' | '!' | '<' | '>' => {
                return (name, &input[index..]);
            }
            character if character.is_whitespace() => return (name, &input[index..]),
            _ => name.push(character),
        }
    }
    (name, "")
}

fn parse_brackets(input: &str, allow_filter: bool) -> Result<(Step, &str), String> {
    let unclosed = || format!("[{input} is not terminated");
    if let Some(after) = input.strip_prefix("*]") {
        return Ok((Step::Wildcard, after));
    }
    if let Some(after) = input.strip_prefix("?(") {
        if !allow_filter {
            return Err("filters cannot be nested".to_owned());
        }
        let (filter, after) = parse_filter(after)?;
        return match after.trim_start().strip_prefix(")]") {
            Some(after) => Ok((Step::Filter(filter), after)),
            None => Err(unclosed()),
        };
    }
    if input.starts_with(['\'', '"']) {
        let (name, after) = parse_quoted(input).ok_or_else(unclosed)?;
        let after = after.strip_prefix(']').ok_or_else(unclosed)?;
        return Ok((Step::Field(name.into()), after));
    }
    let (number, after) = input.split_once(']').ok_or_else(unclosed)?;
    let number = number.trim().parse();
    let number = number.map_err(|_| format!("[{input} is not a valid index"))?;
    Ok((Step::Index(number), after))
}

fn parse_quoted(input: &str) -> Option<(String, &str)> {
    let quote = input.chars().next()?;
    let mut inner = String::new();
    let mut characters = input.char_indices().skip(1);
    while let Some((index, character)) = characters.next() {
        match character {
            '\\' => inner.push(characters.next()?.1),
            character if character == quote => return Some((inner, &input[index + 1..])),
            _ => inner.push(character),
        }
    }
    None
}

fn parse_filter(input: &str) -> Result<(Filter, &str), String> {
    let (path, rest) = parse_path(input.trim_start(), false)?;
    let rest = rest.trim_start();
    let operators = [
        ("==", Comparison::Equal),
        ("!=", Comparison::NotEqual),
        ("<=", Comparison::LessOrEqual),
        (">=", Comparison::GreaterOrEqual),
        ("<", Comparison::Less),
        (">", Comparison::Greater),
    ];
    for (operator, comparison) in operators {
        if let Some(after) = rest.strip_prefix(operator) {
            let (value, after) = parse_literal(after.trim_start())?;
            let test = Some((comparison, value));
            return Ok((Filter { path, test }, after));
        }
    }
    Ok((Filter { path, test: None }, rest))
}

fn parse_literal(input: &str) -> Result<(Value, &str), String> {
    if input.starts_with(['\'', '"']) {
        let quoted = parse_quoted(input).ok_or_else(|| format!("{input} is not terminated"))?;
        return Ok((Value::from(quoted.0), quoted.1));
    }
    let end = input.find([')', ' ']).unwrap_or(input.len());
    let value = match &input[..end] {
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        number => serde_json::from_str(number)
            .ok()
            .filter(Value::is_number)
            .ok_or_else(|| format!("{number:?} is not a valid literal"))?,
    };
    Ok((value, &input[end..]))
}

fn first<'a>(steps: &[Step], mut value: &'a Value) -> Option<&'a Value> {
    for (index, step) in steps.iter().enumerate() {
        let rest = &steps[index + 1..];
        match step {
            Step::Field(name) => value = value.get(name.as_ref())?,
            Step::Index(number) => value = item(value, *number)?,
            Step::Wildcard => return children(value).find_map(|child| first(rest, child)),
            Step::Filter(filter) => {
                return children(value)
                    .filter(|child| filter.matches(child))
                    .find_map(|child| first(rest, child));
            }
        }
    }
    Some(value)
}

fn collect<'a>(steps: &[Step], mut value: &'a Value, found: &mut Vec<&'a Value>) {
    for (index, step) in steps.iter().enumerate() {
        let rest = &steps[index + 1..];
        let next = match step {
            Step::Field(name) => value.get(name.as_ref()),
            Step::Index(number) => item(value, *number),
            Step::Wildcard => return children(value).for_each(|child| collect(rest, child, found)),
            Step::Filter(filter) => {
                return children(value)
                    .filter(|child| filter.matches(child))
                    .for_each(|child| collect(rest, child, found));
            }
        };
        match next {
            Some(next) => value = next,
            None => return,
        }
    }
    found.push(value);
}

/// Returns the items of a list or the values of an object.
fn children(value: &Value) -> impl Iterator<Item = &Value> {
    let items = value.as_array().into_iter().flatten();
    let fields = value.as_object().into_iter().flat_map(|map| map.values());
    items.chain(fields)
}

/// Returns a list item by index. Negative indices count from the end.
fn item(value: &Value, number: i64) -> Option<&Value> {
    let items = value.as_array()?;
    let index = match number {
        0.. => usize::try_from(number).ok()?,
        _ => items
            .len()
            .checked_sub(usize::try_from(number.unsigned_abs()).ok()?)?,
    };
    items.get(index)
}

impl Filter {
    fn matches(&self, item: &Value) -> bool {
        let found = self.path.first(item);
        match (found, &self.test) {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(found), Some((comparison, value))) => comparison.holds(found, value),
        }
    }
}

impl Comparison {
    fn holds(self, left: &Value, right: &Value) -> bool {
        let order = match (left, right) {
            (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
            (Value::Bool(left), Value::Bool(right)) => Some(left.cmp(right)),
            (left, right) => match (left.as_f64(), right.as_f64()) {
                (Some(left), Some(right)) => left.partial_cmp(&right),
                _ => None,
            },
        };
        match self {
            Self::Equal => order.is_some_and(|order| order.is_eq()),
            Self::NotEqual => order.is_some_and(|order| order.is_ne()),
            Self::Less => order.is_some_and(|order| order.is_lt()),
            Self::LessOrEqual => order.is_some_and(|order| order.is_le()),
            Self::Greater => order.is_some_and(|order| order.is_gt()),
            Self::GreaterOrEqual => order.is_some_and(|order| order.is_ge()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    fn all(path: &str, root: &Value) -> Value {
        let path = Path::parse(path).unwrap();
        let found = path.all(root);
        assert_eq!(path.first(root), found.first().copied());
        found.into_iter().cloned().collect()
    }

    #[test]
    fn path_steps_select_fields_and_items() {
        let root = json!({"a": {"b.c": [1, 2, 3]}, "m": {"x": 1, "y": 2}});
        assert_eq!(all(".a['b.c'][0]", &root), json!([1]));
        assert_eq!(all(r#"$.a["b.c"][-1]"#, &root), json!([3]));
        assert_eq!(all(r"{.a.b\.c[*]}", &root), json!([1, 2, 3]));
        assert_eq!(all(".m.*", &root), json!([1, 2]));
        assert_eq!(all(".a.none[7]", &root), json!([]));
        assert_eq!(all(".a['b.c'][-4]", &root), json!([]));
    }

    #[test]
    fn filters_select_list_items() {
        let root = json!({"l": [{"t": "A", "n": 1}, {"t": "B", "n": 2, "o": true}, {"n": 3}]});
        assert_eq!(all(r#".l[?(@.t=="B")].n"#, &root), json!([2]));
        assert_eq!(all(".l[?(@.t != 'B')].n", &root), json!([1]));
        assert_eq!(all(".l[?(@.n >= 2)].n", &root), json!([2, 3]));
        assert_eq!(all(".l[?(@.o==true)].n", &root), json!([2]));
        assert_eq!(all(".l[?(@.t)].n", &root), json!([1, 2]));
        assert_eq!(all(r#".l[?(@.n=="1")].n"#, &root), json!([]));
    }

    #[test]
    fn invalid_paths_are_rejected() {
        let nested = format!(".a{}", "[?(@.b".repeat(10_000));
        let long = ".a".repeat(MAX_STEPS + 1);
        for input in [
            "",
            "a",
            ".a..b",
            ".a[",
            ".a[x]",
            ".a['b",
            ".a[?(@.b==)]",
            ".a[?(@.b=='c']",
            ".a b",
            &nested,
            &long,
        ] {
            assert!(Path::parse(input).is_err(), "{input}");
        }
    }
}

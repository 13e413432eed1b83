//! Generates `protobuf.txt` from upstream's Go types. Their struct tags give each field's protobuf number and JSON
//! name. Only the Go types reveal which fields are pointers, for which zero is a meaningful value.
//!
//! The modules are k8s.io/api, k8s.io/apimachinery, k8s.io/apiextensions-apiserver and k8s.io/kube-aggregator. Only the
//! types in [`holdfast_machinery::scheme::schema`] and their dependencies are kept.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use holdfast_machinery::scheme::schema::Models;

const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/protobuf.txt");

/// Types with a custom JSON form, which are hard-coded in the decoder.
const SPECIAL: [&str; 7] = [
    "io.k8s.apimachinery.pkg.api.resource.Quantity",
    "io.k8s.apimachinery.pkg.apis.meta.v1.FieldsV1",
    "io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime",
    "io.k8s.apimachinery.pkg.apis.meta.v1.Time",
    "io.k8s.apimachinery.pkg.runtime.RawExtension",
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString",
    "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSON",
];

/// A kind that is served but has no published schema.
const METADATA: (&str, &str) = (
    "k8s.io/apimachinery/pkg/apis/meta/v1",
    "PartialObjectMetadataList",
);

/// The package and name of a Go type.
pub(crate) type Name = (String, String);

/// Maps a file's import names to package paths.
type Imports = HashMap<String, String>;

/// A Go type declaration.
pub(crate) struct Declaration {
    pub(crate) body: Body,
    /// Whether it is a Go slice that protobuf wraps in a message to make it nullable.
    is_nullable: bool,
    /// Whether it is tagged `+enum`.
    pub(crate) is_enum: bool,
    pub(crate) imports: Imports,
}

pub(crate) enum Body {
    Struct(Vec<Field>),
    /// The underlying or aliased type.
    Alias(String),
}

pub(crate) struct Field {
    /// The protobuf field number.
    number: u32,
    /// The JSON name, or the protobuf name if there is none.
    pub(crate) name: String,
    pub(crate) go_type: String,
    pub(crate) is_inline: bool,
    /// Whether it is tagged `omitempty` or `omitzero`.
    omit_empty: bool,
    /// The number of blank lines at the end of its comment, before the tags.
    pub(crate) empty_lines: usize,
}

/// A Go constant declaration.
pub(crate) struct Constant {
    /// The declared type, if any.
    pub(crate) ty: Option<Name>,
    pub(crate) value: ConstValue,
    /// The doc comment, joined into one line.
    pub(crate) comment: String,
}

pub(crate) enum ConstValue {
    Text(String),
    /// A reference to another constant.
    Reference(Name),
}

/// The protobuf type of a Go type.
#[derive(Clone)]
enum Wire {
    Scalar(&'static str),
    Message(Name),
    List(Box<Wire>),
    Map(Box<Wire>),
}

pub(crate) fn import(dirs: &[&str], types: &Types) -> Result<(), Box<dyn Error>> {
    let mut sources = Vec::new();
    for dir in dirs {
        let module = module(Path::new(dir))?;
        let version = dir.rsplit('@').next().unwrap_or_default();
        sources.push(format!("{module} {version}"));
    }
    std::fs::write(TARGET, types.write(&sources)?)?;
    Ok(())
}

/// Reads the module path from `go.mod`.
fn module(dir: &Path) -> Result<String, Box<dyn Error>> {
    let file = dir.join("go.mod");
    let text = std::fs::read_to_string(&file).map_err(|error| format!("{file:?}: {error}"))?;
    let named = text.lines().find_map(|line| line.strip_prefix("module "));
    Ok(named
        .ok_or("go.mod has no module directive")?
        .trim()
        .to_owned())
}

/// The declarations of a set of Go modules.
#[derive(Default)]
pub(crate) struct Types {
    pub(crate) declared: BTreeMap<Name, Declaration>,
    pub(crate) constants: BTreeMap<Name, Constant>,
}

impl Types {
    /// Loads the modules in these directories.
    pub(crate) fn load(dirs: &[&str]) -> Result<Self, Box<dyn Error>> {
        let mut types = Self::default();
        for dir in dirs {
            let dir = Path::new(dir);
            types.read(dir, &module(dir)?)?;
        }
        Ok(types)
    }

    fn read(&mut self, dir: &Path, package: &str) -> Result<(), Box<dyn Error>> {
        let mut entries: Vec<PathBuf> = std::fs::read_dir(dir)?
            .map(|entry| entry.map(|entry| entry.path()))
            .collect::<Result<_, _>>()?;
        entries.sort();
        for path in entries {
            let name = path.file_name().and_then(|name| name.to_str());
            let name = name.unwrap_or_default();
            if path.is_dir() {
                if !matches!(name, "testdata" | "vendor") {
                    self.read(&path, &format!("{package}/{name}"))?;
                }
            } else if name.ends_with(".go")
                && !name.ends_with("_test.go")
                && !name.starts_with("zz_generated")
                && !name.starts_with("generated")
            {
                self.read_file(&std::fs::read_to_string(&path)?, package);
            }
        }
        Ok(())
    }

    pub(crate) fn read_file(&mut self, text: &str, package: &str) {
        let imports = imports(text);
        let mut comment = Vec::new();
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            if let Some(text) = line.strip_prefix("//") {
                comment.push(text.trim());
                continue;
            }
            if line == "const (" {
                let mut comment = Vec::new();
                for line in lines.by_ref().take_while(|line| *line != ")") {
                    let line = line.trim();
                    if let Some(text) = line.strip_prefix("//") {
                        comment.push(text.trim());
                        continue;
                    }
                    self.add_constant(line, &comment, package, &imports);
                    comment.clear();
                }
            } else if let Some(line) = line.strip_prefix("const ") {
                self.add_constant(line, &comment, package, &imports);
            } else if let Some((name, rest)) = declaration(line) {
                let body = match rest {
                    "struct{}" | "struct {}" => Body::Struct(Vec::new()),
                    "struct {" => {
                        let lines = lines.by_ref().take_while(|line| *line != "}");
                        Body::Struct(fields(lines))
                    }
                    _ => Body::Alias(rest.trim_start_matches("= ").to_owned()),
                };
                let declaration = Declaration {
                    body,
                    is_nullable: comment
                        .iter()
                        .any(|line| line.contains("+protobuf.nullable=true")),
                    is_enum: comment.contains(&"+enum"),
                    imports: imports.clone(),
                };
                let name = (package.to_owned(), name.to_owned());
                self.declared.entry(name).or_insert(declaration);
            }
            comment.clear();
        }
    }

    fn add_constant(&mut self, line: &str, comment: &[&str], package: &str, imports: &Imports) {
        let Some((declared, value)) = line.split_once('=') else {
            return;
        };
        let mut words = declared.split_whitespace();
        let (Some(name), ty) = (words.next(), words.next()) else {
            return;
        };
        let value = value.trim();
        let (ty, value) = match value.split_once('(') {
            Some((ty, value)) if !ty.contains('"') => (Some(ty), value),
            _ => (ty, value),
        };
        let value = match value.strip_prefix('"') {
            Some(text) => ConstValue::Text(text.split('"').next().unwrap_or_default().to_owned()),
            None => {
                let end = value.find([')', ' ']).unwrap_or(value.len());
                ConstValue::Reference(qualify(&value[..end], package, imports))
            }
        };
        let constant = Constant {
            ty: ty.map(|ty| qualify(ty, package, imports)),
            value,
            comment: comment.join(" "),
        };
        let name = (package.to_owned(), name.to_owned());
        self.constants.insert(name, constant);
    }

    /// Resolves a Go type to its protobuf type.
    fn wire(&self, text: &str, package: &str, context: &Declaration) -> Result<Wire, String> {
        let text = text.trim_start_matches('*');
        if text == "[]byte" {
            return Ok(Wire::Scalar("bytes"));
        }
        if let Some(items) = text.strip_prefix("[]") {
            return Ok(Wire::List(Box::new(self.wire(items, package, context)?)));
        }
        if let Some(map) = text.strip_prefix("map[") {
            let (_, values) = map.split_once(']').ok_or("unterminated map type")?;
            return Ok(Wire::Map(Box::new(self.wire(values, package, context)?)));
        }
        for scalar in ["bool", "int32", "int64", "float64", "string"] {
            if text == scalar {
                return Ok(Wire::Scalar(scalar));
            }
        }
        let name = qualify(text, package, &context.imports);
        let declared = self.declared.get(&name);
        let declared = declared.ok_or_else(|| format!("{name:?} is not declared"))?;
        match &declared.body {
            Body::Struct(_) => Ok(Wire::Message(name)),
            Body::Alias(_) if declared.is_nullable => Ok(Wire::Message(name)),
            Body::Alias(text) => self.wire(text, &name.0, declared),
        }
    }

    /// Returns the name that Go prints for a named string, list or map type.
    fn go_type_name(&self, text: &str, package: &str, context: &Declaration) -> Option<String> {
        let text = text.trim_start_matches('*');
        let text = text.strip_prefix("[]").unwrap_or(text);
        let is_name = text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '_');
        let (mut package, mut name) = is_name.then(|| qualify(text, package, &context.imports))?;
        // Go prints the target of an alias.
        loop {
            let declared = self.declared.get(&(package.clone(), name.clone()))?;
            match &declared.body {
                Body::Struct(_) => return None,
                Body::Alias(text) if text.contains('.') && !text.contains(['[', ']']) => {
                    (package, name) = qualify(text, &package, &declared.imports);
                }
                Body::Alias(_) => break,
            }
        }
        let short = package.rsplit('/').next().unwrap_or_default();
        Some(format!("{short}.{name}"))
    }

    fn write(&self, sources: &[String]) -> Result<String, Box<dyn Error>> {
        let schemas = Models::builtin();
        let mut pending = vec![(METADATA.0.to_owned(), METADATA.1.to_owned())];
        for (name, declared) in &self.declared {
            // The table never contains aliases.
            let is_struct = matches!(declared.body, Body::Struct(_));
            if is_struct && schemas.by_name(&definition(name)).is_some() {
                pending.push(name.clone());
            }
        }
        let mut written: BTreeMap<Name, String> = BTreeMap::new();
        let mut seen: BTreeSet<Name> = BTreeSet::new();
        while let Some(name) = pending.pop() {
            if SPECIAL.contains(&definition(&name).as_str()) || !seen.insert(name.clone()) {
                continue;
            }
            let (text, needed) = self.message(&name)?;
            written.insert(name, text);
            pending.extend(needed);
        }
        let mut table = String::new();
        writeln!(
            table,
            "# Generated by `import protobuf` from the Go types of"
        )?;
        for source in sources {
            writeln!(table, "# {source}")?;
        }
        table.push_str(
            "# which are under the Apache License, Version 2.0. `src/serializer/decode/protobuf/table.rs` documents the format.\n",
        );
        let mut package = "";
        for (name, text) in &written {
            if name.0 != package {
                package = &name.0;
                let all = definition(name);
                let all = all.strip_suffix(&format!(".{}", name.1));
                writeln!(table, "package {}", all.unwrap_or_default())?;
            }
            table.push_str(text);
        }
        Ok(table)
    }

    /// Returns the table lines of a message and the messages that they reference.
    fn message(&self, name: &Name) -> Result<(String, Vec<Name>), Box<dyn Error>> {
        let declared = self.declared.get(name);
        let declared = declared.ok_or_else(|| format!("{name:?} is not declared"))?;
        let mut needed = Vec::new();
        let mut lines = String::new();
        match &declared.body {
            Body::Alias(_) => writeln!(lines, "items {}", name.1)?,
            Body::Struct(fields) => {
                writeln!(lines, "message {}", name.1)?;
                for field in fields {
                    let wire = self
                        .wire(&field.go_type, &name.0, declared)
                        .map_err(|error| format!("{name:?}.{}: {error}", field.name))?;
                    let is_pointer = field.go_type.starts_with('*');
                    let (cardinality, wire) = match wire {
                        _ if field.is_inline => ("inline", wire),
                        Wire::List(items) => ("list", *items),
                        Wire::Map(values) => ("map", *values),
                        wire if is_pointer => ("pointer", wire),
                        wire if field.omit_empty => ("value", wire),
                        wire => ("always", wire),
                    };
                    let ty = match wire {
                        Wire::Scalar(scalar) => scalar.to_owned(),
                        Wire::Message(inner) => {
                            let is_same_package = inner.0 == name.0;
                            let text = if is_same_package {
                                inner.1.clone()
                            } else {
                                definition(&inner)
                            };
                            needed.push(inner);
                            text
                        }
                        _ => {
                            return Err(format!(
                                "{name:?}.{}: nested lists are not supported",
                                field.name
                            )
                            .into());
                        }
                    };
                    write!(lines, "{} {} {cardinality} {ty}", field.number, field.name)?;
                    match self.go_type_name(&field.go_type, &name.0, declared) {
                        Some(go_type_name) => writeln!(lines, " {go_type_name}")?,
                        None => writeln!(lines)?,
                    }
                }
            }
        }
        Ok((lines, needed))
    }
}

/// Returns the schema name: `Deployment` in `k8s.io/api/apps/v1` becomes `io.k8s.api.apps.v1.Deployment`.
pub(crate) fn definition((package, name): &Name) -> String {
    let (host, path) = package.split_once('/').unwrap_or((package, ""));
    let mut parts: Vec<&str> = host.split('.').rev().collect();
    parts.extend(path.split('/'));
    parts.push(name);
    parts.join(".")
}

/// Resolves a type name as written in a file to its package and name.
pub(crate) fn qualify(text: &str, package: &str, imports: &Imports) -> Name {
    match text.split_once('.') {
        Some((alias, name)) => {
            let package = imports.get(alias).map_or(alias, String::as_str);
            (package.to_owned(), name.to_owned())
        }
        None => (package.to_owned(), text.to_owned()),
    }
}

/// Parses the imports of a file.
fn imports(text: &str) -> Imports {
    let lines = text.lines().map(str::trim).take_while(|line| {
        !["type ", "func ", "const ", "var "]
            .iter()
            .any(|start| line.starts_with(start))
    });
    let mut imports = HashMap::new();
    for line in lines {
        let line = line.strip_prefix("import ").unwrap_or(line);
        let mut parts = line.split('"');
        if let (Some(alias), Some(path), Some("")) = (parts.next(), parts.next(), parts.next()) {
            let alias = match alias.trim() {
                "" => path.rsplit('/').next().unwrap_or_default(),
                alias => alias,
            };
            imports.insert(alias.to_owned(), path.to_owned());
        }
    }
    imports
}

/// Parses a `type` line into the name and the definition.
fn declaration(line: &str) -> Option<(&str, &str)> {
    let (name, rest) = line.strip_prefix("type ")?.split_once(' ')?;
    let rest = rest.split("//").next().unwrap_or_default().trim();
    let is_type = rest != "interface {" && !rest.starts_with("func");
    (is_type && !name.contains('[')).then_some((name, rest))
}

/// Parses the fields of a struct.
fn fields<'t>(lines: impl Iterator<Item = &'t str>) -> Vec<Field> {
    let mut fields = Vec::new();
    let mut comment = Vec::new();
    for line in lines {
        let line = line.trim();
        if let Some(text) = line.strip_prefix("//") {
            comment.push(text.trim());
            continue;
        }
        fields.extend(field(line, &comment));
        comment.clear();
    }
    fields
}

/// Parses a field. Returns `None` if it has no protobuf tag.
fn field(line: &str, comment: &[&str]) -> Option<Field> {
    let mut parts = line.split('`');
    let (declared, tags) = (parts.next()?, parts.next()?);
    let mut words = declared.split_whitespace();
    let first = words.next()?;
    let go_type = words.next();
    let protobuf = tag(tags, "protobuf")?;
    let mut protobuf = protobuf.split(',');
    let number = protobuf.nth(1)?.parse().ok()?;
    let wire_name = protobuf.find_map(|part| part.strip_prefix("name="));
    let json = tag(tags, "json").unwrap_or_default();
    let mut json = json.split(',');
    let json_name = json.next().unwrap_or_default();
    let options: Vec<&str> = json.collect();
    let name = match json_name {
        "" | "-" => wire_name.unwrap_or(first),
        name => name,
    };
    Some(Field {
        number,
        name: name.to_owned(),
        is_inline: json_name.is_empty() && (go_type.is_none() || options.contains(&"inline")),
        omit_empty: options.contains(&"omitempty") || options.contains(&"omitzero"),
        go_type: go_type.unwrap_or(first).to_owned(),
        empty_lines: empty_lines(comment),
    })
}

/// Counts the blank lines before the tags in a comment. Go drops trailing ones.
fn empty_lines(comment: &[&str]) -> usize {
    let lines = comment.iter().rev().skip_while(|line| line.is_empty());
    lines
        .filter(|line| !line.starts_with('+') && !line.starts_with("TODO"))
        .take_while(|line| line.is_empty())
        .count()
}

/// Returns the value of a struct tag.
fn tag<'t>(tags: &'t str, name: &str) -> Option<&'t str> {
    let rest = tags.split(&format!("{name}:\"")).nth(1)?;
    rest.split('"').next()
}

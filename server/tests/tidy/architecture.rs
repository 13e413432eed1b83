//! Checks the dependency rules of `docs/internals/architecture.md`, between crates and between the top-level modules of a crate.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::root;

/// The imports of each top-level module.
type Graph = BTreeMap<String, BTreeSet<String>>;

fn parse(source: &str) -> Vec<TokenTree> {
    source.parse::<TokenStream>().unwrap().into_iter().collect()
}

/// Returns the tokens after `name::`, if they start with that.
fn strip_segment<'a>(tokens: &'a [TokenTree], name: &str) -> Option<&'a [TokenTree]> {
    match tokens {
        [
            TokenTree::Ident(ident),
            TokenTree::Punct(a),
            TokenTree::Punct(b),
            rest @ ..,
        ] if ident == name && a.as_char() == ':' && b.as_char() == ':' => Some(rest),
        _ => None,
    }
}

fn is_punct(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == character)
}

/// Collects the first segment of every path that starts at the crate root. `depth` is that of the current module.
fn collect_roots(tokens: &[TokenTree], depth: usize, names: &mut BTreeSet<String>) {
    for (index, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            let is_module = index >= 2
                && group.delimiter() == Delimiter::Brace
                && tokens[index - 2].to_string() == "mod";
            if !(is_module && tokens[index - 1].to_string() == "tests") {
                let inner: Vec<_> = group.stream().into_iter().collect();
                collect_roots(&inner, depth + usize::from(is_module), names);
            }
        }
        let rest = &tokens[index..];
        let from_root = strip_segment(rest, "crate")
            .or_else(|| (0..depth).try_fold(rest, |rest, _| strip_segment(rest, "super")));
        match from_root.and_then(<[_]>::first) {
            Some(TokenTree::Group(group)) => {
                let inner: Vec<_> = group.stream().into_iter().collect();
                let paths = inner.split(|token| is_punct(token, ','));
                names.extend(paths.filter_map(<[_]>::first).map(ToString::to_string));
            }
            Some(name) => drop(names.insert(name.to_string())),
            None => {}
        }
    }
}

/// Scans a module's file or directory, without its tests.
fn scan(path: &Path, depth: usize, names: &mut BTreeSet<String>) {
    let stem = path.file_stem().unwrap();
    if stem == "tests" {
        return;
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            scan(&entry.unwrap().path(), depth + 1, names);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let tokens = parse(&fs::read_to_string(path).unwrap());
        collect_roots(&tokens, depth - usize::from(stem == "mod"), names);
    }
}

/// Maps the names that the crate root re-exports to the modules that define them.
fn reexports(root_source: &str) -> BTreeMap<String, String> {
    let mut origins = BTreeMap::new();
    for statement in parse(root_source).split(|token| is_punct(token, ';')) {
        let Some(start) = statement
            .iter()
            .position(|token| token.to_string() == "use")
        else {
            continue;
        };
        let path = TokenStream::from_iter(statement[start + 1..].iter().cloned()).to_string();
        let mut words = path
            .split(|c: char| !c.is_alphanumeric() && c != '_')
            .filter(|word| !["", "self", "crate"].contains(word));
        let module = words.next().unwrap();
        origins.extend(words.map(|word| (word.to_owned(), module.to_owned())));
    }
    origins
}

fn import_graph(src: &Path) -> Graph {
    let mut graph = Graph::new();
    for entry in fs::read_dir(src).unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap().to_owned();
        if !["lib", "main", "bin"].contains(&&*module) {
            scan(&path, 1, graph.entry(module).or_default());
        }
    }
    let root = ["lib.rs", "main.rs"]
        .iter()
        .find_map(|file| fs::read_to_string(src.join(file)).ok());
    let origins = reexports(&root.unwrap());
    let modules: BTreeSet<_> = graph.keys().cloned().collect();
    for (module, names) in &mut graph {
        let resolved = names
            .iter()
            .filter_map(|name| modules.get(name).or_else(|| origins.get(name)));
        *names = resolved
            .filter(|target| *target != module && modules.contains(*target))
            .cloned()
            .collect();
    }
    graph
}

/// Returns the part of the graph that contains cycles, by removing the modules that cannot be on one.
fn cycles(mut graph: Graph) -> Graph {
    loop {
        let is_imported = |module: &String| graph.values().any(|imports| imports.contains(module));
        let acyclic = graph
            .iter()
            .find(|(module, imports)| imports.is_empty() || !is_imported(module));
        let Some(module) = acyclic.map(|(module, _)| module.clone()) else {
            return graph;
        };
        graph.remove(&module);
        for imports in graph.values_mut() {
            imports.remove(&module);
        }
    }
}

#[test]
fn no_crate_has_an_import_cycle_between_its_top_level_modules() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let members = manifest
        .lines()
        .find(|line| line.starts_with("members"))
        .unwrap();
    let sources = members
        .split('"')
        .skip(1)
        .step_by(2)
        .map(|member| root().join(member).join("src"));
    let graphs: Vec<_> = sources
        .filter(|src| src.exists())
        .map(|src| (import_graph(&src), src))
        .collect();
    assert!(graphs.len() > 10, "the workspace members were not found");
    let found: Vec<_> = graphs
        .into_iter()
        .map(|(graph, src)| (src, cycles(graph)))
        .filter(|(_, cycles)| !cycles.is_empty())
        .collect();
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn cycles_are_found_through_every_form_of_import() {
    for (import, is_cycle) in [
        ("use crate::a::A;", true),
        ("use crate::{c, a::A};", true),
        ("use super::a;", true),
        ("use crate::A;", true),
        ("fn f() { println!(\"{}\", crate::a::A); }", true),
        ("mod inner { use super::super::a; }", true),
        ("mod inner { use super::a; }", false),
        ("/// See [`crate::a`].\nmod tests { use crate::a; }", false),
    ] {
        let src = tempfile::tempdir().unwrap();
        fs::create_dir(src.path().join("a")).unwrap();
        for (file, source) in [
            ("lib.rs", "pub use a::A;"),
            ("a/mod.rs", "use super::b;"),
            ("b.rs", import),
        ] {
            fs::write(src.path().join(file), source).unwrap();
        }
        assert_eq!(
            cycles(import_graph(src.path())).len(),
            if is_cycle { 2 } else { 0 },
            "{import}"
        );
    }
}

#[test]
fn crates_do_not_depend_on_the_layers_that_they_must_not_know() {
    const KUBERNETES: &[&str] = &["holdfast-apiserver", "holdfast-machinery", "k8s-openapi"];
    for (package, forbidden) in [
        ("holdfast-state", &["openraft", "holdfast-net"][..]),
        ("holdfast-store", KUBERNETES),
        (
            "holdfast-store",
            &["holdfast-etcd", "mimalloc", "clap", "tracing-subscriber"],
        ),
        ("holdfast-etcd", KUBERNETES),
        (
            "holdfast-apiserver",
            &["openraft", "rocksdb", "holdfast-state", "holdfast-proto"],
        ),
        ("holdfast-machinery", &["tokio", "holdfast-net"]),
        (
            "holdfast-client",
            &["openraft", "rocksdb", "holdfast-state", "holdfast-net"],
        ),
        (
            "holdfast-server --no-default-features --features=rocksdb,mimalloc,cli",
            KUBERNETES,
        ),
    ] {
        let output = Command::new(env!("CARGO"))
            .args([
                "tree",
                "--offline",
                "--locked",
                "--edges=normal",
                "--prefix=none",
                "--package",
            ])
            .args(package.split(' '))
            .current_dir(root())
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let tree = String::from_utf8(output.stdout).unwrap();
        let mut dependencies = tree.lines().filter_map(|line| line.split(' ').next());
        assert_eq!(
            dependencies.find(|name| forbidden.contains(name)),
            None,
            "a dependency of {package}"
        );
    }
}

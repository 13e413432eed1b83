//! The test case file format.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Deserialize;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Case {
    pub(crate) name: String,
    /// The stem of the file that defines the case.
    #[serde(skip)]
    topic: String,
    #[serde(default)]
    pub(crate) files: BTreeMap<String, String>,
    pub(crate) steps: Vec<Step>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Step {
    pub(crate) run: String,
    #[serde(default)]
    pub(crate) stdin: String,
    #[serde(default)]
    pub(crate) env: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) exit: i32,
    pub(crate) out: Option<String>,
    pub(crate) err: Option<String>,
    #[serde(default)]
    pub(crate) eventually: bool,
    pub(crate) save: Option<String>,
    #[serde(default, rename = "while")]
    pub(crate) meanwhile: Vec<Step>,
    #[serde(default)]
    pub(crate) ends: bool,
}

impl Case {
    pub(crate) fn title(&self) -> String {
        format!("{}: {}", self.topic, self.name)
    }
}

/// Loads the cases of all files, ordered by file name.
pub(crate) fn all() -> Vec<Case> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("api/kubectl");
    let files = std::fs::read_dir(dir).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let mut paths: Vec<_> = paths
        .filter(|path| {
            path.extension()
                .is_some_and(|extension| extension == "yaml")
        })
        .collect();
    paths.sort();
    let mut titles = BTreeSet::new();
    let mut cases = Vec::new();
    for path in paths {
        let text = std::fs::read_to_string(&path).unwrap();
        let file_cases: Vec<Case> = serde_saphyr::from_str(&text)
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let topic = path.file_stem().unwrap().to_str().unwrap();
        for mut case in file_cases {
            topic.clone_into(&mut case.topic);
            let title = case.title();
            assert!(titles.insert(title.clone()), "duplicate case {title:?}");
            cases.push(case);
        }
    }
    cases
}

/// Splits a command line into words, handling quotes and backslashes like a shell.
pub(crate) fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut rest = line.chars();
    while let Some(character) = rest.next() {
        match (quote, character) {
            (None, ' ' | '\n') => words.extend(word.take()),
            (None, '\'' | '"') => {
                quote = Some(character);
                // An empty pair of quotes is an empty word.
                word.get_or_insert_default();
            }
            (Some(open), _) if character == open => quote = None,
            (None, '\\') => word.get_or_insert_default().extend(rest.next()),
            (Some('"'), '\\') => {
                let next = rest.next().unwrap_or('\\');
                let word = word.get_or_insert_default();
                if !matches!(next, '"' | '\\') {
                    word.push('\\');
                }
                word.push(next);
            }
            _ => word.get_or_insert_default().push(character),
        }
    }
    assert!(quote.is_none(), "unterminated quote in {line:?}");
    words.extend(word);
    words
}

#[test]
fn words_are_split_as_in_a_shell() {
    assert_eq!(
        words(r#"a  'b c' "d \"e\" \n" f\ g --h='{"i"}' ''"#),
        ["a", "b c", r#"d "e" \n"#, "f g", r#"--h={"i"}"#, ""]
    );
}

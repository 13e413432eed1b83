//! HTTP scenarios: the format of the files in `scenarios/`, and of their recordings.

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::http_client::{self, Request};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    /// Texts that replace their names in paths and bodies.
    #[serde(default)]
    variables: BTreeMap<String, String>,
    /// A place to define YAML anchors.
    #[serde(default, rename = "anchors")]
    _anchors: IgnoredAny,
    /// What each step compares, besides its own `compare`.
    compare: Option<Vec<String>>,
    scenarios: Vec<Scenario>,
}

/// A sequence of dependent steps.
pub(super) type Scenario = Vec<Step>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Method {
    Get,
    Post,
    Put,
    Delete,
    Apply,
    JsonPatch,
    MergePatch,
    StrategicPatch,
}

/// A request and, in a recording, kube-apiserver's normalized response.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Step {
    /// The bearer token, which is also the name of its user.
    pub(super) user: Option<String>,
    /// A user name, and then any groups.
    #[serde(default)]
    pub(super) impersonate: Vec<String>,
    pub(super) method: Method,
    pub(super) path: String,
    #[serde(default)]
    pub(super) body: Value,
    /// If set, only the status code and the values at these JSON pointers are compared. `warnings` stands for the
    /// warning headers.
    pub(super) compare: Option<Vec<String>>,
    /// The entries of the file's `compare` that do not apply to this step.
    #[serde(default, skip_serializing)]
    ignore: Vec<String>,
    #[serde(default)]
    pub(super) response: Value,
}

impl Step {
    pub(super) fn new(method: Method, path: impl Into<String>, body: Value) -> Self {
        Self {
            user: None,
            impersonate: Vec::new(),
            method,
            path: path.into(),
            body,
            compare: None,
            ignore: Vec::new(),
            response: Value::Null,
        }
    }

    pub(super) fn comparing(mut self, pointers: &[&str]) -> Self {
        self.compare = Some(pointers.iter().map(|&pointer| pointer.to_owned()).collect());
        self
    }

    /// Returns the step with each variable replaced by its text.
    pub(super) fn expand(
        &self,
        variables: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Self {
        let text = variables
            .into_iter()
            .fold(json!(self).to_string(), |text, (name, value)| {
                let quoted = json!(value.as_ref()).to_string();
                text.replace(name.as_ref(), &quoted[1..quoted.len() - 1])
            });
        serde_json::from_str(&text).unwrap()
    }

    pub(super) fn request(&self) -> Request {
        let patch = |media_type| http_client::patch(media_type, &self.path, self.body.to_string());
        let mut request = match self.method {
            Method::Get => http_client::get(&self.path),
            Method::Post => http_client::post(&self.path, &self.body),
            Method::Put => http_client::put(&self.path, &self.body),
            Method::Delete => http_client::delete(&self.path),
            Method::Apply => patch("application/apply-patch+yaml"),
            Method::JsonPatch => patch(http_client::JSON_PATCH),
            Method::MergePatch => patch(http_client::MERGE),
            Method::StrategicPatch => patch(http_client::STRATEGIC),
        };
        if let Some(token) = self.user.as_ref().filter(|&user| user != "anonymous") {
            request = request.bearer(token);
        }
        for (index, name) in self.impersonate.iter().enumerate() {
            request = request.header(
                if index == 0 {
                    "impersonate-user"
                } else {
                    "impersonate-group"
                },
                name,
            );
        }
        request
    }
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let user = self.user.as_deref().unwrap_or("admin");
        write!(
            f,
            "{user} {:?} {} {:.1500}",
            self.method,
            self.path,
            self.body.to_string()
        )
    }
}

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/api/differential/scenarios");

/// Reads a file of scenarios.
pub(super) fn load(name: &str) -> Vec<Scenario> {
    let text = std::fs::read_to_string(Path::new(DIRECTORY).join(format!("{name}.yaml"))).unwrap();
    let mut file: File =
        serde_saphyr::from_str(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
    for step in file.scenarios.iter_mut().flatten() {
        if let Some(common) = &file.compare {
            let common = common
                .iter()
                .filter(|pointer| !step.ignore.contains(pointer))
                .cloned();
            step.compare = Some(
                common
                    .chain(step.compare.take().into_iter().flatten())
                    .collect(),
            );
        }
        *step = step.expand(&file.variables);
    }
    file.scenarios
}

/// `make test` replays the recordings, so it would not run a step that was added or changed since.
#[test]
fn every_step_is_in_its_recording() {
    for file in std::fs::read_dir(DIRECTORY).unwrap() {
        let path = file.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        let recorded = super::recorded::<Vec<Scenario>>(name).into_iter().flatten();
        let mut recorded = recorded.map(|step| Step {
            response: Value::Null,
            ..step
        });
        for step in load(name).concat() {
            assert!(
                recorded.any(|found| found == step),
                "run `make compare-api RECORD=1` for {name}: {step}"
            );
        }
    }
}

#[test]
fn a_misspelled_step_is_rejected() {
    for step in [
        "{method: PATCH, path: /}",
        "{path: /}",
        "{method: GET, path: /, compares: []}",
    ] {
        assert!(serde_saphyr::from_str::<Step>(step).is_err(), "{step}");
    }
}

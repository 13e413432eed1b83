//! The information that a custom resource has in addition to a built-in one.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use super::api_resource::ApiResource;
use super::schema::{LazySchema, Schema};
use crate::json::Value;

/// What a CRD declares for one of its versions.
#[derive(Clone, Debug, Default)]
pub struct CrdInfo {
    /// The name of the CRD, such as `crontabs.stable.example.com`.
    pub crd_name: String,
    /// The mod revision of the CRD. Objects written after it are already pruned and defaulted with this schema.
    pub revision: i64,
    /// The schema, including `apiVersion`, `kind` and `metadata`. Versions with identical schemas share it.
    pub schema: LazySchema,
    /// The compiled CEL rules of the schema.
    pub compiled_rules: Memo,
    /// `additionalPrinterColumns`, or null.
    pub printer_columns: Value,
    /// The table columns built from `printer_columns`.
    pub compiled_columns: Memo,
    /// The paths of the `scale` subresource, if it is enabled.
    pub scale: Option<Scale>,
    /// The conversion strategy.
    pub conversion: Conversion,
    /// Whether the CRD is being deleted, in which case no objects can be created.
    pub is_terminating: bool,
    /// All versions of the CRD, including those that are not served.
    pub versions: Arc<[Version]>,
}

impl CrdInfo {
    /// Returns the schema for the `apiVersion` of an object.
    pub(crate) fn schema_of(&self, object: &Value) -> Option<&Schema> {
        let version = self
            .versions
            .iter()
            .find(|version| object["apiVersion"] == version.api_version)?;
        Some(&version.schema)
    }
}

/// A value that another module derives from a [`CrdInfo`] on first use. Clones share it.
///
/// The type is erased so that this module does not depend on the CEL compiler or on the printers.
#[derive(Clone, Debug, Default)]
pub struct Memo(Arc<OnceLock<Box<dyn Any + Send + Sync>>>);

impl Memo {
    /// Returns the value, computing it on the first call. All calls must use the same `T`.
    pub(crate) fn get_or_init<T: Any + Send + Sync>(&self, init: impl FnOnce() -> T) -> &T {
        let value: &(dyn Any + Send + Sync) = &**self.0.get_or_init(|| Box::new(init()));
        value.downcast_ref().expect("a memo holds a single type")
    }
}

/// A version of a CRD. Entries of `managedFields` can refer to it even if it is not served.
#[derive(Clone, Debug)]
pub struct Version {
    /// The group and version, such as `example.com/v1`.
    pub api_version: String,
    /// The schema of this version.
    pub schema: LazySchema,
    /// `specReplicasPath`, if the `scale` subresource is enabled.
    pub replicas: Option<Vec<String>>,
}

/// The field paths of the `scale` subresource, split into segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scale {
    /// `specReplicasPath`.
    pub spec_replicas: Vec<String>,
    /// `statusReplicasPath`.
    pub status_replicas: Vec<String>,
    /// `labelSelectorPath`, if set. It points to a string.
    pub selector: Option<Vec<String>>,
}

/// How custom resources are converted between versions.
#[derive(Clone, Debug, Default)]
pub enum Conversion {
    /// The `None` strategy: only `apiVersion` changes.
    #[default]
    None,
    /// The `Webhook` strategy, with its `clientConfig` and `conversionReviewVersions`.
    Webhook(Value),
    /// Objects are not converted and keep the version that they are stored in.
    Skip,
}

impl ApiResource {
    /// Returns the conversion webhook (`clientConfig` and `conversionReviewVersions`), if there is one.
    #[must_use]
    pub fn webhook(&self) -> Option<&Value> {
        match &self.custom.as_ref()?.conversion {
            Conversion::Webhook(webhook) => Some(webhook),
            Conversion::None | Conversion::Skip => None,
        }
    }
}

//! Conversion between the versions of a resource. Each entry names its fields as they are in the version that it wrote.

use std::borrow::Cow;

use super::typed::Type;
use super::{FieldManager, FieldManagerError};
use crate::apiextensions::Conversion;
use crate::json::Value;
use crate::scheme::api_resource::{ApiResource, Scheme};
use crate::scheme::defaulting;
use crate::{apiextensions, conversion};

/// The result of a conversion webhook.
#[derive(Clone, Debug)]
pub struct Converted {
    /// The object that was sent.
    pub from: Value,
    /// The object that was returned.
    pub to: Value,
}

/// A version of the written resource.
#[derive(Clone, Copy)]
pub(super) enum Version<'a> {
    Builtin(&'a ApiResource),
    Custom(&'a apiextensions::Version),
}

impl<'a> Version<'a> {
    pub(super) fn root(self) -> Type<'a> {
        match self {
            Self::Builtin(resource) => resource.schema.map_or_else(Type::untyped, Type::from_model),
            Self::Custom(version) => Type::from_schema(&version.schema),
        }
    }

    pub(super) fn is(self, api_version: &str) -> bool {
        match self {
            Self::Builtin(resource) => {
                api_version.split_once('/').unwrap_or(("", api_version))
                    == (&resource.group, &resource.version)
            }
            Self::Custom(version) => version.api_version == api_version,
        }
    }
}

impl<'a> FieldManager<'a> {
    /// Returns `None` if the resource no longer has this version.
    pub(super) fn version(&self, api_version: &str) -> Option<Version<'a>> {
        let is_match = |version: &Version<'_>| version.is(api_version);
        if let Some(crd_info) = &self.resource.custom {
            return crd_info.versions.iter().map(Version::Custom).find(is_match);
        }
        let others = Scheme::builtin()
            .all()
            .iter()
            .filter(|other| other.prefix == self.resource.prefix);
        let all = std::iter::once(self.resource).chain(others.map(|other| &**other));
        all.map(Version::Builtin).find(is_match)
    }

    /// Converts an object to another version.
    pub(super) fn convert<'v>(
        &self,
        object: &'v Value,
        to: Version<'_>,
    ) -> Result<Cow<'v, Value>, FieldManagerError> {
        let api_version = object["apiVersion"].as_str().unwrap_or_default();
        let Some(from) = (!to.is(api_version))
            .then(|| self.version(api_version))
            .flatten()
        else {
            return Ok(Cow::Borrowed(object));
        };
        let mut new = object.clone();
        match (from, to) {
            (Version::Builtin(from), Version::Builtin(resource)) => {
                defaulting::normalize(from, &mut new);
                conversion::to_storage_version(from, &mut new);
                conversion::to_served_version(resource, &mut new);
                defaulting::normalize(resource, &mut new);
                to.root().add_nulls(&mut new);
            }
            (_, Version::Custom(version)) => {
                let conversion = self
                    .resource
                    .custom
                    .as_ref()
                    .map(|crd_info| &crd_info.conversion);
                if let Some(Conversion::Webhook(_)) = conversion {
                    let is_match = |one: &&Converted| {
                        one.to["apiVersion"] == version.api_version && one.from == *object
                    };
                    match self.converted.iter().find(is_match) {
                        Some(converted) => new = converted.to.clone(),
                        None => {
                            return Err(FieldManagerError::NeedsConversion(
                                new,
                                version.api_version.clone(),
                            ));
                        }
                    }
                }
                new["apiVersion"] = version.api_version.as_str().into();
            }
            (Version::Custom(_), Version::Builtin(_)) => {}
        }
        Ok(Cow::Owned(new))
    }
}

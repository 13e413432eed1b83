//! Objects in other versions of their kind. Each entry names its fields as they are called in the version that it wrote.

use std::borrow::Cow;

use super::typed::Type;
use super::{Halt, Writer};
use crate::apiextensions;
use crate::apiextensions::Conversion;
use crate::json::Value;
use crate::scheme::kind::{Kind, Kinds};
use crate::scheme::{conversion, defaulting};

/// An object that a webhook has converted.
#[derive(Clone, Debug)]
pub struct Converted {
    /// What it was given.
    pub from: Value,
    /// What it answered.
    pub to: Value,
}

/// A version of the kind that is written.
#[derive(Clone, Copy)]
pub(super) enum Version<'a> {
    Builtin(&'a Kind),
    Custom(&'a apiextensions::Version),
}

impl<'a> Version<'a> {
    pub(super) fn root(self) -> Type<'a> {
        match self {
            Self::Builtin(kind) => kind.schema.map_or_else(Type::anything, Type::defined),
            Self::Custom(version) => Type::of(&version.schema),
        }
    }

    pub(super) fn is(self, api_version: &str) -> bool {
        match self {
            Self::Builtin(kind) => {
                api_version.split_once('/').unwrap_or(("", api_version))
                    == (&kind.group, &kind.version)
            }
            Self::Custom(version) => version.api_version == api_version,
        }
    }
}

impl<'a> Writer<'a> {
    /// `None` if the kind has no such version any more.
    pub(super) fn version(&self, api_version: &str) -> Option<Version<'a>> {
        let is_it = |version: &Version<'_>| version.is(api_version);
        if let Some(custom) = &self.kind.custom {
            return custom.versions.iter().map(Version::Custom).find(is_it);
        }
        let others = Kinds::builtin()
            .all()
            .iter()
            .filter(|other| other.prefix == self.kind.prefix);
        let all = std::iter::once(self.kind).chain(others.map(|other| &**other));
        all.map(Version::Builtin).find(is_it)
    }

    /// An object in another version.
    pub(super) fn convert<'v>(
        &self,
        object: &'v Value,
        to: Version<'_>,
    ) -> Result<Cow<'v, Value>, Halt> {
        let api_version = object["apiVersion"].as_str().unwrap_or_default();
        let Some(from) = (!to.is(api_version))
            .then(|| self.version(api_version))
            .flatten()
        else {
            return Ok(Cow::Borrowed(object));
        };
        let mut new = object.clone();
        match (from, to) {
            (Version::Builtin(from), Version::Builtin(kind)) => {
                defaulting::shape(from, &mut new);
                conversion::to_stored(from, &mut new);
                conversion::to_served(kind, &mut new);
                defaulting::shape(kind, &mut new);
                to.root().add_nulls(&mut new);
            }
            (_, Version::Custom(version)) => {
                let conversion = self.kind.custom.as_ref().map(|custom| &custom.conversion);
                if let Some(Conversion::Webhook(_)) = conversion {
                    let is_it = |one: &&Converted| {
                        one.to["apiVersion"] == version.api_version && one.from == *object
                    };
                    match self.converted.iter().find(is_it) {
                        Some(known) => new = known.to.clone(),
                        None => return Err(Halt::Convert(new, version.api_version.clone())),
                    }
                }
                new["apiVersion"] = version.api_version.as_str().into();
            }
            (Version::Custom(_), Version::Builtin(_)) => {}
        }
        Ok(Cow::Owned(new))
    }
}

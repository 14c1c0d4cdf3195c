//! The layers that a program has registered, and the stacks that can name them.

use std::{
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::Arc,
};

use leasehold_core::{Error, Layer, Result};
use serde::{
    Deserialize, Deserializer,
    de::{
        DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, VariantAccess, Visitor,
        value::EnumAccessDeserializer,
    },
};
use toml::{Spanned, Value};

use super::{
    Place, Stack,
    build::AddLayer,
    error::{at_line, line_number, parser_message},
    settings::LayerSettings,
};
use crate::{Registry, guard::Named};

impl Registry {
    /// Adds a layer that stack files can name.
    ///
    /// `build` receives the table after the name as its own type, each time that a stack is opened.
    /// Let that type deny unknown fields, so that a mistyped setting is an error.
    /// `docs/adapter-guide.md` has an example.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `name` is taken.
    pub fn layer<S: DeserializeOwned, L: Layer + Send + 'static>(
        mut self,
        name: &'static str,
        build: impl Fn(S) -> Result<L> + Send + Sync + 'static,
    ) -> Result<Self> {
        if self.layer_names().any(|known| known == name) {
            return Err(Error::invalid_input(format!("the layer {name:?} is taken; use another name")));
        }
        let build = move |settings: &Value| -> Result<AddLayer> {
            let layer = build(decode(settings)?)?;
            Ok(Box::new(move |store| store.layer(Named(name, layer))))
        };
        let check = |settings: &Value| decode::<S>(settings).map(drop);
        Arc::make_mut(&mut self.layers).push(LayerKind { name, check, build: Arc::new(build) });
        Ok(self)
    }

    /// Works like [`Stack::from_url`], with the names of this registry.
    ///
    /// # Errors
    /// The errors of [`Stack::load`].
    pub fn stack(&self, url: &str) -> Result<Stack> {
        Stack::from_url_at(url, Place::new(self))
    }

    /// Works like [`Stack::parse`], with the names of this registry.
    ///
    /// # Errors
    /// The errors of [`Stack::parse`].
    pub fn parse(&self, text: &str) -> Result<Stack> {
        Stack::parse_at(text, Place::new(self))
    }

    fn layer_names(&self) -> impl Iterator<Item = &'static str> {
        LayerSettings::NAMES.into_iter().chain(self.layers.iter().map(|kind| kind.name))
    }
}

fn decode<S: DeserializeOwned>(settings: &Value) -> Result<S> {
    settings.clone().try_into().map_err(|error| Error::invalid_input(parser_message(&error)))
}

type Build = dyn Fn(&Value) -> Result<AddLayer> + Send + Sync;

/// A layer in a registry.
#[derive(Clone)]
pub(crate) struct LayerKind {
    name: &'static str,
    check: fn(&Value) -> Result<()>,
    build: Arc<Build>,
}

impl UnwindSafe for LayerKind {}
impl RefUnwindSafe for LayerKind {}

/// A registered layer with its settings, which can contain secrets.
#[derive(Clone)]
pub(super) struct RegisteredLayer(LayerKind, Value);

impl RegisteredLayer {
    pub(super) fn name(&self) -> &'static str {
        self.0.name
    }

    pub(super) fn build(&self) -> Result<AddLayer> {
        (self.0.build)(&self.1)
    }
}

impl fmt::Debug for RegisteredLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A table `[[layer]]`, before the registry is asked.
pub(super) enum LayerEntry {
    Own(LayerSettings),
    Other(String, Spanned<Value>),
}

impl LayerEntry {
    /// Checks the name and the settings of this entry of the file `text`.
    pub(super) fn check(self, text: &str, registry: &Registry) -> Result<LayerSettings> {
        let (name, settings) = match self {
            Self::Own(settings) => return Ok(settings),
            Self::Other(name, settings) => (name, settings),
        };
        let (line, settings) = (line_number(text, settings.span().start), settings.into_inner());
        let Some(kind) = registry.layers.iter().find(|kind| kind.name == name) else {
            let known = Vec::from_iter(registry.layer_names()).join(", ");
            let message = format!("{name:?} is not a known layer; use one of: {known}");
            return Err(at_line(line, super::error::redact_keys(&message)));
        };
        (kind.check)(&settings).map_err(|error| at_line(line, error.message().into()))?;
        Ok(LayerSettings::Registered(RegisteredLayer(kind.clone(), settings)))
    }
}

impl<'de> Deserialize<'de> for LayerEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_enum("layer", &LayerSettings::NAMES, EntryVisitor)
    }
}

struct EntryVisitor;

impl<'de> Visitor<'de> for EntryVisitor {
    type Value = LayerEntry;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a layer with its settings")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, entry: A) -> Result<LayerEntry, A::Error> {
        let (name, settings): (String, _) = entry.variant()?;
        if LayerSettings::NAMES.contains(&&*name) {
            LayerSettings::deserialize(EnumAccessDeserializer::new(ReadName(name, settings)))
                .map(LayerEntry::Own)
        } else {
            Ok(LayerEntry::Other(name, settings.newtype_variant()?))
        }
    }
}

/// An entry whose name was read already. Its settings keep their positions for errors.
struct ReadName<V>(String, V);

impl<'de, V: VariantAccess<'de>> EnumAccess<'de> for ReadName<V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        Ok((seed.deserialize(self.0.into_deserializer())?, self.1))
    }
}

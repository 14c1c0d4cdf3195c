//! The query parameters of a store URL.

use std::collections::HashMap;

use leasehold_core::{
    Error, Result,
    store_url::{StoreUrl, decode},
};

/// The query parameters of a URL, by name.
pub(super) struct Parameters(HashMap<String, String>);

impl Parameters {
    /// Parses the parameters of `url`.
    ///
    /// Fails if a parameter is not in `known` or appears twice. `store` describes the kind of store
    /// for the error. Errors never contain a value, because it could be a secret.
    pub(super) fn parse(store: &str, known: &[&str], url: StoreUrl<'_>) -> Result<Self> {
        let mut parameters = HashMap::new();
        for (name, value) in url.parameters() {
            if !known.contains(&name) {
                let name: String = name.chars().take(64).collect();
                let known = known.join(", ");
                return Err(Error::invalid_input(format!(
                    "{name:?} is not a parameter of {store}; use one of: {known}"
                )));
            }
            if parameters.insert(name.to_owned(), decode(name, value)?).is_some() {
                return Err(Error::invalid_input(format!("{name} is set twice; remove one of them")));
            }
        }
        Ok(Self(parameters))
    }

    /// Returns a parameter as text, or `None` if the URL does not have it.
    #[cfg(any(
        feature = "s3-base",
        feature = "r2-base",
        feature = "gcs-base",
        feature = "azure-base",
        feature = "etcd",
        feature = "remote"
    ))]
    pub(super) fn text(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// Returns a parameter as a boolean, or `None` if the URL does not have it.
    pub(super) fn flag(&mut self, name: &str) -> Result<Option<bool>> {
        match self.0.remove(name).as_deref() {
            None => Ok(None),
            Some("true") => Ok(Some(true)),
            Some("false") => Ok(Some(false)),
            Some(_) => Err(Error::invalid_input(format!("{name} must be true or false"))),
        }
    }
}

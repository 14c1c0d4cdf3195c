//! [`UnknownFields`]: lets a program update a value that a newer one has written.
//!
//! `search` finds the fields, and `part` puts them back.

mod part;
mod search;
#[cfg(test)]
mod tests;

use part::Part;
use search::{Rewrite, Search};
use serde::{Serialize, de::DeserializeOwned};

use super::raw_json::{Edits, unordered};
use crate::{Bytes, Change, Error, Json, Result};

/// The members of a stored JSON value that its type ignores, with their places.
#[derive(Debug)]
pub struct UnknownFields {
    root: Part,
    written: String,
    rewrite: Rewrite,
}

impl UnknownFields {
    /// Returns the members of `stored` that `T` ignores, or `None` if it has none.
    ///
    /// `written` is the JSON of the `T` that was parsed from `stored`.
    pub fn find<T: Serialize + DeserializeOwned>(stored: &[u8], written: &[u8]) -> Option<Self> {
        let rewrite: Rewrite = |json| serde_json::to_string(&serde_json::from_str::<T>(json).ok()?).ok();
        let root = (stored != written).then(|| Search::run(&text(stored), &text(written), rewrite))??;
        Some(Self { root, written: text(written).into(), rewrite })
    }

    /// Adds the members to `json`, the value after an update.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if the place of one is uncertain.
    pub fn restore(&self, json: &[u8]) -> Result<Bytes> {
        let json = text(json);
        let (mut edits, mut removed) = (Edits::new(&json), Vec::new());
        self.root.restore(&json, &mut edits, &mut removed).map_err(cannot_keep)?;
        if let Some(part) = removed.into_iter().find(|part| part.has_moved(&self.written, &json)) {
            return Err(cannot_keep(part));
        }
        let restored = edits.apply();
        // Another variant of an enum can know a name that the former one has ignored.
        let [with, without] = [&*restored, &*json].map(self.rewrite);
        let is_same = with == without || with.as_deref().map(unordered) == without.as_deref().map(unordered);
        if is_same { Ok(restored.into()) } else { Err(cannot_keep(&self.root)) }
    }
}

/// Lets `change` decide on the parsed value of `stored`, and keeps its [`UnknownFields`].
///
/// # Errors
/// Returns the error of `change`. Passes those of parsing and writing through `context`.
pub fn change_json<T: Serialize + DeserializeOwned, E: From<Error>>(
    stored: Option<Bytes>,
    change: impl FnOnce(Option<T>) -> Result<Change<T>, E>,
    context: impl Fn(Error) -> Error,
) -> Result<Change, E> {
    let value: Option<T> = stored.as_deref().map(Json::from_bytes).transpose().map_err(&context)?;
    let written = value.as_ref().map(|value| Json(value).to_bytes());
    let encode = |new| {
        let json = Json(new).to_bytes()?;
        let before = stored.zip(written.transpose()?);
        match before.and_then(|(stored, written)| UnknownFields::find::<T>(&stored, &written)) {
            Some(unknown) => unknown.restore(&json),
            None => Ok(json),
        }
    };
    Ok(change(value)?.try_map(encode).map_err(context)?)
}

fn text(json: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(json.trim_ascii())
}

fn cannot_keep(part: &Part) -> Error {
    Error::invalid_input(format!(
        "the update would lose the field {:?}, which its type lacks, and changed nothing; add the field to \
         the type",
        part.first_name()
    ))
}

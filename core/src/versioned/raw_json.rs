//! Reads and edits JSON as text, which keeps the order of members and each digit of a number.

use std::{collections::BTreeMap, ops::Range};

use serde_json::value::RawValue;

/// The members of an object. Each value is a slice of the parsed text.
pub(super) type Members<'a> = BTreeMap<String, &'a str>;

/// Returns the members of `json`, or `None` if it is no object.
pub(super) fn members(json: &str) -> Option<Members<'_>> {
    let members: BTreeMap<String, &RawValue> =
        json.starts_with('{').then(|| serde_json::from_str(json).ok())??;
    Some(members.into_iter().map(|(name, value)| (name, value.get())).collect())
}

/// Returns the elements of `json`, or `None` if it is no list.
pub(super) fn elements(json: &str) -> Option<Vec<&str>> {
    let elements: Vec<&RawValue> = json.starts_with('[').then(|| serde_json::from_str(json).ok())??;
    Some(elements.into_iter().map(RawValue::get).collect())
}

/// Returns a text that is the same for each order of the maps and sets in `json`.
pub(super) fn unordered(json: &str) -> String {
    if let Some(members) = members(json) {
        let members = members.iter().map(|(name, value)| format!("{name:?}:{},", unordered(value)));
        return format!("{{{}}}", String::from_iter(members));
    }
    let Some(elements) = elements(json) else { return json.to_owned() };
    let mut elements = Vec::from_iter(elements.into_iter().map(unordered));
    elements.sort();
    format!("[{}]", elements.join(","))
}

/// The replacements of some slices of a text.
pub(super) struct Edits<'a> {
    text: &'a str,
    edits: Vec<(Range<usize>, String)>,
}

impl<'a> Edits<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, edits: Vec::new() }
    }

    /// Replaces `slice`, which must be a part of the text, and overlap no other one.
    pub(super) fn replace(&mut self, slice: &'a str, new: impl Into<String>) {
        let start = slice.as_ptr().addr() - self.text.as_ptr().addr();
        self.edits.push((start..start + slice.len(), new.into()));
    }

    pub(super) fn apply(mut self) -> String {
        self.edits.sort_by_key(|(range, _)| range.start);
        let (mut result, mut end) = (String::with_capacity(self.text.len()), 0);
        for (range, new) in self.edits {
            result.extend([&self.text[end..range.start], &new]);
            end = range.end;
        }
        result + &self.text[end..]
    }
}

//! The parts of a value that have unknown members, and how each gets them back after an update.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::versioned::raw_json::{Edits, elements, members, unordered};

/// A part of a value in which some member is unknown.
#[derive(Debug, PartialEq)]
pub(super) enum Part {
    Object {
        /// The unknown members, with their JSON.
        unknown: Vec<(String, String)>,
        nested: Vec<(String, Self)>,
        /// The known members that were not null before the update.
        known: BTreeSet<String>,
        /// The JSON of the known members before the update.
        written: String,
    },
    /// The elements by their [`unordered`] JSON before the update. Several can have the same.
    List(BTreeMap<String, Vec<Option<Self>>>),
    /// A list that parsing has reordered or shortened, such as a set. Its elements have no place.
    Unordered { stored: String, written: String, example: Box<Self> },
}

impl Part {
    /// Adds the unknown members to `json`. Fails with the part whose place is uncertain.
    ///
    /// `removed` receives the parts that `json` lacks.
    pub(super) fn restore<'a, 'p>(
        &'p self,
        json: &'a str,
        edits: &mut Edits<'a>,
        removed: &mut Vec<&'p Self>,
    ) -> Result<(), &'p Self> {
        match self {
            Self::Object { unknown, nested, known, .. } => {
                let Some(members) = members(json) else { return Ok(()) };
                let has_new =
                    members.iter().any(|(name, json)| json.starts_with(['{', '[']) && !known.contains(name));
                for (name, part) in nested {
                    match members.get(name).filter(|json| **json != "null") {
                        Some(json) => part.restore(json, edits, removed)?,
                        // The new member can be the removed one.
                        None if has_new && known.contains(name) => return Err(part),
                        None => removed.push(part),
                    }
                }
                let missing = unknown.iter().filter(|(name, _)| !members.contains_key(name));
                let missing = missing.map(|(name, json)| format!(",{}:{json}", Value::from(&**name)));
                let missing = String::from_iter(missing);
                let missing = if members.is_empty() { missing.trim_start_matches(',') } else { &missing };
                edits.replace(&json[json.len() - 1..], format!("{missing}}}"));
            }
            Self::List(before) => {
                let mut after = BTreeMap::<_, Vec<_>>::new();
                for json in elements(json).unwrap_or_default() {
                    after.entry(unordered(json)).or_default().push(json);
                }
                let has_new = after.iter().any(|(id, all)| all.len() > before.get(id).map_or(0, Vec::len));
                for (id, parts) in before {
                    let Some(example) = parts.iter().flatten().next() else { continue };
                    let kept = after.get(id).map_or(&[][..], |kept| kept);
                    let is_ambiguous = !kept.is_empty() && parts.iter().any(|part| *part != parts[0]);
                    if kept.len() < parts.len() && (has_new || is_ambiguous) {
                        return Err(example);
                    }
                    removed.extend(parts.iter().skip(kept.len()).flatten());
                    for (part, json) in parts.iter().zip(kept) {
                        part.iter().try_for_each(|part| part.restore(json, edits, removed))?;
                    }
                }
            }
            Self::Unordered { stored, written, .. } if json == written => edits.replace(json, stored),
            Self::Unordered { .. } if elements(json).is_some_and(|all| !all.is_empty()) => return Err(self),
            Self::Unordered { .. } => {}
        }
        Ok(())
    }

    /// Returns whether this removed part of `before` is an object that `after` has elsewhere.
    pub(super) fn has_moved(&self, before: &str, after: &str) -> bool {
        let Self::Object { written, .. } = self else { return false };
        let count = if written.is_empty() { 0 } else { after.matches(written).count() };
        count > 0 && count >= before.matches(written).count()
    }

    /// Returns the name of one of the unknown members.
    pub(super) fn first_name(&self) -> &str {
        let nested = match self {
            Self::Object { unknown, nested, .. } if nested.is_empty() => return &unknown[0].0,
            Self::Object { nested, .. } => Some(&nested[0].1),
            Self::List(elements) => elements.values().flatten().flatten().next(),
            Self::Unordered { example, .. } => Some(&**example),
        };
        nested.expect("each part has an unknown member").first_name()
    }
}

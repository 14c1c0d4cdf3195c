//! Finds the members of a stored value that its type ignores.
//!
//! serde cannot report them for a flattened or an internally tagged type. So the search looks at
//! the members that parsing and writing lose. Such a member can also have an alias, or be skipped.
//! It is unknown if the type accepts it twice, and another value leaves the result the same.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;

use super::part::Part;
use crate::versioned::raw_json::{Edits, Members, elements, members, unordered};

/// Parses JSON as the type of the program, and writes it again.
pub(super) type Rewrite = fn(&str) -> Option<String>;

/// A value that no known field has.
const PROBE: &str = r#"[[["leasehold-probe"]]]"#;

/// The limit of the members of a skipped value that are changed. Each costs some parses.
const MAX_SKIPPED_MEMBERS: usize = 64;

/// The limit of the members of an object that counts as a struct. The entries of a map are alike.
const MAX_FIELDS: usize = 32;

/// The limit of the shapes that are told apart by the name of their field. Each costs a parse.
const MAX_NAMED_SHAPES: usize = 64;

/// The reason why writing has lost a member.
#[derive(Clone)]
enum Loss {
    Unknown,
    /// It is an alias of this member.
    Renamed(String),
    /// The type omits this value of an object, but would write another one.
    Skipped,
    /// The type reads it, and does not write it.
    Dropped,
}

/// The depth of a value, and the name of its field. That is empty in a map.
type Place<'a> = (usize, &'a str);

/// The place of an object, its stored names, and its lost names with whether each is an object.
type Shape = (usize, String, [Vec<String>; 2]);

pub(super) struct Search<'a> {
    stored: &'a str,
    written: &'a str,
    rewrite: Rewrite,
    losses: HashMap<Shape, Vec<Loss>>,
}

impl<'a> Search<'a> {
    pub(super) fn run(stored: &'a str, written: &'a str, rewrite: Rewrite) -> Option<Part> {
        Self { stored, written, rewrite, losses: HashMap::new() }.part(stored, written, (0, ""))
    }

    fn part(&mut self, stored: &'a str, written: &'a str, place: Place<'_>) -> Option<Part> {
        if stored == written {
            return None;
        }
        match members(stored) {
            Some(stored) => self.object(&stored, written, place),
            None => self.list(stored, written, (place.0 + 1, place.1)),
        }
    }

    /// `text` is the written object, and empty if it was skipped.
    fn object(&mut self, stored: &Members<'a>, text: &'a str, place: Place<'_>) -> Option<Part> {
        let written = &if text.is_empty() { Members::new() } else { members(text)? };
        let (mut unknown, mut nested) = (Vec::new(), Vec::new());
        let mut losses = self.losses(stored, written, place).into_iter();
        for (name, json) in stored {
            let is_field = stored.len() <= MAX_FIELDS && self.losses.len() < MAX_NAMED_SHAPES;
            let place = (place.0 + 1, if is_field { &**name } else { "" });
            let loss = if written.contains_key(name) { None } else { losses.next() };
            let (name, part) = match &loss {
                None => (name, self.part(json, written[name], place)),
                Some(Loss::Renamed(new)) => (new, written.get(new).and_then(|it| self.part(json, it, place))),
                Some(Loss::Skipped) => {
                    (name, members(json).and_then(|members| self.object(&members, "", place)))
                }
                Some(Loss::Unknown | Loss::Dropped) => (name, None),
            };
            // If the type still skips a value after the update, it returns as a whole.
            if matches!((&loss, &part), (Some(Loss::Unknown), _) | (Some(Loss::Skipped), Some(_))) {
                unknown.push((name.clone(), (*json).to_owned()));
            }
            nested.extend(part.map(|part| (name.clone(), part)));
        }
        let known = written.iter().filter(|(_, json)| **json != "null").map(|(name, _)| name.clone());
        (unknown.len() + nested.len() > 0).then(|| Part::Object {
            unknown,
            nested,
            known: known.collect(),
            written: text.into(),
        })
    }

    fn list(&mut self, stored: &'a str, written: &'a str, place: Place<'_>) -> Option<Part> {
        (unordered(stored) != unordered(written)).then_some(())?;
        let (before, after) = (elements(stored)?, elements(written)?);
        let pairs = Vec::from_iter(before.iter().zip(after.iter().cycle()));
        let parts = Vec::from_iter(pairs.iter().map(|(stored, written)| self.part(stored, written, place)));
        parts.iter().flatten().next()?;
        if before.len() != after.len() || !pairs.iter().all(|(stored, written)| agree(stored, written)) {
            let example = Box::new(parts.into_iter().flatten().next()?);
            return Some(Part::Unordered { stored: stored.into(), written: written.into(), example });
        }
        let mut elements = BTreeMap::<_, Vec<_>>::new();
        for (json, part) in after.into_iter().zip(parts) {
            elements.entry(unordered(json)).or_default().push(part);
        }
        Some(Part::List(elements))
    }

    /// Explains each member of `stored` that `written` lacks.
    fn losses(&mut self, stored: &Members<'a>, written: &Members<'a>, place: Place<'_>) -> Vec<Loss> {
        let lost = Vec::from_iter(stored.iter().filter(|(name, _)| !written.contains_key(*name)));
        if lost.is_empty() {
            return Vec::new();
        }
        let names = lost.iter().map(|(name, json)| format!("{name}{}", json.starts_with('{')));
        let shape = (place.0, place.1.to_owned(), [stored.keys().cloned().collect(), names.collect()]);
        if let Some(losses) = self.losses.get(&shape) {
            return losses.clone();
        }
        // A field of the type `Value` accepts the probe, but only once.
        let probe = |&(name, json): &(&String, &&'a str)| {
            (*json, format!("{PROBE},{}:{PROBE}", Value::from(&**name)))
        };
        let explain = |member: &(&String, &&'a str)| {
            if self.ignores([probe(member)]) {
                return Loss::Unknown;
            }
            let gained = written.iter().filter(|(name, _)| !stored.contains_key(*name));
            let mut aliases = gained.filter(|(_, new)| {
                new.starts_with(['{', '[']) && self.ignores([(*member.1, (**new).into())])
            });
            match (aliases.next(), aliases.next()) {
                (Some((name, _)), None) => Loss::Renamed(name.clone()),
                // Its unknown members would return under both names, which refuses the update.
                (Some(_), Some(_)) => Loss::Skipped,
                _ if self.writes_another(member.0, member.1) => Loss::Skipped,
                _ => Loss::Dropped,
            }
        };
        let losses = match self.ignores(lost.iter().map(probe)) {
            true => vec![Loss::Unknown; lost.len()],
            false => lost.iter().map(explain).collect(),
        };
        self.losses.entry(shape).or_insert(losses).clone()
    }

    /// Returns whether the type writes the skipped object `json` after a change of one member.
    fn writes_another(&self, name: &str, json: &'a str) -> bool {
        let name = format!("{}:", Value::from(name));
        let is_written = |json: String| json.matches(&name).count() > self.written.matches(&name).count();
        let others = ["1", "2", "true", "false", r#""a""#, "[1]", r#"["a"]"#];
        members(json).unwrap_or_default().into_values().take(MAX_SKIPPED_MEMBERS).any(|member| {
            others.iter().any(|other| self.rewrite_with([(member, (*other).into())]).is_some_and(is_written))
        })
    }

    /// Parses and writes the stored JSON, after some of its values have been replaced.
    fn rewrite_with(&self, others: impl IntoIterator<Item = (&'a str, String)>) -> Option<String> {
        let mut edits = Edits::new(self.stored);
        others.into_iter().for_each(|(json, other)| edits.replace(json, other));
        (self.rewrite)(&edits.apply())
    }

    /// Returns whether the type reads the same if these values of the stored JSON are replaced.
    fn ignores(&self, others: impl IntoIterator<Item = (&'a str, String)>) -> bool {
        let Some(result) = self.rewrite_with(others) else { return false };
        let is_unchanged = |json: &str| json == self.written || unordered(json) == unordered(self.written);
        // A default such as the current time changes each result.
        let is_unstable = || (self.rewrite)(self.stored).is_some_and(|again| !is_unchanged(&again));
        is_unchanged(&result) || !result.contains(PROBE) && is_unstable()
    }
}

/// Returns whether `written` can be the result of parsing `stored`, and not of another element.
fn agree(stored: &str, written: &str) -> bool {
    match (members(stored), members(written)) {
        _ if stored == written || stored.starts_with('[') => true,
        (Some(stored), Some(written)) => {
            stored.iter().all(|(name, json)| written.get(name).is_none_or(|other| agree(json, other)))
        }
        _ => {
            // Other languages escape other characters, and write 1.0 as 1.
            let [a, b] = [stored, written].map(|json| serde_json::from_str::<Value>(json).ok());
            let is_float =
                |json: &Value| json.is_f64() && json.as_f64() == a.as_ref().and_then(Value::as_f64);
            a == b || b.as_ref().is_some_and(is_float)
        }
    }
}

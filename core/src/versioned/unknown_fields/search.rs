//! Finds the members of a stored value that its type ignores.
//!
//! serde cannot report them for a flattened or an internally tagged type. So the search looks at
//! the members that parsing and writing lose. Such a member can also have an alias, or be skipped.
//! It is unknown if another value of it leaves the result the same.

use std::collections::{BTreeMap, HashMap};

use super::part::Part;
use crate::versioned::raw_json::{Edits, Members, elements, members, unordered};

/// Parses JSON as the type of the program, and writes it again.
pub(super) type Rewrite = fn(&str) -> Option<String>;

/// A value that no known field has.
const PROBE: &str = r#"[[["leasehold-probe"]]]"#;

/// The limit of the members of a skipped value that is searched. Each costs a parse.
const MAX_SKIPPED_MEMBERS: usize = 64;

/// The reason why writing has lost a member.
#[derive(Clone)]
enum Loss {
    Unknown,
    /// It is an alias of this member.
    Renamed(String),
    Skipped,
}

pub(super) struct Search<'a> {
    stored: &'a str,
    written: &'a str,
    rewrite: Rewrite,
    /// The decisions for the objects that have the same depth, stored names and lost names.
    losses: HashMap<(usize, [Vec<String>; 2]), Vec<Loss>>,
}

impl<'a> Search<'a> {
    pub(super) fn run(stored: &'a str, written: &'a str, rewrite: Rewrite) -> Option<Part> {
        Self { stored, written, rewrite, losses: HashMap::new() }.part(stored, written, 0)
    }

    fn part(&mut self, stored: &'a str, written: &'a str, depth: usize) -> Option<Part> {
        if stored == written {
            return None;
        }
        match members(stored) {
            Some(stored) => self.object(&stored, &members(written)?, depth + 1),
            None => self.list(stored, written, depth + 1),
        }
    }

    fn object(&mut self, stored: &Members<'a>, written: &Members<'a>, depth: usize) -> Option<Part> {
        let (mut unknown, mut nested) = (Vec::new(), Vec::new());
        let mut losses = self.losses(stored, written, depth).into_iter();
        for (name, json) in stored {
            let loss = if written.contains_key(name) { None } else { losses.next() };
            let (name, part) = match &loss {
                None => (name, self.part(json, written[name], depth)),
                Some(Loss::Renamed(new)) => (new, written.get(new).and_then(|it| self.part(json, it, depth))),
                Some(Loss::Skipped) => {
                    let members = members(json).filter(|members| members.len() <= MAX_SKIPPED_MEMBERS);
                    (name, members.and_then(|members| self.object(&members, &Members::new(), depth + 1)))
                }
                Some(Loss::Unknown) => (name, None),
            };
            // If the type still skips a value after the update, it returns as a whole.
            if matches!((&loss, &part), (Some(Loss::Unknown), _) | (Some(Loss::Skipped), Some(_))) {
                unknown.push((name.clone(), (*json).to_owned()));
            }
            nested.extend(part.map(|part| (name.clone(), part)));
        }
        let known = written.iter().filter(|(_, json)| **json != "null").map(|(name, _)| name.clone());
        (unknown.len() + nested.len() > 0).then(|| Part::Object { unknown, nested, known: known.collect() })
    }

    fn list(&mut self, stored: &'a str, written: &'a str, depth: usize) -> Option<Part> {
        let (before, after) = (elements(stored)?, elements(written)?);
        let pairs = Vec::from_iter(before.iter().zip(after.iter().cycle()));
        let parts = Vec::from_iter(pairs.iter().map(|(stored, written)| self.part(stored, written, depth)));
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
    fn losses(&mut self, stored: &Members<'a>, written: &Members<'a>, depth: usize) -> Vec<Loss> {
        let lost = stored.iter().filter(|(name, _)| !written.contains_key(*name));
        let (names, lost): (Vec<_>, Vec<_>) = lost.map(|(name, json)| (name.clone(), *json)).unzip();
        if lost.is_empty() {
            return Vec::new();
        }
        let shape = (depth, [stored.keys().cloned().collect(), names]);
        if let Some(losses) = self.losses.get(&shape) {
            return losses.clone();
        }
        let explain = |json: &&'a str| {
            if self.ignores(&[*json], PROBE) {
                return Loss::Unknown;
            }
            let mut gained = written.iter().filter(|(name, _)| !stored.contains_key(*name));
            let alias = gained.find(|(_, new)| new.starts_with(['{', '[']) && self.ignores(&[*json], new));
            alias.map_or(Loss::Skipped, |(name, _)| Loss::Renamed(name.clone()))
        };
        let losses = match self.ignores(&lost, PROBE) {
            true => vec![Loss::Unknown; lost.len()],
            false => lost.iter().map(explain).collect(),
        };
        self.losses.entry(shape).or_insert(losses).clone()
    }

    /// Returns whether the type reads the same if these `values` of the stored JSON are `other`.
    fn ignores(&self, values: &[&'a str], other: &str) -> bool {
        let mut edits = Edits::new(self.stored);
        values.iter().for_each(|json| edits.replace(json, other));
        let Some(result) = (self.rewrite)(&edits.apply()) else { return false };
        let is_unchanged = |json: &str| json == self.written || unordered(json) == unordered(self.written);
        // A default such as the current time changes each result.
        let is_unstable = || (self.rewrite)(self.stored).is_some_and(|again| !is_unchanged(&again));
        is_unchanged(&result) || !result.contains(PROBE) && is_unstable()
    }
}

/// Returns whether `written` can be the result of parsing `stored`, and not of another element.
fn agree(stored: &str, written: &str) -> bool {
    match (members(stored), members(written)) {
        (Some(stored), Some(written)) => {
            stored.iter().all(|(name, json)| written.get(name).is_none_or(|other| agree(json, other)))
        }
        _ => stored == written || stored.starts_with('['),
    }
}

//! The true log: the chain rule, applied to the first content that each key has had.

use std::collections::BTreeMap;

use leasehold_core::Bytes;

use super::FOLDER;
use crate::{
    Position, StoredMessage,
    body::decode_messages,
    record::Record,
    root::Root,
    segment::SegmentId,
    slot::{Kind, Slot},
};

#[derive(Debug, Default)]
pub(super) struct Oracle {
    partitions: BTreeMap<Position, History>,
    /// The deletions that break G5.
    pub(super) violations: Vec<String>,
    /// The number of slots that were created again after their deletion.
    pub(super) recreated: u64,
}

#[derive(Debug, Default)]
struct History {
    root: Root,
    first_contents: BTreeMap<u64, Slot>,
}

impl History {
    fn valid_slots(&self) -> Vec<&Slot> {
        let mut valid = Vec::<&Slot>::new();
        for slot in (0..).map_while(|number| self.first_contents.get(&number)) {
            if slot.previous == valid.last().map_or(0, |last| last.id) {
                valid.push(slot);
            }
        }
        valid
    }
}

impl Oracle {
    pub(super) fn put(&mut self, key: &str, bytes: &Bytes) {
        let Some((history, name)) = self.history(key) else { return };
        if name == "root" {
            history.root = Root::decode(bytes).unwrap_or_default();
        } else if let Some(slot) =
            Slot::decode(bytes).unwrap_or_default().filter(|_| name.starts_with("slots/"))
        {
            let is_recreated = history.first_contents.contains_key(&slot.number);
            history.first_contents.entry(slot.number).or_insert(slot);
            self.recreated += u64::from(is_recreated);
        }
    }

    pub(super) fn delete(&mut self, key: &str) {
        let Some((history, name)) = self.history(key) else { return };
        let is_allowed = match name.split_once('/') {
            Some(("segments", name)) => {
                SegmentId::parse(name).is_some_and(|it| it.offsets.end <= history.root.first)
            }
            Some(("slots", number)) => {
                let number: u64 = number.parse().unwrap();
                number < history.root.floor.slot
                    && history.valid_slots().iter().any(|slot| slot.number == number && slot.has_messages())
            }
            _ => false,
        };
        self.violations.extend((!is_allowed).then(|| key.to_owned()));
    }

    /// Returns all messages, with the token of the last fence before each.
    pub(super) fn messages(&self) -> Vec<(StoredMessage, u64)> {
        let mut messages = Vec::new();
        for (start, history) in &self.partitions {
            let (mut token, mut offset, mut is_closed) = (0, 0, false);
            for slot in history.valid_slots() {
                assert!(!is_closed && slot.offset == offset, "G3: {slot:?} is not at offset {offset}");
                match slot.kind {
                    Kind::Messages(count) => offset += u64::from(count),
                    Kind::TakeOver(new) if new >= token => token = new,
                    Kind::TakeOver(new) => panic!("G4: token {new} follows {token}"),
                    Kind::Close => is_closed = true,
                }
                messages.extend(
                    decode_messages(slot, *start).unwrap().into_iter().map(|message| (message, token)),
                );
            }
        }
        messages
    }

    pub(super) fn is_removed(&self, position: Position) -> bool {
        position.offset < self.partitions[&Position { offset: 0, ..position }].root.first
    }

    pub(super) fn void_slots(&self) -> usize {
        self.partitions.values().map(|it| it.first_contents.len() - it.valid_slots().len()).sum()
    }

    fn history<'a>(&mut self, key: &'a str) -> Option<(&mut History, &'a str)> {
        let (generation, rest) = key.strip_prefix(FOLDER)?.split_once('/')?;
        let (partition, name) = rest.split_once('/')?;
        let start = Position::new(generation.parse().ok()?, partition.parse().ok()?, 0);
        Some((self.partitions.entry(start).or_default(), name))
    }
}

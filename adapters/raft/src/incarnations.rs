//! [`Incarnations`]: recognizes a process that runs with a clone of a member's directory.
//!
//! A clone lacks the votes and entries that the member has stored since. The log of a member only
//! grows. So each run must start at a position that is not before one that an earlier run has
//! reported. The other members keep the latest report, and return it in their greetings.

use std::collections::BTreeMap;

use leasehold_core::{Bytes, Result, Store};
use parking_lot::Mutex;
use prost::Message;

use crate::messages::{Greeting, Incarnation};

/// The file with the incarnations of the others: a CRC-32, and a greeting that has only these.
const KEY: &str = "incarnations";

/// The run of this member, and the latest runs of the others.
#[derive(Debug, Default)]
pub(crate) struct Incarnations {
    group: u64,
    former_groups: Vec<u64>,
    own: Mutex<Incarnation>,
    /// The runs of the others, by the ids of the members.
    seen: Mutex<BTreeMap<u64, Incarnation>>,
}

/// The reason why this process must not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Another process runs as this member.
    Duplicate,
    /// Another process of this member had a longer log.
    OldDirectory,
    /// A recovery has replaced the cluster.
    FormerGroup,
}

impl Incarnations {
    /// Reads the incarnations that the member has seen in its earlier runs.
    pub(crate) async fn open(
        state: &Store,
        group: u64,
        former_groups: Vec<u64>,
        own: Incarnation,
    ) -> Result<Self> {
        let mut seen = BTreeMap::new();
        if let Some(file) = state.get(KEY).await? {
            match decode(&file.bytes().await?) {
                Some(stored) => seen.extend(stored.seen.into_iter().map(|run| (run.member, run))),
                // The others report their positions again.
                None => tracing::warn!("state/incarnations is damaged; the member starts without it"),
            }
        }
        Ok(Self { group, former_groups, own: Mutex::new(own), seen: Mutex::new(seen) })
    }

    /// Stores the incarnations of `members` unless they equal `stored`, and forgets the others.
    pub(crate) async fn save(&self, state: &Store, members: &[u64], stored: &mut Vec<Incarnation>) {
        self.seen.lock().retain(|member, _| members.contains(member));
        let greeting = Greeting { seen: self.greeting().seen, ..Greeting::default() };
        if greeting.seen == *stored {
            return;
        }
        let content = greeting.encode_to_vec();
        match state.put(KEY, [&crc32fast::hash(&content).to_le_bytes()[..], &content].concat()).await {
            Ok(_) => *stored = greeting.seen,
            // The previous positions remain true.
            Err(error) => tracing::warn!(%error, "state/incarnations cannot be written"),
        }
    }

    /// Sets the position up to which the log of this member is synced.
    pub(crate) fn set_position(&self, position: u64) {
        self.own.lock().position = position;
    }

    /// Returns the greeting of this member.
    pub(crate) fn greeting(&self) -> Greeting {
        Greeting {
            group: self.group,
            sender: Some(*self.own.lock()),
            seen: self.seen.lock().values().copied().collect(),
            former_groups: self.former_groups.clone(),
            format: crate::format::SUPPORTED,
        }
    }

    /// Records the sender of a greeting, and checks this process against its content.
    ///
    /// Of two processes of a member, the one that has received the greeting as a response is the
    /// duplicate: the other one has the address that the cluster knows.
    pub(crate) fn receive(&self, greeting: &Greeting, is_response: bool) -> Result<(), Refusal> {
        if greeting.group != self.group {
            let is_replaced = greeting.former_groups.contains(&self.group);
            return if is_replaced { Err(Refusal::FormerGroup) } else { Ok(()) };
        }
        let own = *self.own.lock();
        if let Some(sender) = greeting.sender {
            if sender.member == own.member && sender.id != own.id && is_response {
                return Err(Refusal::Duplicate);
            }
            if sender.member != own.member {
                let mut seen = self.seen.lock();
                let known = seen.entry(sender.member).or_insert(sender);
                if sender.continues(known) && sender.position >= known.position {
                    *known = sender;
                }
            }
        }
        match greeting.seen.iter().all(|seen| seen.member != own.member || own.continues(seen)) {
            true => Ok(()),
            false => Err(Refusal::OldDirectory),
        }
    }
}

impl Incarnation {
    /// Returns whether the log of this run contains everything that `other` has reported.
    fn continues(&self, other: &Self) -> bool {
        self.id == other.id || self.first_position >= other.position
    }
}

fn decode(file: &Bytes) -> Option<Greeting> {
    let (checksum, content) = file.split_first_chunk()?;
    Greeting::decode(content).ok().filter(|_| crc32fast::hash(content) == u32::from_le_bytes(*checksum))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(member: u64, id: u64, first_position: u64, position: u64) -> Incarnations {
        let own = Mutex::new(Incarnation { member, id, first_position, position });
        Incarnations { own, ..Incarnations::default() }
    }

    fn greet(sender: &Incarnations, receiver: &Incarnations) -> Result<(), Refusal> {
        receiver.receive(&sender.greeting(), false).unwrap();
        sender.receive(&receiver.greeting(), true)
    }

    #[test]
    fn old_directory_is_refused_also_after_it_has_grown() {
        let peer = run(1, 1, 0, 0);
        greet(&run(2, 2, 0, 100), &peer).unwrap();
        assert_eq!(greet(&run(2, 3, 99, 500), &peer), Err(Refusal::OldDirectory));
        // The clone has no effect on the original.
        greet(&run(2, 4, 100, 100), &peer).unwrap();
    }

    #[test]
    fn original_is_refused_after_its_copy_has_continued() {
        let (peer, original) = (run(1, 1, 0, 0), run(2, 2, 0, 100));
        greet(&original, &peer).unwrap();
        greet(&run(2, 3, 100, 120), &peer).unwrap();
        original.set_position(200);
        assert_eq!(greet(&original, &peer), Err(Refusal::OldDirectory));
    }
}

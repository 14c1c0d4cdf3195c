//! The messages in a slot.
//!
//! A message has a byte of flags, its time, and then its key and its value, each after a length of
//! four bytes. Flag 1 means that it has a key. Times are milliseconds since 1970.

use std::time::{Duration, SystemTime};

use leasehold_coordination::Token;
use leasehold_core::{Bytes, Environment, Result};
use leasehold_formats::log::wire::CHECKSUM_BYTES;

use crate::{
    DeadLetter, Message, Position, StoredMessage,
    damage::damaged,
    slot::{Kind, Slot},
};

const HAS_KEY: u8 = 1;
/// The bytes that a message needs besides its key and its value.
pub(crate) const MESSAGE_OVERHEAD: usize = 17;
/// The limit of the messages in one slot. With its header, a slot fits into etcd and a Raft
/// cluster.
pub(crate) const MAX_BODY_BYTES: usize = 960 << 10;

/// Decodes the messages of `slot`. `partition` is any position in its partition.
pub(crate) fn decode_messages(slot: &Slot, partition: Position) -> Result<Vec<StoredMessage>> {
    let mut input = slot.body();
    let decode = |offset| {
        let (flags, time, key, value) = (input.u8()?, input.u64()?, input.sized()?, input.sized()?);
        (flags & !HAS_KEY == 0).then_some(StoredMessage {
            position: Position { offset, ..partition },
            key: (flags == HAS_KEY).then_some(key),
            value,
            time: SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(time))?,
            token: Token::new(slot.confirmed.token),
            dead_letter: match slot.kind {
                Kind::Messages(1) => DeadLetter::decode(input.0.split_last_chunk::<CHECKSUM_BYTES>()?.0),
                _ => None,
            },
        })
    };
    let messages: Option<_> = (slot.offset..slot.after().offset).map(decode).collect();
    messages.ok_or_else(|| damaged(format!("the messages at offset {} are damaged", slot.offset)))
}

/// Returns the size of the result of [`encode_messages`].
pub(crate) fn encoded_size(messages: &[Message]) -> usize {
    let size = |message: &Message| message.key.as_ref().map_or(0, Bytes::len) + message.value.len();
    messages
        .iter()
        .map(|message| MESSAGE_OVERHEAD + size(message) + message.note.len())
        .fold(0, usize::saturating_add)
}

/// Encodes messages whose size is at most [`MAX_BODY_BYTES`].
pub(crate) fn encode_messages(messages: &[Message], environment: &Environment) -> Bytes {
    let (mut bytes, time) = (Vec::with_capacity(encoded_size(messages)), now(environment));
    for Message { key, value, note, .. } in messages {
        bytes.push(if key.is_some() { HAS_KEY } else { 0 });
        bytes.extend(time.to_le_bytes());
        for part in [key.as_deref().unwrap_or_default(), value] {
            bytes.extend((part.len() as u32).to_le_bytes());
            bytes.extend_from_slice(part);
        }
        bytes.extend_from_slice(note);
    }
    bytes.into()
}

/// Returns the id and the time of a new slot.
pub(crate) fn stamp(environment: &Environment) -> (u64, u64) {
    (environment.random.next_u64().max(1), now(environment))
}

/// Returns the time in milliseconds since 1970.
pub(crate) fn now(environment: &Environment) -> u64 {
    let since_1970 = environment.clock.wall().duration_since(SystemTime::UNIX_EPOCH);
    since_1970.map_or(0, |time| time.as_millis() as u64)
}

//! A slot: the messages of one put, or a fence.
//!
//! | bytes | content |
//! |---|---|
//! | 4, 1, 1 | `LHSL`, format, kind |
//! | 8 each | number, id, id of the previous slot, first offset, time |
//! | 8 each | the writer's confirmed cursor: slot, offset, last id, token, owner |
//! | 4 | number of messages |
//! | any | the messages, or the fencing token of a takeover |
//! | any | optional, after a single message: the note of a dead letter |
//! | 4 | CRC-32C of all bytes before |
//!
//! A message has a byte of flags, its time, and then its key and its value, each after a length of
//! four bytes. Flag 1 means that it has a key. Times are milliseconds since 1970.
//!
//! Every later format keeps the first five bytes and the checksum. Other kinds and flags need a
//! new format.

use std::time::{Duration, SystemTime};

use leasehold_coordination::Token;
use leasehold_core::{Bytes, Environment, Result, versioned};

use crate::{
    DeadLetter, Message, Position, StoredMessage,
    cursor::Cursor,
    wire::{CHECKSUM_BYTES, FORMAT, Input, append_checksum, damaged},
};

const MAGIC: [u8; 4] = *b"LHSL";
const HAS_KEY: u8 = 1;
/// The bytes that a message needs besides its key and its value.
pub(crate) const MESSAGE_OVERHEAD: usize = 17;
/// The limit of the messages in one slot. With its header, a slot fits into etcd and a Raft
/// cluster.
pub(crate) const MAX_BODY_BYTES: usize = 960 << 10;

/// What a slot does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Appends this number of messages.
    Messages(u32),
    /// A fence that makes its writer the owner, with this fencing token.
    TakeOver(u64),
    /// A fence that closes the partition.
    Close,
}

/// A slot with its stored form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    pub(crate) kind: Kind,
    pub(crate) number: u64,
    /// A random number other than 0. Two puts have the same id only if they have the same bytes.
    pub(crate) id: u64,
    pub(crate) previous: u64,
    /// The offset of the first message.
    pub(crate) offset: u64,
    /// The time on the clock of the writer, in milliseconds since 1970.
    pub(crate) time: u64,
    /// The last cursor that the writer had confirmed.
    pub(crate) confirmed: Cursor,
    pub(crate) bytes: Bytes,
}

impl Slot {
    const HEADER_BYTES: usize = 90;

    /// Creates the slot that follows `before`. `messages` are results of [`encode_messages`].
    ///
    /// `before` is ahead of `confirmed` if the writer sends several slots at the same time.
    pub(crate) fn new(
        kind: Kind,
        before: Cursor,
        confirmed: Cursor,
        messages: &[Bytes],
        environment: &Environment,
    ) -> Self {
        let (id, time) = (environment.random.next_u64().max(1), now(environment));
        let Cursor { slot: number, last: previous, offset, .. } = before;
        let (tag, count) = match kind {
            Kind::Messages(count) => (0, count),
            Kind::TakeOver(_) => (1, 0),
            Kind::Close => (2, 0),
        };
        let mut bytes = Vec::with_capacity(128 + messages.iter().map(Bytes::len).sum::<usize>());
        bytes.extend(MAGIC);
        bytes.extend([FORMAT, tag]);
        let cursor = [confirmed.slot, confirmed.offset, confirmed.last, confirmed.token, confirmed.owner];
        bytes.extend(
            [number, id, previous, offset, time].into_iter().chain(cursor).flat_map(u64::to_le_bytes),
        );
        bytes.extend(count.to_le_bytes());
        messages.iter().for_each(|messages| bytes.extend_from_slice(messages));
        if let Kind::TakeOver(token) = kind {
            bytes.extend(token.to_le_bytes());
        }
        append_checksum(&mut bytes);
        Self { kind, number, id, previous, offset, time, confirmed, bytes: bytes.into() }
    }

    /// Decodes a slot. Returns `None` if it is damaged.
    pub(crate) fn decode(bytes: &Bytes) -> Result<Option<Self>> {
        let Some(mut input) = Input::verified(bytes) else { return Ok(None) };
        let (Some(MAGIC), Some(format)) = (input.array(), input.u8()) else { return Ok(None) };
        versioned::check("the log", format.into(), FORMAT)?;
        Ok(Self::decode_fields(input, bytes))
    }

    fn decode_fields(mut input: Input, bytes: &Bytes) -> Option<Self> {
        let (tag, number, id, previous) = (input.u8()?, input.number()?, input.u64()?, input.u64()?);
        let (offset, time) = (input.number()?, input.u64()?);
        let confirmed = Cursor {
            slot: input.number()?,
            offset: input.number()?,
            last: input.u64()?,
            token: input.u64()?,
            owner: input.u64()?,
            closed: false,
        };
        let kind = match (tag, input.u32()?) {
            (0, count @ 1..) => Kind::Messages(count),
            (1, 0) => Kind::TakeOver(input.u64()?),
            (2, 0) => Kind::Close,
            _ => return None,
        };
        let slot = Self { kind, number, id, previous, offset, time, confirmed, bytes: bytes.clone() };
        (confirmed.slot <= number && confirmed.offset <= offset).then_some(slot)
    }

    /// The chain rule: the slot at `cursor` is valid if it names the last valid slot. Otherwise it
    /// is void, and all processes skip it.
    pub(crate) fn follows(&self, cursor: Cursor) -> bool {
        self.previous == cursor.last
    }

    pub(crate) fn has_messages(&self) -> bool {
        matches!(self.kind, Kind::Messages(_))
    }

    /// Returns the state of the partition after this slot, if it is valid.
    pub(crate) fn after(&self) -> Cursor {
        // No fence is between `confirmed` and a valid slot, so the owner is the same.
        let after = Cursor { slot: self.number + 1, offset: self.offset, last: self.id, ..self.confirmed };
        match self.kind {
            Kind::Messages(count) => Cursor { offset: self.offset + u64::from(count), ..after },
            Kind::TakeOver(token) => Cursor { token, owner: self.id, ..after },
            Kind::Close => Cursor { closed: true, ..after },
        }
    }

    /// Decodes the messages. `partition` is any position in the partition of the slot.
    pub(crate) fn messages(&self, partition: Position) -> Result<Vec<StoredMessage>> {
        let mut input = Input(self.bytes.slice(Self::HEADER_BYTES..));
        let decode = |offset| {
            let (flags, time, key, value) = (input.u8()?, input.u64()?, input.sized()?, input.sized()?);
            (flags & !HAS_KEY == 0).then_some(StoredMessage {
                position: Position { offset, ..partition },
                key: (flags == HAS_KEY).then_some(key),
                value,
                time: SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(time))?,
                token: Token::new(self.confirmed.token),
                dead_letter: match self.kind {
                    Kind::Messages(1) => DeadLetter::decode(input.0.split_last_chunk::<CHECKSUM_BYTES>()?.0),
                    _ => None,
                },
            })
        };
        let messages: Option<_> = (self.offset..self.after().offset).map(decode).collect();
        messages.ok_or_else(|| damaged(format!("the messages at offset {} are damaged", self.offset)))
    }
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

/// Returns the time in milliseconds since 1970.
pub(crate) fn now(environment: &Environment) -> u64 {
    let since_1970 = environment.clock.wall().duration_since(SystemTime::UNIX_EPOCH);
    since_1970.map_or(0, |time| time.as_millis() as u64)
}

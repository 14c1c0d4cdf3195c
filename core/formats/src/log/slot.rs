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
//! Every later format keeps the first five bytes and the checksum. Other kinds of slots, and other
//! flags of messages, need a new format.

use bytes::Bytes;

use super::{
    FORMAT,
    cursor::Cursor,
    wire::{Input, append_checksum},
};
use crate::UnknownFormat;

const MAGIC: [u8; 4] = *b"LHSL";

/// What a slot does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Appends this number of messages.
    Messages(u32),
    /// A fence that makes its writer the owner, with this fencing token.
    TakeOver(u64),
    /// A fence that closes the partition.
    Close,
}

/// A slot with its stored form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    /// What the slot does.
    pub kind: Kind,
    /// The number in its key.
    pub number: u64,
    /// A random number other than 0. Two puts have the same id only if they have the same bytes.
    pub id: u64,
    /// The id of the slot that the writer has expected before this one.
    pub previous: u64,
    /// The offset of the first message.
    pub offset: u64,
    /// The time on the clock of the writer, in milliseconds since 1970.
    pub time: u64,
    /// The last cursor that the writer had confirmed.
    pub confirmed: Cursor,
    /// The stored form.
    pub bytes: Bytes,
}

impl Slot {
    const HEADER_BYTES: usize = 90;

    /// Creates the slot that follows `before`. `messages` are encoded already.
    ///
    /// `before` is ahead of `confirmed` if the writer sends several slots at the same time.
    pub fn new(
        kind: Kind,
        before: Cursor,
        confirmed: Cursor,
        messages: &[Bytes],
        (id, time): (u64, u64),
    ) -> Self {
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
    pub fn decode(bytes: &Bytes) -> Result<Option<Self>, UnknownFormat> {
        let Some(mut input) = Input::verified(bytes) else { return Ok(None) };
        let (Some(MAGIC), Some(format)) = (input.array(), input.u8()) else { return Ok(None) };
        UnknownFormat::check("the log", format.into(), FORMAT.into())?;
        Ok(Self::decode_fields(input, bytes))
    }

    /// Returns the id of a slot and that of the previous one, even if its later bytes are damaged.
    pub fn decode_ids(bytes: &Bytes) -> Result<Option<(u64, u64)>, UnknownFormat> {
        Self::decode(bytes)?;
        let decode = |mut input: Input| {
            let (magic, [format, _tag], _number) = (input.array()?, input.array()?, input.u64()?);
            ((magic, format) == (MAGIC, FORMAT)).then_some((input.u64()?, input.u64()?))
        };
        Ok(decode(Input(bytes.clone())))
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
    pub fn follows(&self, cursor: Cursor) -> bool {
        self.previous == cursor.last
    }

    /// Returns `false` for a fence.
    pub fn has_messages(&self) -> bool {
        matches!(self.kind, Kind::Messages(_))
    }

    /// Returns the state of the partition after this slot, if it is valid.
    pub fn after(&self) -> Cursor {
        // No fence is between `confirmed` and a valid slot, so the owner is the same.
        let after = Cursor { slot: self.number + 1, offset: self.offset, last: self.id, ..self.confirmed };
        match self.kind {
            Kind::Messages(count) => Cursor { offset: self.offset + u64::from(count), ..after },
            Kind::TakeOver(token) => Cursor { token, owner: self.id, ..after },
            Kind::Close => Cursor { closed: true, ..after },
        }
    }

    /// Returns the bytes after the header, with the checksum.
    pub fn body(&self) -> Input {
        Input(self.bytes.slice(Self::HEADER_BYTES..))
    }
}

//! An allocated range of IDs.

use std::{fmt, iter::FusedIterator, str::FromStr, sync::Arc};

use leasehold_core::{Error, Result};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::pool::Piece;

/// The number of parts that always fit into the record of a split.
const MAX_PARTS: u32 = 40_000;

/// A range of allocated IDs, and how many of them are used.
///
/// It is an iterator: each call of `next` uses one ID.
///
/// As text, a range is written `sequence:start-end:receipt:check`, and `end` is the first ID after
/// the range. The text has only the unused IDs, so `start` is the
/// [position](IdRange::position). Save it again after you have used IDs. Serde represents a range
/// as the same text.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IdRange {
    /// The name of the sequence that allocated the range.
    sequence: Arc<str>,
    start: u64,
    end: u64,
    receipt: String,
    /// The next unused ID.
    next: u64,
}

/// One part of a range that was split, as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) receipt: String,
}

impl IdRange {
    pub(crate) fn new(sequence: impl Into<Arc<str>>, (start, end): Piece, receipt: String) -> Self {
        Self { sequence: sequence.into(), start, end, receipt, next: start }
    }

    /// Returns the name of the sequence that allocated the range.
    ///
    /// It is empty for the text of preview 1, which has no name. Any sequence accepts such a
    /// range, but none allocates its IDs again.
    pub fn sequence(&self) -> &str {
        &self.sequence
    }

    /// Returns the first ID of the range, used or not.
    pub fn start(&self) -> u64 {
        self.start
    }

    /// Returns the first ID after the range, which does not belong to it.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Returns the next unused ID, or [`end`](IdRange::end) if all are used.
    pub fn position(&self) -> u64 {
        self.next
    }

    /// Marks all IDs below `id` as used.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `id` is outside the range, or
    /// was used before.
    pub fn use_up_to(&mut self, id: u64) -> Result<()> {
        if !(self.next..=self.end).contains(&id) {
            return Err(Error::invalid_input(format!("{id} is not between {} and {}", self.next, self.end)));
        }
        self.next = id;
        Ok(())
    }

    /// Returns the receipt of this range: a random identifier that no other range has.
    ///
    /// [`IdAllocator`](crate::IdAllocator) uses it to check that a range is split or released only
    /// once.
    pub fn receipt(&self) -> &str {
        &self.receipt
    }

    /// Splits the unused IDs into `parts`. Their sizes differ by at most one, with the larger parts
    /// first.
    pub(crate) fn cut(&self, parts: u32, mut receipt: impl FnMut() -> String) -> Result<Vec<Part>> {
        let left = self.end - self.next;
        if parts > MAX_PARTS {
            let message =
                format!("a range can be split into at most {MAX_PARTS} parts; split the parts again");
            return Err(Error::invalid_input(message));
        }
        let parts = u64::from(parts);
        if parts == 0 || parts > left {
            return Err(Error::invalid_input(format!("{left} ids cannot be split into {parts} parts")));
        }
        let (each, longer) = (left / parts, left % parts);
        let mut start = self.next;
        Ok((0..parts)
            .map(|part| {
                let end = start + each + u64::from(part < longer);
                Part { start: std::mem::replace(&mut start, end), end, receipt: receipt() }
            })
            .collect())
    }

    /// Returns the unused IDs. The range is empty if both ends are equal.
    pub(crate) fn left(&self) -> Piece {
        (self.next, self.end)
    }

    /// Returns the tag of the pool that has allocated the range, or `None` if the receipt has none.
    pub(super) fn tag(&self) -> Option<u32> {
        let tag = u32::from_str_radix(self.receipt.get(..8)?, 16).ok()?;
        (tagged_receipt(tag, &self.receipt) == self.receipt).then_some(tag)
    }

    /// Returns the start of the text, which names the sequence if it is known.
    fn prefix(&self) -> String {
        if self.sequence.is_empty() { String::new() } else { format!("{}:", self.sequence) }
    }

    /// Returns a checksum that detects typing errors.
    fn check(&self) -> u32 {
        fnv1a(&format!("{}{}-{}:{}", self.prefix(), self.next, self.end, self.receipt))
    }
}

/// Returns a receipt that consists of `tag`, half of the 32 `random` digits, and a checksum.
///
/// The checksum distinguishes it from the receipts of previews, which are all random.
pub(super) fn tagged_receipt(tag: u32, random: &str) -> String {
    let start = format!("{tag:08x}{}", random.get(8..24).unwrap_or_default());
    format!("{start}{:08x}", fnv1a(&start))
}

/// The constants of this hash are part of the text format.
fn fnv1a(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

impl Iterator for IdRange {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        let id = self.next;
        (id < self.end).then(|| {
            self.next += 1;
            id
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = usize::try_from(self.end - self.next);
        (left.unwrap_or(usize::MAX), left.ok())
    }
}

impl FusedIterator for IdRange {}

impl fmt::Display for IdRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { next, end, receipt, .. } = self;
        write!(f, "{}{next}-{end}:{receipt}:{:08x}", self.prefix(), self.check())
    }
}

impl FromStr for IdRange {
    type Err = Error;

    /// Parses the text that [`Display`](fmt::Display) writes.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) for any other text.
    fn from_str(text: &str) -> Result<Self> {
        let invalid = || {
            Error::invalid_input(format!(
                "{text:?} is not a range of ids; use the text that was printed for it, \
                 sequence:start-end:receipt:check"
            ))
        };
        let parse = || {
            // The name of a sequence can contain colons, so the text is split from its end.
            let (rest, check) = text.rsplit_once(':')?;
            let (rest, receipt) = rest.rsplit_once(':')?;
            let (sequence, bounds) = rest.rsplit_once(':').unwrap_or(("", rest));
            let (start, end) = bounds.split_once('-')?;
            let piece = (start.parse().ok()?, end.parse().ok()?);
            let is_receipt = receipt.len() == 32 && receipt.bytes().all(|byte| byte.is_ascii_hexdigit());
            let range = Self::new(sequence, piece, receipt.to_owned());
            (is_receipt && piece.0 <= piece.1 && u32::from_str_radix(check, 16) == Ok(range.check()))
                .then_some(range)
        };
        parse().ok_or_else(invalid)
    }
}

impl Serialize for IdRange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for IdRange {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range() -> IdRange {
        IdRange::new("a:b", (100, 110), "0123456789abcdef0123456789abcdef".into())
    }

    // People and scripts keep this text. It has no format number; another format must fail to
    // parse.
    #[test]
    fn range_text_matches_the_sample() {
        let sample = "a:b:100-110:0123456789abcdef0123456789abcdef:082bb7e0";
        assert_eq!(range().to_string(), sample);
        assert_eq!(sample.parse::<IdRange>().unwrap(), range());
    }

    #[test]
    fn tagged_receipt_matches_the_sample() {
        let receipt = tagged_receipt(5, range().receipt());
        assert_eq!(receipt, "0000000589abcdef012345672a6bed1e");
        assert_eq!((IdRange::new("a", (0, 1), receipt).tag(), range().tag()), (Some(5), None));
    }

    #[test]
    fn range_parsed_from_text_has_no_used_ids() {
        let mut range = range();
        while range.next().is_some() {
            let parsed: IdRange = range.to_string().parse().unwrap();
            assert_eq!((parsed.left(), parsed.receipt()), (range.left(), range.receipt()));
        }
    }

    #[test]
    fn range_in_json_is_its_text_without_used_ids() {
        let mut range = range();
        range.next();
        let json = serde_json::to_string(&range).unwrap();
        assert_eq!(json, format!("\"{range}\""));
        assert_eq!(serde_json::from_str::<IdRange>(&json).unwrap().next(), Some(101));
        assert!(serde_json::from_str::<IdRange>(&json.replacen("101", "100", 1)).is_err());
    }

    #[test]
    fn range_with_a_typing_error_is_rejected() {
        let text = range().to_string();
        for wrong in [
            text.replacen("a:b", "a:c", 1),
            text.replacen("100", "101", 1),
            text.replacen("110", "111", 1),
            text.replacen("0123", "1123", 1),
            text[..text.len() - 1].to_owned(),
            String::new(),
            "1-2".into(),
            "a:9-9:0123456789abcdef0123456789abcdef:00000000".into(),
        ] {
            assert!(wrong.parse::<IdRange>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn range_iterates_in_order() {
        let mut range = range();
        assert_eq!((range.next(), range.next(), range.size_hint()), (Some(100), Some(101), (8, Some(8))));
        range.use_up_to(108).unwrap();
        assert_eq!(range.position(), 108);
        assert!(range.use_up_to(107).is_err() && range.use_up_to(111).is_err());
        assert_eq!(range.by_ref().collect::<Vec<_>>(), [108, 109]);
        assert_eq!(range.next(), None);
        assert_eq!(range.left(), (110, 110));
    }

    #[test]
    fn range_splits_into_equal_parts() {
        let mut range = range();
        range.next();
        let parts = range.cut(4, || "r".into()).unwrap();
        let bounds: Vec<_> = parts.iter().map(|part| (part.start, part.end)).collect();
        assert_eq!(bounds, [(101, 104), (104, 106), (106, 108), (108, 110)]);
        assert!(range.cut(0, String::new).is_err() && range.cut(10, String::new).is_err());
    }
}

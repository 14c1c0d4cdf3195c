//! Counters: values that contain a decimal integer as text. Functions for implementations of
//! [`StorageAdapter::increment`].
//!
//! A counter has no format number, because people and other programs read and write it as a number.

use crate::{
    Attributes, Backoff, Body, Bytes, Capability, Environment, Error, GetOptions, GetResult, Key,
    Precondition, PutOptions, Result, StorageAdapter,
};

/// The size of the largest value that can be a counter, in bytes.
pub const MAX_COUNTER_BYTES: usize = 64;

/// Parses the current value of a counter and returns the sum of it and `delta`.
///
/// `current` is `None` if the key does not exist. This counts as 0. White space around the number
/// is ignored.
///
/// # Errors
/// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if `current` is not a decimal integer,
/// is longer than [`MAX_COUNTER_BYTES`], or if the sum does not fit into 64 bits.
pub fn apply_delta(current: Option<&[u8]>, delta: i64) -> Result<i64> {
    let number = match current {
        None => 0,
        Some(bytes) => std::str::from_utf8(bytes)
            .ok()
            .filter(|text| text.len() <= MAX_COUNTER_BYTES)
            .and_then(|text| text.trim_ascii().parse::<i64>().ok())
            .ok_or_else(|| Error::invalid_input("the value is not a decimal integer; nothing was changed"))?,
    };
    number.checked_add(delta).ok_or_else(|| {
        Error::invalid_input(format!("{number} plus {delta} does not fit into 64 bits; nothing was changed"))
    })
}

/// Formats a counter so that each write has different bytes: the number, then white space that
/// encodes `nonce`.
///
/// An adapter needs this if it derives versions from the content. A counter can return to an
/// earlier number. Without the white space it would then have its earlier version again, and a
/// delayed conditional write would succeed although the counter has changed in between.
///
/// Parsers of JSON ignore the white space.
pub fn encode_unique_counter(sum: i64, nonce: u64) -> String {
    let mut text = sum.to_string();
    text.extend((0..NONCE_BITS).map(|bit| if nonce >> bit & 1 == 0 { ' ' } else { '\t' }));
    text
}

/// Returns the number alone if `value` is a counter that [`encode_unique_counter`] has formatted.
/// Returns any other value unchanged.
///
/// Such a counter is an integer and exactly 44 spaces and tabs, of which at least one is a tab.
pub fn trim_counter(value: Bytes) -> Bytes {
    let (number, nonce) = value.split_at(value.len().saturating_sub(NONCE_BITS));
    let is_counter = value.len() <= MAX_COUNTER_BYTES
        && nonce.contains(&b'\t')
        && nonce.iter().all(|byte| matches!(byte, b' ' | b'\t'))
        && apply_delta(Some(number), 0).is_ok_and(|sum| sum.to_string().as_bytes() == number);
    if is_counter { value.slice(..number.len()) } else { value }
}

/// The number of white space characters that fit after the longest number.
const NONCE_BITS: usize = MAX_COUNTER_BYTES - "-9223372036854775808".len();

/// Adds `delta` to a counter with a compare-and-swap loop, and returns the sum.
///
/// This is an implementation of [`StorageAdapter::increment`] for adapters whose backend cannot
/// add.
///
/// # Errors
/// - [`Unsupported`](crate::ErrorKind::Unsupported) if the adapter does not claim
///   [`Capability::ConditionalPut`].
/// - [`Conflict`](crate::ErrorKind::Conflict) if another writer changed the value during every
///   attempt.
/// - The errors of [`StorageAdapter::increment`].
///
/// # Cost
/// One read and one conditional write for each attempt.
pub async fn increment_with_cas(
    adapter: &dyn StorageAdapter,
    key: &Key,
    delta: i64,
    backoff: &Backoff,
    environment: &Environment,
) -> Result<i64> {
    add_with_cas(adapter, key, delta, backoff, environment).await
}

/// The default of [`StorageAdapter::increment`].
pub(crate) async fn default_increment<A: StorageAdapter + ?Sized>(
    adapter: &A,
    key: &Key,
    delta: i64,
) -> Result<i64> {
    let sum = add_with_cas(adapter, key, delta, &Backoff::default(), &Environment::default()).await;
    sum.map_err(|error| {
        error.replace_operation("increment").with_context("increment", key).with_store(adapter)
    })
}

async fn add_with_cas<A: StorageAdapter + ?Sized>(
    adapter: &A,
    key: &Key,
    delta: i64,
    backoff: &Backoff,
    environment: &Environment,
) -> Result<i64> {
    let capabilities = adapter.capabilities();
    if !capabilities.supports(Capability::ConditionalPut) {
        return Err(Error::unsupported(Capability::ConditionalPut));
    }
    for attempt in 0..backoff.max_attempts {
        let stored = adapter.get(key, GetOptions::default().latest()).await?;
        let (current, precondition, attributes) = match stored {
            GetResult::Found(object) => {
                let metadata = object.metadata;
                // Do not read a value that is too long for a counter. Empty bytes fail below.
                let bytes = match usize::try_from(metadata.size) {
                    Ok(0..=MAX_COUNTER_BYTES) => object.body.receive(MAX_COUNTER_BYTES as u64).await?,
                    _ => Bytes::new(),
                };
                (Some(bytes), Precondition::Matches(metadata.version), metadata.attributes)
            }
            _ => (None, Precondition::Absent, Attributes::new()),
        };
        let sum = apply_delta(current.as_deref(), delta)?;
        // See `encode_unique_counter`.
        let text = match capabilities.supports(Capability::UniqueVersions) {
            true => sum.to_string(),
            false => encode_unique_counter(sum, environment.random.next_u64()),
        };
        let options = PutOptions::from(precondition).attributes(attributes.for_new_content());
        match adapter.put(key, Body::from(text), options).await {
            Ok(_) => return Ok(sum),
            Err(error) if error.is_lost_race() => {}
            Err(error) => return Err(error),
        }
        backoff.wait(attempt, environment).await;
    }
    Err(backoff.exhausted())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encode_unique_counter_keeps_number_and_fits() {
        for sum in [0, 7, -1, i64::MAX, i64::MIN] {
            for nonce in [0, 1, u64::MAX] {
                let text = encode_unique_counter(sum, nonce);
                assert_eq!(apply_delta(Some(text.as_bytes()), 0).unwrap(), sum);
                assert_eq!(serde_json::from_str::<i64>(&text).unwrap(), sum);
                assert!(text.len() <= MAX_COUNTER_BYTES);
            }
        }
        assert_ne!(encode_unique_counter(5, 1), encode_unique_counter(5, 2));
    }

    #[test]
    fn trim_counter_changes_only_counters() {
        for sum in [0, -7, i64::MIN] {
            assert_eq!(trim_counter(encode_unique_counter(sum, 6).into()), sum.to_string());
        }
        let nonce = &encode_unique_counter(0, 6)[1..];
        for value in
            ["".into(), "1\t".into(), format!("{:<45}", 1), format!("01{nonce}"), format!("1 {nonce}")]
        {
            assert_eq!(trim_counter(value.clone().into()), value);
        }
    }

    #[test]
    fn counter_format_matches_the_sample() {
        let sample = "-5\t \t                                         ";
        assert_eq!(encode_unique_counter(-5, 0b101), sample);
        assert_eq!(apply_delta(Some(sample.as_bytes()), 0).unwrap(), -5);
        assert_eq!(apply_delta(Some(b"-5"), 0).unwrap(), -5);
    }
}

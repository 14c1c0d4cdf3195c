//! Small values that replace those of callers, for example after a value was moved or deleted.
//!
//! An attribute of the placeholder describes what it means. See
//! [`ReservedAttributes`](crate::reserved_attributes::ReservedAttributes).

use std::time::{Duration, SystemTime};

pub(crate) use leasehold_core::safety::{PLACEHOLDER_BYTES, is_placeholder_content};
use leasehold_core::{Body, Environment};

/// The number of hexadecimal digits in the content of a placeholder.
pub(crate) const PLACEHOLDER_DIGITS: usize = 24;
/// The attribute of a value of a caller that would otherwise be taken for a damaged placeholder.
pub(crate) const LOOKS_LIKE_PLACEHOLDER: &str = "value";
/// The content of a placeholder, followed by random digits.
const MAGIC: &str = "leasehold-mark/1 ";

/// Returns the content of a new placeholder.
///
/// It is random, so that versions that are derived from the content differ, too.
pub(crate) fn placeholder_body(environment: &Environment) -> Body {
    Body::from(format!("{MAGIC}{}\n", &environment.random_id()[..PLACEHOLDER_DIGITS]))
}

/// Returns `true` for the content of a placeholder.
pub(crate) fn is_placeholder(content: &[u8]) -> bool {
    content.len() as u64 == PLACEHOLDER_BYTES && content.starts_with(MAGIC.as_bytes())
}

/// Returns the text for a time in an attribute: nanoseconds since 1970, or `-` if it is not known.
pub(crate) fn format_time(time: Option<SystemTime>) -> String {
    let since_epoch = time.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
    since_epoch.map_or_else(|| "-".to_owned(), |time| time.as_nanos().to_string())
}

/// Reads the text of [`format_time`]. Returns `None` if it has another format.
pub(crate) fn parse_time(text: &str) -> Option<Option<SystemTime>> {
    match text {
        "-" => Some(None),
        nanos => Some(SystemTime::UNIX_EPOCH.checked_add(Duration::from_nanos(nanos.parse().ok()?))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholder_has_a_fixed_size_and_random_content() {
        let environment = Environment::default();
        let [one, two] = [(); 2].map(|()| placeholder_body(&environment).try_into_bytes().unwrap());
        assert_eq!(one.len() as u64, PLACEHOLDER_BYTES);
        assert_ne!(one, two);
    }
}

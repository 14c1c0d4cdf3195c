//! Formats numbers, keys and times for messages.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_core::Key;
use leasehold_log::Retention;

/// The largest number of keys in a message.
const MAX_PRINTED_KEYS: usize = 5;

/// Formats a number with the words that agree with it, such as "1 key was" or "2 keys were".
pub fn count(number: u64, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}

/// Formats a number of values, such as "1 value".
pub fn values(number: u64) -> String {
    count(number, "value", "values")
}

/// Formats a number of keys, such as "1 key".
pub(crate) fn keys(number: u64) -> String {
    count(number, "key", "keys")
}

/// Formats a number of messages, such as "1 message".
pub fn messages(number: u64) -> String {
    count(number, "message", "messages")
}

/// Formats a size, such as "1.50 KiB".
pub fn size(bytes: u64) -> String {
    format!("{:.2}", bytesize::ByteSize(bytes))
}

/// Formats the first of `keys`, of which there are `count` in all.
pub(crate) fn first_keys(keys: &[Key], count: u64) -> String {
    let first: Vec<String> = keys.iter().take(MAX_PRINTED_KEYS).map(|key| format!("{key:?}")).collect();
    let more = if count > first.len() as u64 { ", …" } else { "" };
    format!("{}{more}", first.join(", "))
}

/// Formats a time as RFC 3339 in UTC, with a precision of one second.
///
/// Times outside the years 1970 to 9999 become the nearest time inside.
pub fn rfc3339(time: SystemTime) -> String {
    let last = UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    humantime::format_rfc3339_seconds(time.clamp(UNIX_EPOCH, last)).to_string()
}

/// Returns which messages a log keeps, such as "all messages".
pub fn describe_retention(retention: Retention) -> String {
    let age = retention.max_age().map(|age| format!("messages for {}", humantime::format_duration(age)));
    let size = retention.max_bytes().map(|bytes| format!("{} in each partition", size(bytes)));
    let limits = match (age, size) {
        (Some(age), Some(size)) => Some(format!("{age}, up to {size}")),
        (age, size) => age.or(size),
    };
    match (limits, retention.removes_consumed()) {
        (Some(limits), true) => format!("{limits}, but none that all groups have committed"),
        (None, true) => "messages until all groups have committed them".to_owned(),
        (limits, false) => limits.unwrap_or_else(|| "all messages".to_owned()),
    }
}

/// Quotes `text` for a shell, as one word of a command that a message suggests.
pub fn shell_word(text: &str) -> String {
    // Only a NUL cannot be quoted, and no command line can have one.
    shlex::try_quote(text).map_or_else(|_| format!("{text:?}"), String::from)
}

/// Escapes control characters, because text from the store could otherwise control the terminal.
pub fn escape_control(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_control() { c.escape_default().to_string() } else { c.to_string() })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_has_binary_units_and_two_decimals() {
        assert_eq!([0, 1023, 1024, 3 << 19].map(size), ["0 B", "1023 B", "1.00 KiB", "1.50 MiB"]);
    }

    #[test]
    fn rfc3339_extreme_times_are_clamped() {
        let day = Duration::from_secs(86_400);
        assert_eq!(rfc3339(UNIX_EPOCH + day), "1970-01-02T00:00:00Z");
        assert_eq!(rfc3339(UNIX_EPOCH - day), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(UNIX_EPOCH + day * 10_000_000), "9999-12-31T23:59:59Z");
    }
}

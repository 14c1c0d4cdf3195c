//! Errors of stack files: adds the line and the path, and removes encryption keys.

use std::path::PathBuf;

use leasehold_core::{Error, ErrorKind};

use crate::Registry;

/// Text with at least this many hexadecimal digits in a row could be an encryption key.
const MIN_KEY_DIGITS: usize = 32;

/// Returns the number of the line that contains `offset`, starting at 1.
pub(super) fn line_number(text: &str, offset: usize) -> usize {
    text[..offset.min(text.len())].matches('\n').count() + 1
}

/// Creates an error about a line of the file.
pub(super) fn at_line(line: usize, message: String) -> Error {
    Error::new(ErrorKind::InvalidInput, format!("line {line}: {}", Registry::hide_secrets(&message)))
}

/// Explains a message of the TOML parser about `line`, if its cause is a common mistake.
pub(super) fn with_hint(line: &str, message: String) -> String {
    let line = line.trim_start();
    let hint = if line.starts_with("[layer") {
        "each layer starts with two brackets: [[layer]]"
    } else if message.starts_with("wanted exactly 1 element") {
        "each layer needs its own [[layer]]"
    } else if line.starts_with("store") && !line.contains(['"', '\'']) {
        "the URL needs quotes, as in store = \"fs:/var/lib/app\""
    } else {
        return message;
    };
    format!("{hint} ({message})")
}

/// Returns the message of the TOML parser in one line.
pub(super) fn parser_message(error: &toml::de::Error) -> String {
    redact_keys(&Vec::from_iter(error.message().lines()).join(", "))
}

/// Adds the path of the file to an error.
pub(super) fn in_file(file: &Option<PathBuf>, error: Error) -> Error {
    match file {
        Some(file) => Error::new(error.kind(), format!("{}: {}", file.display(), error.message())),
        None => error,
    }
}

/// Replaces everything that could be an encryption key with `…`.
///
/// A user can write a key into the file by mistake, and error messages repeat parts of the file.
pub(super) fn redact_keys(text: &str) -> String {
    let mut redacted = String::with_capacity(text.len());
    for part in text.split_inclusive(|character: char| !character.is_ascii_hexdigit()) {
        let digits = part.trim_end_matches(|character: char| !character.is_ascii_hexdigit());
        match digits.len() >= MIN_KEY_DIGITS {
            true => redacted.extend(["…", &part[digits.len()..]]),
            false => redacted.push_str(part),
        }
    }
    redacted
}

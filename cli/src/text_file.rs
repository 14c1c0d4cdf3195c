//! Reads files of settings and secrets, as editors save them.

use std::{fs::File, io::Read, path::Path};

/// The size of the largest file. The CAs of an operating system need less than 1 MiB.
const MAX_BYTES: u64 = 16 << 20;

/// Returns the text of a file, without byte order marks. Files that were joined can have several.
///
/// # Errors
/// Returns a message with the path, and without any text of the file.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes));
    let path = path.display();
    if read.map_err(|error| format!("{path} cannot be read: {error}"))? as u64 > MAX_BYTES {
        return Err(format!("{path} is larger than 16 MiB; check the path"));
    }
    if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = bytes[..] {
        return Err(format!("{path} is UTF-16 text; save it as UTF-8"));
    }
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.split_inclusive('\n').map(|line| line.trim_start_matches('\u{feff}')).collect())
}

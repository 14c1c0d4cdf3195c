//! Attributes of a value: one extended attribute of its file, and the sticky bit in the file's
//! mode.
//!
//! Both are set on the staged file before its content is written. So they become visible and
//! durable together with the value.
//!
//! Only the extended attribute decides whether a value has attributes, because `chmod` clears the
//! sticky bit. Releases up to 0.1.2 read the attributes only of files with that bit. macOS ignores
//! the bit when it creates a file.

use std::os::fd::BorrowedFd;

use leasehold_core::{Attributes, Capability, Error, ErrorKind, Result};
use rustix::{
    fs::{self, Mode, Stat},
    io::Errno,
};

use crate::{error::from_errno, xattr};

/// The names of the extended attribute that are read. The first one is written.
///
/// rsync adds `user.` to each name when it copies from macOS to Linux, and removes it on the way
/// back. Releases up to 0.2.0 have written the second name on macOS.
const NAMES: &[&str] =
    if cfg!(target_vendor = "apple") { &["leasehold", "user.leasehold"] } else { &["user.leasehold"] };
const NAME: &str = NAMES[0];

/// The first line of the extended attribute.
///
/// One line for each attribute follows: `name=value`, or only `name` if the value is empty.
const FORMAT: &str = "1";

/// The longest extended attribute, in bytes. A line is at most twice as long as its name and value.
const MAX_ENCODED_BYTES: usize = FORMAT.len() + 1 + 2 * Attributes::MAX_BYTES;

/// Returns the mode bit of a file with `attributes`: the sticky bit, or nothing if there are none.
pub(crate) fn mode(attributes: &Attributes) -> Mode {
    if attributes.is_empty() { Mode::empty() } else { Mode::SVTX }
}

/// Returns whether the file's mode marks it as one with attributes.
pub(crate) fn are_marked(stat: &Stat) -> bool {
    Mode::from_raw_mode(stat.st_mode).contains(Mode::SVTX)
}

/// Returns `false` if an open file has no attributes. It is cheaper than [`read`].
pub(crate) fn may_exist(file: BorrowedFd<'_>, stat: &Stat) -> bool {
    are_marked(stat) || !matches!(get_first(file, NAMES, 1), Err(xattr::MISSING | Errno::NOTSUP))
}

/// Returns whether the filesystem can store attributes of the maximum size. Writes nothing.
pub(crate) fn are_supported(directory: BorrowedFd<'_>) -> bool {
    // On ext2 to ext4 all extended attributes of a file share one block.
    const EXT: u64 = 0xef53;
    const MIN_EXT_BLOCK_BYTES: u64 = 4096;
    let Ok(stat) = fs::fstatfs(directory) else { return false };
    if stat.f_type as u64 == EXT && (stat.f_bsize as u64) < MIN_EXT_BLOCK_BYTES {
        return false;
    }
    matches!(xattr::get(directory, NAME, 1), Ok(_) | Err(xattr::MISSING | Errno::RANGE))
}

/// Stores `attributes` with a staged file.
pub(crate) fn write(file: BorrowedFd<'_>, attributes: &Attributes) -> Result<()> {
    if attributes.is_empty() {
        return Ok(());
    }
    xattr::set(file, NAME, encode(attributes).as_bytes()).map_err(|errno| match errno {
        Errno::NOTSUP => Error::unsupported(Capability::Attributes),
        Errno::NOSPC => Error::new(
            ErrorKind::StorageFull,
            "no space is left for attributes; free some, or write fewer of them",
        ),
        errno => from_errno(errno),
    })
}

/// Reads the attributes of an open file. `stat` is its metadata.
pub(crate) fn read(file: BorrowedFd<'_>, stat: &Stat) -> Result<Attributes> {
    if !may_exist(file, stat) {
        return Ok(Attributes::new());
    }
    match get_first(file, NAMES, MAX_ENCODED_BYTES) {
        Ok(bytes) => decode(&bytes),
        Err(xattr::MISSING | Errno::NOTSUP) => Ok(Attributes::new()),
        Err(Errno::RANGE) => Err(corrupt("is longer than a store ever writes it")),
        Err(errno) => Err(from_errno(errno)),
    }
}

/// Reads the first of the extended attributes `names` that exists.
fn get_first(file: BorrowedFd<'_>, names: &[&str], max_bytes: usize) -> Result<Vec<u8>, Errno> {
    let mut results = names.iter().map(|name| xattr::get(file, name, max_bytes));
    results.find(|result| *result != Err(xattr::MISSING)).unwrap_or(Err(xattr::MISSING))
}

pub(crate) fn encode(attributes: &Attributes) -> String {
    let mut text =
        String::with_capacity(MAX_ENCODED_BYTES.min(16 + attributes.bytes() + 2 * attributes.len()));
    text.push_str(FORMAT);
    text.push('\n');
    for (name, value) in attributes.iter() {
        text.push_str(name);
        if !value.is_empty() {
            text.push('=');
            text.push_str(value);
        }
        text.push('\n');
    }
    text
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Attributes> {
    let text = std::str::from_utf8(bytes).map_err(|source| corrupt("is not text").with_source(source))?;
    // Splitting is unambiguous: neither names nor values contain line feeds, and names contain no
    // "=".
    let mut lines = text.split_terminator('\n');
    match lines.next() {
        Some(FORMAT) => {}
        Some(other) => {
            return Err(corrupt(&format!("has format {other:.20?}, and this program knows only {FORMAT}")));
        }
        None => return Err(corrupt("is empty")),
    }
    let mut attributes = Attributes::new();
    for line in lines {
        let (name, value) = line.split_once('=').unwrap_or((line, ""));
        attributes.insert(name, value).map_err(|source| corrupt("is damaged").with_source(source))?;
    }
    Ok(attributes)
}

fn corrupt(reason: &str) -> Error {
    Error::new(
        ErrorKind::Corrupt,
        format!(
            "the extended attribute {NAME} of the value's file {reason}; \
             write the value again, or use a newer program"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_name_is_read_if_the_current_one_is_missing() {
        let (file, names) = (tempfile::tempfile().unwrap(), ["user.current", "user.former"]);
        let file = std::os::fd::AsFd::as_fd(&file);
        assert_eq!(get_first(file, &names, 64), Err(xattr::MISSING));
        for name in names.into_iter().rev() {
            xattr::set(file, name, name.as_bytes()).unwrap();
            assert_eq!(get_first(file, &names, 64).unwrap(), name.as_bytes());
        }
    }
    use proptest::prelude::*;

    fn attributes(pairs: &[(&str, &str)]) -> Attributes {
        pairs.iter().fold(Attributes::new(), |all, (name, value)| all.with(name, value).unwrap())
    }

    #[test]
    fn attribute_format_matches_the_sample() {
        let attributes =
            attributes(&[("content-type", "text/plain; charset=utf-8"), ("empty", ""), ("a", "b = c")]);
        let sample = "1\na=b = c\ncontent-type=text/plain; charset=utf-8\nempty\n";
        assert_eq!(encode(&attributes), sample);
        assert_eq!(decode(sample.as_bytes()).unwrap(), attributes);
        let error = decode(b"2\na=b\n").unwrap_err();
        assert!(error.message().contains("has format \"2\""), "{error}");
    }

    #[test]
    fn largest_attributes_fit_into_one_ext4_block() {
        // The space for one extended attribute in a block of 4,096 bytes.
        const AVAILABLE_BYTES: usize = 4_032;
        let letters = || (b'a'..=b'z').map(char::from);
        let short = letters().map(|name| name.to_string());
        let pairs = letters().flat_map(|one| letters().map(move |two| format!("{one}{two}")));
        for value in ["", "x"] {
            let mut attributes = Attributes::new();
            for name in short.clone().chain(pairs.clone()) {
                if attributes.insert(&name, value).is_err() {
                    break;
                }
            }
            assert!(
                encode(&attributes).len() <= AVAILABLE_BYTES.min(MAX_ENCODED_BYTES),
                "{}",
                attributes.len()
            );
        }
    }

    #[test]
    fn invalid_attributes_are_corrupt() {
        for bytes in [
            &b""[..],
            b"\n",
            b"1\nA=b\n",
            b"1\n\n",
            b"1\n=b\n",
            b"1\na=b\tc\n",
            b"1\na= b\n",
            b"1\xff",
            b"\0",
            &[b"1\na=".to_vec(), vec![b'x'; Attributes::MAX_BYTES]].concat(),
        ] {
            let error = decode(bytes).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corrupt, "{bytes:?}: {error}");
        }
    }

    proptest! {
        #[test]
        fn attributes_round_trip(
            pairs in proptest::collection::btree_map(
                "[a-z][a-z0-9_.-]{0,8}",
                "([!-~]([ -~]{0,8}[!-~])?)?",
                0..20,
            ),
        ) {
            let attributes =
                pairs.iter().fold(Attributes::new(), |all, (name, value)| all.with(name, value).unwrap());
            prop_assert_eq!(decode(encode(&attributes).as_bytes()).unwrap(), attributes);
        }

        #[test]
        fn decode_of_any_bytes_does_not_panic(bytes: Vec<u8>) {
            drop(decode(&bytes));
            drop(decode(&[b"1\n", &bytes[..]].concat()));
        }
    }
}

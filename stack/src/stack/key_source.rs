//! Reads an encryption key from a file or an environment variable.

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use leasehold_core::{Error, Result};
use serde::Deserialize;
use zeroize::Zeroizing;

/// The number of bytes that are read from a file. A key and some white space need fewer.
const MAX_FILE_BYTES: usize = 256;

/// The file or the environment variable that contains an encryption key. The key itself is never
/// part of the stack file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KeySource {
    /// The name of the key, which is stored with each value.
    pub(super) id: String,
    /// A file with the key as 64 hexadecimal digits. Set this or `env`.
    file: Option<PathBuf>,
    /// An environment variable with the key.
    env: Option<String>,
}

impl KeySource {
    /// Lets a relative path of the file start at the directory of `place`.
    pub(super) fn resolve_path(&mut self, place: super::Place<'_>) {
        if let Some(file) = &mut self.file {
            *file = place.resolve_path(file);
        }
    }

    /// Reads the key. Errors never contain a part of it.
    ///
    /// The key and its text are erased from memory when they are dropped.
    pub(super) fn read(&self) -> Result<Zeroizing<[u8; 32]>> {
        let (text, source) = match (&self.file, &self.env) {
            (Some(file), None) => {
                let path = file.display();
                let text = read_private_file(file).map_err(|source| {
                    Error::invalid_input(format!(
                        "the key {:?} cannot be read from {path}: {source}",
                        self.id
                    ))
                })?;
                let text = text.ok_or_else(|| {
                    let file = file.to_string_lossy();
                    let file = shlex::try_quote(&file).unwrap_or("FILE".into());
                    Error::invalid_input(format!(
                        "every user of this machine can read the key in {path}; for a Kubernetes secret, set \
                         `defaultMode: 0440` or use `env`, and otherwise run: chmod 600 {file}"
                    ))
                })?;
                (text, path.to_string())
            }
            (None, Some(name)) => {
                // `env` can contain the key itself by mistake. Do not repeat it in the message.
                let valid = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
                if name.len() > 64 || !name.bytes().all(valid) {
                    return Err(Error::invalid_input("env is the name of an environment variable"));
                }
                let text = std::env::var(name).map_err(|_| {
                    Error::invalid_input(format!(
                        "the environment variable {name} with the key {:?} is not set",
                        self.id
                    ))
                })?;
                (Zeroizing::new(text), name.clone())
            }
            _ => {
                return Err(Error::invalid_input(format!(
                    "the key {:?} has no single source; give file or env",
                    self.id
                )));
            }
        };
        parse_key(&text).ok_or_else(|| {
            Error::invalid_input(format!(
                "{source} does not contain a key; it needs 64 hexadecimal digits, as from openssl rand -hex 32"
            ))
        })
    }
}

/// Reads a key as a stack file does. `id` names it in errors.
pub fn read_key_file(id: &str, file: &Path) -> Result<Zeroizing<[u8; 32]>> {
    KeySource { id: id.to_owned(), file: Some(file.to_owned()), env: None }.read()
}

/// Reads a file. Returns `None` if every user of this machine can read it.
fn read_private_file(path: &Path) -> io::Result<Option<Zeroizing<String>>> {
    let file = File::open(path)?;
    #[cfg(unix)]
    if std::os::unix::fs::PermissionsExt::mode(&file.metadata()?.permissions()) & 0o004 != 0 {
        return Ok(None);
    }
    // A growing buffer would leave copies of the key in memory.
    let mut text = Zeroizing::new(String::with_capacity(2 * MAX_FILE_BYTES));
    file.take(MAX_FILE_BYTES as u64).read_to_string(&mut text)?;
    Ok(Some(text))
}

/// Parses 64 hexadecimal digits.
fn parse_key(text: &str) -> Option<Zeroizing<[u8; 32]>> {
    let (pairs, rest) = text.trim_start_matches('\u{feff}').trim_ascii().as_bytes().as_chunks::<2>();
    if pairs.len() != 32 || !rest.is_empty() {
        return None;
    }
    let mut key = Zeroizing::new([0; 32]);
    for (byte, pair) in key.iter_mut().zip(pairs) {
        let digit = |digit: u8| char::from(digit).to_digit(16);
        *byte = (digit(pair[0])? << 4 | digit(pair[1])?) as u8;
    }
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_saved_on_windows_is_the_same() {
        let text = format!("\u{feff}{}\r\n", "2A".repeat(32));
        assert_eq!(*parse_key(&text).unwrap(), [42; 32]);
    }
}

//! PEM text as editors save it.

use leasehold_core::{Error, Result};
use tonic::transport::Certificate;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Removes the byte order mark from the start of each line.
///
/// A parser skips a certificate whose first line has one. Files that were joined can have several.
pub fn without_byte_order_marks(pem: impl AsRef<[u8]>) -> Vec<u8> {
    let lines = pem.as_ref().split_inclusive(|byte| *byte == b'\n');
    lines.flat_map(|line| line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line)).copied().collect()
}

/// Checks that `pem` has a certificate. Without one, a client would silently trust no server.
pub(crate) fn to_authority(pem: &[u8]) -> Result<Certificate> {
    if !String::from_utf8_lossy(pem).contains("-----BEGIN CERTIFICATE-----") {
        return Err(Error::invalid_input("the CA has no certificate; check that it is PEM text"));
    }
    Ok(Certificate::from_pem(pem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_files_lose_all_byte_order_marks() {
        assert_eq!(without_byte_order_marks("\u{feff}a\r\n\u{feff}b"), b"a\r\nb");
    }
}

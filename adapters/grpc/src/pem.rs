//! PEM text as editors save it.

use leasehold_core::{Error, Result};
use leasehold_net::Roots;
use rustls::pki_types::{CertificateDer, pem::PemObject};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Removes the byte order mark from the start of each line.
///
/// A parser skips a certificate whose first line has one. Files that were joined can have several.
pub fn without_byte_order_marks(pem: impl AsRef<[u8]>) -> Vec<u8> {
    let lines = pem.as_ref().split_inclusive(|byte| *byte == b'\n');
    lines.flat_map(|line| line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line)).copied().collect()
}

/// Returns the CAs in `pem`, or else those of the system. Fails if no server would be trusted.
pub(crate) fn to_roots(pem: Option<&[u8]>) -> Result<Roots> {
    let Some(pem) = pem else {
        let message = "this machine has no root certificates; install ca-certificates, or name the CA";
        return Some(Roots::system())
            .filter(|it| !it.is_empty())
            .ok_or_else(|| Error::invalid_input(message));
    };
    let roots = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map(Roots::own);
    let message = "the CA has no certificate, or a damaged one; check that it is PEM text";
    roots.ok().filter(|it| !it.is_empty()).ok_or_else(|| Error::invalid_input(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_files_lose_all_byte_order_marks() {
        assert_eq!(without_byte_order_marks("\u{feff}a\r\n\u{feff}b"), b"a\r\nb");
    }
}

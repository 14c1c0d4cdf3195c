//! A program of preview 2 that enables features on `leasehold-layers`, and not on `leasehold`.
//!
//! `scripts/check-alone` compiles it with these features.

#[expect(unused_imports, reason = "the names only have to exist")]
use leasehold::layers::{Codec, Compress, Encrypt, KeyRing, Verify};

//! The suite on the store in memory.

use leasehold_conformance::{Subject, conformance_tests};

conformance_tests!(memory, Subject::memory());

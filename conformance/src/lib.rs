//! A conformance test suite for Leasehold storage adapters.
//!
//! Authors of an adapter run this suite to find out whether the adapter keeps the contract of
//! [`StorageAdapter`](leasehold_core::StorageAdapter).
//!
//! - A [`Subject`] describes the adapter under test: how to create an empty store and how to open
//!   handles on it.
//! - [`conformance_tests!`] creates one `#[test]` for each case. [`run`](run()) runs all cases and
//!   returns a [`Report`], which can be printed or exported [as JUnit XML](Report::junit). The
//!   command line equivalent is `leasehold conformance URL`.
//! - The [`Outcome`] of a case is a failure only with evidence. A timeout leaves it undecided.
//!   [`Report::verdict`] says whether the store is safe for a [`Use`], such as locks.
//! - [`Options`] select the cases, skip known failures and set the [`Effort`].
//! - [`cases`] returns all cases. Each [`Case`] has a name, the [`Promise`] of the contract that it
//!   tests, and the capabilities that it requires.
//! - [`history`] records the calls of concurrent clients and checks that they are linearizable.
//! - [`broken`] contains adapters with deliberate defects. They test the suite itself.
//!
//! # Examples
//!
//! ```
//! use leasehold_conformance::{Options, Subject, run};
//!
//! # #[tokio::main(flavor = "current_thread")] async fn main() {
//! let options = Options::default().filter("delete_missing_key_succeeds");
//! let report = run(&Subject::memory(), &options).await;
//! assert!(report.passed(), "{report}");
//! # }
//! ```

mod advanced_clock;
mod age_watch;
mod amount;
pub mod broken;
mod call;
mod case;
mod cases;
mod cleanup;
mod content_versions;
mod context;
mod counters;
mod effort;
pub mod history;
mod journal;
mod junit;
mod list_check;
mod macros;
mod options;
mod race;
mod report;
mod run;
mod run_case;
mod subject;
pub mod values;
mod verdict;
mod violation;

pub use advanced_clock::AdvancedClock;
pub use amount::{Amount, Measure};
pub use call::{Call, RequestIdSource};
pub use case::{Case, Promise};
pub use cases::cases;
pub use content_versions::ContentVersions;
pub use context::{CaseContext, CaseError, CaseResult};
pub use counters::{increment_counters, sum_counters};
pub use effort::Effort;
pub use options::Options;
pub use report::{CaseReport, Counts, Outcome, Report};
pub use run::{check_access, run, run_each, run_until};
pub use run_case::{run_case, test_case, test_case_with};
pub use subject::{Fixture, Subject};
pub use verdict::{Use, Verdict};
pub use violation::Violation;

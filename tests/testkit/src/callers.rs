//! Calls an operation as services do: with deadlines, from several threads, and outside of Tokio.
//!
//! | habit of a caller | tool |
//! |---|---|
//! | drops a call at a deadline or a tick, and calls again | [`Ticks`] |
//! | has a runtime on each thread, and leaves one idle or ends it | [`across_runtimes`] |
//! | has no runtime of Tokio | [`outside_tokio`] |
//! | passes code that panics | [`catch_panic`] |
//!
//! # Examples
//! ```
//! # use std::time::Duration;
//! # use leasehold_testkit::callers::Ticks;
//! # async fn test(memory: leasehold_core::Store) {
//! // In a test with `start_paused = true`. An update needs two requests.
//! for ticks in Ticks::covering(2) {
//!     let store = ticks.connect(&memory);
//!     let swap = async || store.compare_and_swap("key", "old", "new").await;
//!     ticks.until_ok(Duration::from_secs(60), swap).await;
//! }
//! # }
//! ```

mod link;
mod panics;
mod threads;
mod ticks;

pub use crate::clock::paused_environment;
pub use panics::catch_panic;
pub use threads::{FirstRuntime, across_runtimes, outside_tokio};
pub use ticks::Ticks;

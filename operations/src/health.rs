//! The findings about a store for `check` and the status page.

pub mod composites;
pub mod liveness;
pub mod logs;
pub mod records;
mod section;
pub mod snapshots;
mod survey;
pub mod times;

pub use section::{Cell, Finding, Health, Row, Section, Square, verdict};
pub use survey::Survey;

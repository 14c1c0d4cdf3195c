//! The findings about a store for `check` and the status page.

pub mod composites;
pub mod logs;
mod section;
pub mod snapshots;
mod survey;
pub mod times;

pub use section::{Cell, Finding, Health, Row, Section, Square, verdict};
pub use survey::Survey;

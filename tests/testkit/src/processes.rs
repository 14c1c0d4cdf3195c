//! Tests with several processes on one store in a directory.
//!
//! The test binary starts itself again with a role in an environment variable. It needs a test
//! `child_entry` that calls [`run_role`]. Parent and child exchange lines through pipes.

mod child;
mod kill;
mod parent;
mod race;

use leasehold_conformance::broken::Defect;
use leasehold_core::Store;

pub use child::{role, send_line};
pub use kill::check_killed_writers;
pub use parent::{Lines, Process};
pub use race::{check_race_detects_defect, check_race_has_one_winner};

/// Defines a test for each check of this module, with the arguments of [`check_killed_writers`].
#[macro_export]
macro_rules! process_tests {
    ($open:expr, $check_files:expr) => {
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn put_if_absent_from_several_processes_has_one_winner() {
            $crate::processes::check_race_has_one_winner($open, false).await;
        }

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn put_if_match_from_several_processes_has_one_winner() {
            $crate::processes::check_race_has_one_winner($open, true).await;
        }

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn check_then_write_from_several_processes_is_detected() {
            $crate::processes::check_race_detects_defect($open).await;
        }

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn killed_writers_lose_and_block_nothing() {
            $crate::processes::check_killed_writers($open, $check_files).await;
        }
    };
}

/// Performs the part of a child process in the checks of this module.
pub async fn run_role(role: &str, store: Store) {
    match role {
        "race" => race::child(store).await,
        "defective race" => race::child(Defect::ChecksThenWrites.add_to(store)).await,
        "write" => kill::child(store).await,
        role => panic!("there is no role {role:?}"),
    }
}

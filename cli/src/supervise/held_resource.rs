//! The locks or the leadership that a command runs under.

use std::time::Duration;

use leasehold::coordination::{Leadership, Lock, Locks, records::PeriodicRun};

use super::supervisor::Resource;

/// The locks or the leadership that this process holds while the command runs.
#[derive(Debug)]
pub(crate) enum HeldResource {
    /// One or more locks of one session.
    Locks {
        locks: Locks,
        held: Vec<Lock>,
        /// Set with the option `--once-per`.
        run: Option<Box<PeriodicRun>>,
    },
    /// The leadership of an election.
    Leadership(Box<Leadership>),
}

impl Resource for HeldResource {
    fn name(&self) -> String {
        match self {
            Self::Locks { held, .. } => match held.as_slice() {
                [lock] => format!("the lock {:?}", lock.name()),
                several => {
                    let names: Vec<String> =
                        several.iter().map(|lock| format!("{:?}", lock.name())).collect();
                    format!("the session of the locks {}", names.join(", "))
                }
            },
            Self::Leadership(leadership) => format!("the leadership of {:?}", leadership.name()),
        }
    }

    fn remaining(&self) -> Duration {
        match self {
            Self::Locks { held, .. } => held.iter().map(Lock::remaining).min().unwrap_or_default(),
            Self::Leadership(leadership) => leadership.remaining(),
        }
    }
}

impl HeldResource {
    /// Returns a part of a message: the resource was lost, and why its last renewal failed.
    pub(crate) fn loss(&self) -> String {
        let error = match self {
            Self::Locks { held, .. } => held.iter().find_map(Lock::renewal_error),
            Self::Leadership(leadership) => leadership.renewal_error(),
        };
        let name = self.name();
        match &error {
            Some(error) => format!("{name} was lost ({})", error.fact()),
            None => format!("{name} was lost"),
        }
    }

    /// Returns the environment variables that describe the resource to the command.
    pub(crate) fn variables(&self) -> Vec<(&'static str, String)> {
        match self {
            Self::Locks { held, .. } => {
                let tokens: serde_json::Map<_, _> =
                    held.iter().map(|lock| (lock.name().to_owned(), lock.token().get().into())).collect();
                let first = held.iter().take(1).flat_map(|lock| {
                    [
                        ("LEASEHOLD_LOCK", lock.name().to_owned()),
                        ("LEASEHOLD_TOKEN", lock.token().to_string()),
                        ("LEASEHOLD_OWNER", lock.owner_context()),
                    ]
                });
                first.chain([("LEASEHOLD_LOCKS", serde_json::Value::from(tokens).to_string())]).collect()
            }
            Self::Leadership(leadership) => {
                let term = leadership.term().to_string();
                vec![
                    ("LEASEHOLD_ELECTION", leadership.name().to_owned()),
                    ("LEASEHOLD_TERM", term.clone()),
                    ("LEASEHOLD_TOKEN", term),
                ]
            }
        }
    }

    /// Returns whether this process still holds the resource.
    pub(crate) fn is_valid(&self) -> bool {
        match self {
            Self::Locks { held, .. } => held.iter().all(Lock::is_valid),
            Self::Leadership(leadership) => leadership.is_valid(),
        }
    }

    /// Returns whether the next run depends on the success of this one.
    pub(crate) fn is_periodic(&self) -> bool {
        matches!(self, Self::Locks { run: Some(_), .. })
    }

    /// Stores that the command has succeeded, if the next run depends on it.
    pub(crate) async fn command_succeeded(&self) -> leasehold::Result<()> {
        match self {
            Self::Locks { run: Some(run), .. } => run.succeeded().await,
            _ => Ok(()),
        }
    }

    /// Releases the resource.
    ///
    /// # Errors
    /// `Fenced` if another process holds it already, and any error of the store.
    pub(crate) async fn release(self) -> leasehold::Result<()> {
        match self {
            Self::Locks { locks, held, run: _ } => {
                let mut released = Ok(());
                for lock in held.into_iter().rev() {
                    released = released.and(lock.release().await);
                }
                let closed = locks.close().await;
                released.and(closed)
            }
            Self::Leadership(leadership) => leadership.resign().await,
        }
    }
}

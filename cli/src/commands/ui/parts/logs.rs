//! The section with the logs, and the lag of their groups.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use leasehold::{
    Result, Store,
    log::{GroupStatus, Log, LogStatus},
};
use leasehold_operations::health::{
    Health, Section, logs,
    times::{rounded, since},
};

use super::read_each;
use crate::{commands::ui::records::RecordCache, exit::CliError, output};

/// The time after which a waiting message is a problem, as in the documented alert.
const MAX_WAIT: Duration = Duration::from_secs(15 * 60);

/// Reads the logs from `cached`, which is `store` with `cache`.
pub(in crate::commands::ui) async fn read(
    cached: &Store,
    store: &Store,
    cache: &RecordCache,
) -> Result<Section, CliError> {
    let mut section = logs::section();
    let names = stream::iter(Log::list(cached).await?).map(Ok).boxed();
    let read = async |name: &str| {
        let status = match read_status(cached, name).await {
            Ok(status) if status.groups.iter().all(|group| group.ahead == 0 && group.missed == 0) => status,
            // The cache mixes records of different times, which can look like damage.
            _ => read_status(store, name).await?,
        };
        Ok(Some((name.to_owned(), status)))
    };
    for (name, status) in read_each(&mut section, cache, names, read).await? {
        if status.groups.is_empty() && status.messages() > 0 {
            // Plain readers leave no record.
            section.row(Health::Good, [name.as_str(), "no group", &status.messages().to_string()]);
        } else {
            logs::add_with(&mut section, &name, &status, |section, group| report_lag(section, &name, group));
        }
    }
    Ok(section)
}

async fn read_status(store: &Store, name: &str) -> Result<LogStatus> {
    Log::open(store, name).await?.status().await
}

/// Returns the health and the state of a group for which messages wait.
fn report_lag(section: &mut Section, log: &str, group: &GroupStatus) -> (Health, &'static str) {
    let (name, wait) = (&group.name, group.oldest_waiting().map(since).unwrap_or_default());
    let messages = output::count(group.lag, "message", "messages");
    if group.owners.iter().all(Option::is_none) {
        let fact = format!("Group “{name}” of “{log}” has no worker for {messages}");
        let detail = "start one with leasehold log consume";
        let health =
            if wait > MAX_WAIT { section.problem(fact, detail) } else { section.warning(fact, detail) };
        (health, "no worker")
    } else if wait > MAX_WAIT {
        let fact = format!("Group “{name}” of “{log}” is {} behind", rounded(wait));
        (section.problem(fact, format!("it has not committed {messages}; check its workers")), "behind")
    } else {
        (Health::Good, "behind")
    }
}

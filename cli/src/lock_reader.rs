//! Reads locks and leases from the store, and formats them.

use std::time::Duration;

use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use leasehold::{
    Clock, Error, ErrorKind, ProcessStatus, Store, SystemClock,
    coordination::{
        LeaseState, LeaseView, Leases, Locks, Node,
        locks::{LockView, Participant, SessionView},
        records,
    },
};
use leasehold_operations::node_name;
use serde_json::{Value, json};

use crate::{
    exit::CliError,
    table::{Table, escape_control},
    unreadable::UnreadableRecords,
};

const MAX_CONCURRENT_READS: usize = 64;

/// Reads locks and leases without acquiring them.
pub(crate) struct LockReader {
    locks: Locks,
    leases: Leases,
}

impl LockReader {
    pub(crate) async fn connect(store: &Store) -> Result<Self, CliError> {
        let node = Node::new(node_name::process())?;
        Ok(Self {
            locks: Locks::connect(store.clone(), node.clone()).lazily().await?,
            leases: Leases::connect(store.clone(), node).await?,
        })
    }

    /// Returns the locks that are held, or also the free ones, in byte order of their names.
    /// Those in tables follow.
    pub(crate) fn list(
        &self,
        include_free: bool,
        unreadable: &UnreadableRecords,
    ) -> impl Stream<Item = leasehold::Result<LockInfo>> + Unpin {
        let reads =
            self.locks.names().map(move |name| async move { unreadable.skip(self.read(None, &name?).await) });
        let is_listed = move |lock: &LockInfo| include_free || !lock.is_free();
        let locks = reads
            .buffered(MAX_CONCURRENT_READS)
            .try_filter_map(move |lock| async move { Ok(lock.filter(is_listed)) });
        let read = move |record: leasehold::Result<String>| async move {
            let locks = unreadable.skip(records::read_table_record(&self.locks, &record?).await.map(Some))?;
            Ok::<_, Error>(stream::iter(locks.into_iter().flatten()).map(LockInfo::Lock).map(Ok::<_, Error>))
        };
        let in_tables = records::table_records(&self.locks).map(read).buffered(MAX_CONCURRENT_READS);
        Box::pin(locks.chain(in_tables.try_flatten()))
    }

    /// Returns the lock or lease `name`, or `None` if there is no record of it.
    pub(crate) async fn read(&self, table: Option<&str>, name: &str) -> leasehold::Result<Option<LockInfo>> {
        let lock_error = match in_table(&self.locks, table).observe(name).await {
            Ok(view) => return Ok(view.map(LockInfo::Lock)),
            Err(error)
                if table.is_none()
                    && matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::InvalidInput) =>
            {
                error
            }
            Err(error) => return Err(error),
        };
        match self.leases.observe(name).await {
            Ok(view) => Ok(view.map(LockInfo::Lease)),
            // The record is neither. The first error is better: it recognizes other formats of
            // locks.
            Err(_) => Err(lock_error),
        }
    }

    /// Returns the session of each holder of a lock, or `None` if it has ended.
    pub(crate) async fn sessions(&self, lock: &LockInfo) -> Result<Vec<Option<SessionView>>, CliError> {
        let mut sessions = Vec::new();
        if let LockInfo::Lock(view) = lock {
            for holder in &view.holders {
                sessions.push(self.locks.session(holder).await?);
            }
        }
        Ok(sessions)
    }
}

/// Returns the client for the option `--table`.
pub(crate) fn in_table(locks: &Locks, table: Option<&str>) -> Locks {
    table.map_or_else(|| locks.clone(), |table| locks.table(table))
}

/// Returns the name of a lock, with its table.
fn full_name(view: &LockView) -> String {
    view.table.as_ref().map_or_else(|| view.name.clone(), |table| format!("{} (table {table})", view.name))
}

/// Returns the time since the lock was granted, such as `for 3m`.
pub(crate) fn held_for(holder: &Participant) -> Option<String> {
    let held = SystemClock.wall().duration_since(holder.since?).unwrap_or_default();
    Some(format!("for {}", humantime::format_duration(Duration::from_secs(held.as_secs()))))
}

/// Describes whether a holder is running, and its session.
fn describe_session(session: Option<&SessionView>) -> String {
    let Some(session) = session else { return "its session has ended".to_owned() };
    let mut parts = vec![match session.process {
        ProcessStatus::Running => "running".to_owned(),
        ProcessStatus::Ended => "dead; the next process acquires the lock immediately".to_owned(),
        _ => "not known whether it is running".to_owned(),
    }];
    if let Some(age) = session.last_renewal {
        let age = humantime::format_duration(Duration::from_secs(age.as_secs()));
        parts.push(format!("last renewed {age} ago"));
    }
    parts.push(format!("TTL {}", session.ttl));
    parts.join(", ")
}

/// The state of a lock, semaphore or lease.
pub(crate) enum LockInfo {
    Lock(LockView),
    Lease(LeaseView),
}

impl LockInfo {
    fn is_free(&self) -> bool {
        match self {
            Self::Lock(view) => view.is_free(),
            Self::Lease(view) => view.state != LeaseState::Held,
        }
    }

    fn kind(&self) -> String {
        match self {
            _ if self.is_free() => "free".to_owned(),
            Self::Lease(_) => "lease".to_owned(),
            Self::Lock(view) => match (view.permits, view.holders.first()) {
                (Some(permits), _) => format!("{} of {permits}", view.holders.len()),
                (None, Some(holder)) if holder.shared => "shared".to_owned(),
                (None, _) => "exclusive".to_owned(),
            },
        }
    }

    /// Returns the cells of a table row.
    pub(crate) fn row(&self) -> [String; 5] {
        match self {
            Self::Lock(view) => {
                let names = |participants: &[Participant]| {
                    let names: Vec<&str> = participants.iter().map(|one| one.node.as_str()).collect();
                    names.join(", ")
                };
                let (holders, waiting) = (names(&view.holders), names(&view.queue));
                [full_name(view), self.kind(), view.token.to_string(), holders, waiting]
            }
            Self::Lease(view) => {
                let holder = if self.is_free() { "" } else { view.holder.name() };
                [view.name.clone(), self.kind(), view.token.to_string(), holder.to_owned(), String::new()]
            }
        }
    }

    /// Returns a description of one line, and one line for each waiting process. A holder has two
    /// lines, the second of which describes its session.
    pub(crate) fn details(&self, sessions: &[Option<SessionView>]) -> String {
        let mut lines = vec![match self {
            Self::Lock(view) => {
                format!("{}: {}, last token {}", escape_control(&full_name(view)), self.kind(), view.token)
            }
            Self::Lease(view) => {
                format!("{}: lease, {}, last token {}", escape_control(&view.name), view.state, view.token)
            }
        }];
        if let Self::Lock(view) = self {
            for (holder, session) in view.holders.iter().zip(sessions) {
                let token = holder.token.map(|token| format!("with token {token}"));
                let words = [Some(escape_control(&holder.node)), token, held_for(holder)];
                let words: Vec<String> = words.into_iter().flatten().collect();
                lines.push(format!("  held by {}", words.join(" ")));
                lines.push(format!("    {}", describe_session(session.as_ref())));
            }
            for (position, waiting) in view.queue.iter().enumerate() {
                let mode = if waiting.shared { " (shared)" } else { "" };
                lines.push(format!("  waiting {}: {}{mode}", position + 1, escape_control(&waiting.node)));
            }
        }
        if let Self::Lease(view) = self
            && !self.is_free()
        {
            lines.push(format!("  held by {}", escape_control(view.holder.name())));
        }
        lines.join("\n") + "\n"
    }

    /// Returns the JSON of [`json`](Self::json) with the session of each holder.
    pub(crate) fn json_with_sessions(&self, sessions: &[Option<SessionView>]) -> Value {
        let mut json = self.json();
        let holders = json["holders"].as_array_mut().into_iter().flatten();
        for (holder, session) in holders.zip(sessions) {
            holder["session"] = session.as_ref().map_or(Value::Null, |session| {
                let process = match session.process {
                    ProcessStatus::Running => "running",
                    ProcessStatus::Ended => "ended",
                    _ => "unknown",
                };
                let last_renewal = session.last_renewal.map(|age| age.as_millis() as u64);
                let ttl = session.ttl.get().as_millis() as u64;
                json!({ "process": process, "last_renewal_ms": last_renewal, "ttl_ms": ttl })
            });
        }
        json
    }

    pub(crate) fn json(&self) -> Value {
        let participant = |participant: &Participant| {
            let mut json = json!({
                "node": participant.node,
                "owner": participant.owner,
                "shared": participant.shared,
            });
            if let Some(token) = participant.token {
                json["token"] = token.get().into();
            }
            if let Some(since) = participant.since {
                json["since"] = humantime::format_rfc3339_seconds(since).to_string().into();
            }
            json
        };
        match self {
            Self::Lock(view) => json!({
                "name": view.name,
                "table": view.table,
                "kind": if view.permits.is_some() { "semaphore" } else { "lock" },
                "permits": view.permits,
                "token": view.token.get(),
                "holders": view.holders.iter().map(participant).collect::<Vec<_>>(),
                "waiting": view.queue.iter().map(participant).collect::<Vec<_>>(),
            }),
            Self::Lease(view) => {
                let holder = json!({
                    "node": view.holder.name(),
                    "owner": view.holder.incarnation(),
                    "shared": false,
                    "token": view.token.get(),
                });
                let holders = if self.is_free() { vec![] } else { vec![holder] };
                json!({
                    "name": view.name,
                    "table": null,
                    "kind": "lease",
                    "permits": null,
                    "token": view.token.get(),
                    "holders": holders,
                    "waiting": [],
                })
            }
        }
    }
}

/// Returns an empty table for [`LockInfo::row`].
pub(crate) fn table() -> Table {
    Table::new(["LOCK", "KIND", "TOKEN", "HOLDERS", "WAITING"])
}

//! The section with the locks that are held.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::{
    ProcessStatus, Store,
    coordination::{
        LeaseState, Locks, Node,
        locks::{LockView, Participant},
        records,
    },
};
use leasehold_operations::{
    health::{
        Health, Section,
        times::{rounded, since},
    },
    node_name,
};

use super::read_each;
use crate::{
    commands::ui::{
        liveness::{Liveness, report_unknown},
        records::RecordCache,
    },
    exit::CliError,
    lock_reader::{LockInfo, LockReader, in_table},
};

pub(in crate::commands::ui) async fn read(store: &Store, cache: &RecordCache) -> Result<Section, CliError> {
    let mut section = Section::new("Locks", &["Lock", "State", "Kind", "Holders", "Waiting", "Token"]);
    let reader = LockReader::connect(store).await?;
    let locks = Locks::connect(store.clone(), Node::new(node_name::process())?).lazily().await?;
    // Returns a lock that is in use, and the name and the liveness of each holder.
    let with_holders = async |view: LockView, key: &str| {
        let mut holders = Vec::new();
        for holder in &view.holders {
            holders.push((holder.node.clone(), liveness(holder, &locks, store, cache).await?));
        }
        // A holder may have released the lock and ended its session since the first read.
        if holders.iter().any(|(_, liveness)| matches!(liveness, Liveness::Expired(_))) {
            cache.forget(key);
            let current = in_table(&locks, view.table.as_deref()).observe(&view.name).await?;
            let current = current.map(|view| view.holders).unwrap_or_default();
            holders.retain(|(node, _)| current.iter().any(|holder| holder.node == *node));
        }
        Ok::<_, leasehold::Error>((LockInfo::Lock(view), holders))
    };
    let read = async |name: &str| match (reader.read(None, name).await?, records::lock_key(name)) {
        (Some(LockInfo::Lock(view)), key) if !view.is_free() => with_holders(view, &key).await.map(Some),
        (Some(LockInfo::Lease(view)), key) if view.state == LeaseState::Held && !is_shard(name) => {
            let holder =
                (view.holder.name().to_owned(), Liveness::read(store, cache, &key, view.ttl.get()).await?);
            Ok(Some((LockInfo::Lease(view), vec![holder])))
        }
        _ => Ok(None),
    };
    let read_table = async |record: &str| {
        let (views, key) = (records::read_table_record(&locks, record).await?, records::lock_key(record));
        try_join_all(views.into_iter().map(|view| with_holders(view, &key))).await.map(Some)
    };
    let mut held = read_each(&mut section, cache, locks.names(), read).await?;
    held.extend(
        read_each(&mut section, cache, records::table_records(&locks), read_table)
            .await?
            .into_iter()
            .flatten(),
    );
    // The page shows only the first rows.
    held.sort_by_key(|(lock, _)| !matches!(lock, LockInfo::Lock(view) if !view.queue.is_empty()));
    for (lock, holders) in held {
        add_row(&mut section, &lock, &holders);
    }
    Ok(section)
}

/// Returns `true` for the lease of a shard, which has its own section.
fn is_shard(name: &str) -> bool {
    name.strip_prefix("shard-").is_some_and(|number| number.parse::<u32>().is_ok())
}

async fn liveness(
    holder: &Participant,
    locks: &Locks,
    store: &Store,
    cache: &RecordCache,
) -> leasehold::Result<Liveness> {
    match locks.session(holder).await? {
        Some(session) if session.process != ProcessStatus::Ended => {
            Liveness::read(store, cache, &records::session_key(&holder.session), session.ttl.get()).await
        }
        _ => Ok(Liveness::Expired(Duration::ZERO)),
    }
}

fn add_row(section: &mut Section, lock: &LockInfo, liveness: &[(String, Liveness)]) {
    let [name, kind, token, mut holders, waiting] = lock.row();
    if let LockInfo::Lock(view) = lock {
        let describe = |holder: &Participant| match holder.since {
            Some(time) => format!("{} for {}", holder.node, rounded(since(time))),
            None => holder.node.clone(),
        };
        holders = view.holders.iter().map(describe).collect::<Vec<_>>().join(", ");
    }
    let dead = liveness.iter().filter(|(_, liveness)| matches!(liveness, Liveness::Expired(_)));
    let dead: Vec<_> = dead.map(|(node, _)| node.as_str()).collect();
    let (health, state) = match dead[..] {
        [] if liveness.iter().any(|(_, liveness)| *liveness == Liveness::Unknown) => {
            report_unknown(section, &format!("The holder of “{name}”"))
        }
        [] => (Health::Good, "held"),
        _ => {
            let fact = format!("Lock “{name}” was abandoned by {}", dead.join(", "));
            (
                section.warning(fact, "its work may be unfinished; another process can acquire the lock"),
                "abandoned",
            )
        }
    };
    section.row(health, [name, state.to_owned(), kind, holders, waiting, token]);
}

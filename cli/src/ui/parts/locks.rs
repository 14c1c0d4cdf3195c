//! The section with the locks that are held.

use leasehold::{
    ProcessStatus, Store,
    coordination::{LeaseState, Locks, Node, locks::Participant},
};

use super::read_each;
use crate::{
    exit::CliError,
    health::{Health, Section, rounded, since},
    lock::{LockInfo, LockReader},
    node_name,
    ui::renewals::Renewals,
};

pub(in crate::ui) async fn read(store: &Store, renewals: &Renewals) -> Result<Section, CliError> {
    let mut section = Section::new("Locks", &["Lock", "State", "Kind", "Holders", "Waiting", "Token"]);
    let reader = LockReader::connect(store).await?;
    let locks = Locks::connect(store.clone(), Node::new(node_name::process())?).lazily().await?;
    // Returns a lock that is in use, and the names of its dead holders.
    let read = async |name: &str| {
        let Some(lock) = reader.read(name).await? else { return Ok(None) };
        let mut dead = Vec::new();
        match &lock {
            LockInfo::Lock(view) if !view.is_free() => {
                for holder in &view.holders {
                    if is_dead(holder, &locks, store, renewals).await? {
                        dead.push(holder.node.clone());
                    }
                }
                // A holder may have released the lock and ended its session since the first read.
                if !dead.is_empty() {
                    let holders = locks.observe(name).await?.map(|view| view.holders).unwrap_or_default();
                    dead.retain(|node| holders.iter().any(|holder| holder.node == *node));
                }
            }
            LockInfo::Lease(view) if view.state == LeaseState::Held && !is_shard(name) => {
                if renewals.silence(store, format!("_locks/{name}")).await? > view.ttl.get() {
                    dead.push(view.holder.name().to_owned());
                }
            }
            _ => return Ok(None),
        }
        Ok(Some((lock, dead)))
    };
    for (lock, dead) in read_each(&mut section, locks.names(), read).await? {
        add_row(&mut section, &lock, &dead);
    }
    Ok(section)
}

/// Returns `true` for the lease of a shard, which has its own section.
fn is_shard(name: &str) -> bool {
    name.strip_prefix("shard-").is_some_and(|number| number.parse::<u32>().is_ok())
}

async fn is_dead(
    holder: &Participant,
    locks: &Locks,
    store: &Store,
    renewals: &Renewals,
) -> leasehold::Result<bool> {
    let Some(session) = locks.session(holder).await? else { return Ok(true) };
    let silence = match session.last_renewal {
        Some(age) => age,
        None => renewals.silence(store, format!("_locks/.sessions/{}", holder.session)).await?,
    };
    Ok(session.process == ProcessStatus::Ended || silence > session.ttl.get())
}

fn add_row(section: &mut Section, lock: &LockInfo, dead: &[String]) {
    let [name, kind, token, mut holders, waiting] = lock.row();
    if let LockInfo::Lock(view) = lock {
        let describe = |holder: &Participant| match holder.since {
            Some(time) => format!("{} for {}", holder.node, rounded(since(time))),
            None => holder.node.clone(),
        };
        holders = view.holders.iter().map(describe).collect::<Vec<_>>().join(", ");
    }
    let (health, state) = match dead {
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

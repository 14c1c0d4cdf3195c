//! Finds the stores that `adopt` would take over from another clone.

use std::fs;

use leasehold::{
    ErrorKind, OpenStack, Stack, Store,
    layers::FollowerOrigin,
    safety::{FOLDER, Identity, MAX_DEPTH, Membership, Refusal, Role, find_record},
    store_url::StoreUrl,
};
use serde_json::Value;

use super::{
    members::inner_first,
    open,
    previous::{is_alias, is_lost, is_removed, is_wholly_lost},
};
use crate::{exit::CliError, output};

/// The record in which a cold store and its hot store have the name of the cold one.
const COLD_NAME: &str = "cold-store";

/// Returns the names of the stores that `stack` shares with the previous original.
///
/// Unless `is_forced`, fails if that original exists, or if nothing shows where it was.
pub(super) async fn check_shared(stack: &Stack, is_forced: bool) -> Result<Vec<String>, CliError> {
    let mut names = Vec::new();
    for combined in inner_first(stack) {
        let found = match first_role(combined).as_deref() {
            None => Vec::new(),
            Some("hot" | "home") if !combined.has_regions() => Box::pin(of_followers(combined)).await?,
            _ => Box::pin(of_peers(combined)).await?,
        };
        for shared in found {
            if !is_forced {
                shared.check(combined).await?;
            }
            if !names.contains(&shared.name) {
                names.push(shared.name);
            }
        }
    }
    Ok(names)
}

/// Refuses an original with a clone of its cold store or replica, while the previous one exists.
///
/// A tier run would move values to a place where the programs of the original do not find them. A
/// sync would replace the recorded name by which `adopt` recognises the clone. And the stack file
/// is probably for staging, so other commands would change the original by mistake.
pub(crate) async fn refuse_cloned_follower(stack: &Stack) -> Result<(), CliError> {
    for combined in led_by(stack, &["hot", "home"]) {
        let members = combined.members();
        for (_, member) in &members[1..] {
            // The work itself reports a store that has failed.
            let (Ok(leader), Ok(follower)) = (open(members[0].1).await, open(member).await) else { continue };
            if member.members().is_empty() {
                check_follower(&leader, &follower).await?;
            } else if members[0].1.has_copy().await.is_ok_and(|is_clone| !is_clone) {
                // The name of a combined store also changes with its settings, but its stores have
                // records of their origin.
                match member.check_originals_are_gone(&leader.to_string(), false).await {
                    Err(error) if error.kind() == ErrorKind::InvalidInput => return Err(error.into()),
                    _ => {}
                }
            }
        }
    }
    Ok(())
}

/// Works like [`refuse_cloned_follower`] for one pair of stores.
pub(crate) async fn check_follower(leader: &Store, follower: &Store) -> Result<(), CliError> {
    let Ok([of_leader, of_follower]) = recorded_names(follower).await else { return Ok(()) };
    let (None, Some(previous)) =
        (other_place(of_leader, leader).await, other_place(of_follower, follower).await)
    else {
        return Ok(());
    };
    // The name also changes if the store joins or leaves a combined store.
    let name = follower.to_string();
    if previous.split([' ', ',']).any(|part| part == name) {
        return Ok(());
    }
    // Unlike a replica, a cold store receives the only copy of a value.
    let is_cold = Membership::read(follower).await?.is_some_and(|member| *member.role() == Role::Cold);
    let is_gone = match is_cold {
        true => FollowerOrigin(follower).is_clone().await? != Some(true) && is_removed(&previous).await,
        false => is_lost(&previous).await,
    };
    if is_gone {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "{leader} uses {previous}, and {follower} is a clone of that, so nothing was moved or written; for \
         staging, name clones of all stores; after a move, see `leasehold adopt --help`"
    )))
}

/// Returns `true` if some stores of a route or of partitions are clones, and others are not.
pub(crate) async fn is_partial_clone(stack: &Stack) -> Result<bool, CliError> {
    Ok(stack.divides_keys() && !Box::pin(of_peers(stack)).await?.is_empty())
}

/// Returns `true` if all stores of a route or of partitions are clones.
pub(super) async fn is_full_clone(stack: &Stack) -> Result<bool, CliError> {
    Ok(stack.divides_keys() && Box::pin(find_originals(stack)).await?.0.is_empty())
}

/// Prints a line of the plan for each shared store.
pub(super) fn print_takeovers(shared: &[String]) -> Result<(), CliError> {
    for store in shared {
        output::print_line(&format!("plan: take over {store}, which then refuses the previous original"))?;
    }
    Ok(())
}

/// Records the names of the cold stores, so that later clones are compared with these.
pub(super) async fn record_cold_names(stack: &Stack) -> Result<(), CliError> {
    for tiered in led_by(stack, &["hot"]) {
        let (hot, cold) = (open(tiered.members()[0].1).await?, open(tiered.members()[1].1).await?);
        for store in [&hot, &cold] {
            store.put(find_record(store, COLD_NAME).await.0 + COLD_NAME, cold.to_string()).await?;
            store.flush().await?;
        }
    }
    Ok(())
}

/// Refuses to give an original `hot` store a `new` cold store, unless the previous one is lost.
pub(crate) async fn check_cold_is_lost(hot: &Store, new: Option<&Store>) -> Result<(), CliError> {
    let Some(record) = find_record(hot, COLD_NAME).await.1? else { return Ok(()) };
    let name = record.text().await?;
    if new.is_some_and(|new| new.to_string() == name)
        || Identity::is_clone(hot).await?
        || is_lost(&name).await
    {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "{hot} uses {name}, which still exists or cannot be checked, so nothing was changed; check both URLs, and \
         add --force only if that store is never used again"
    )))
}

/// Returns the refusal for a primary that lacks a write of a replica, unless both are clones.
pub(super) async fn find_later_write(
    opened: &OpenStack,
    shared: &[String],
    has_clone: bool,
) -> Result<Option<CliError>, CliError> {
    // A backup that was restored in place can look like the original.
    let is_in_place = shared.is_empty() && !has_clone;
    for mirror in &opened.mirrors {
        match mirror.check_has_writes_of(|replica| is_in_place || shared.iter().any(|it| it == replica)).await
        {
            Err(error) if Refusal::of(&error) == Some(Refusal::OldCopy) => {
                return Ok(Some(CliError::usage(format!(
                    "{}, so nothing was changed; to keep them, run `leasehold mirror restore` with a new primary, \
                     or use --accept-older to let a sync move them to the trash",
                    error.message()
                ))));
            }
            checked => checked?,
        }
    }
    Ok(None)
}

/// A store that is not known to be a clone, and is combined with one.
struct Shared {
    name: String,
    previous: Previous,
}

/// The store whose place a clone takes.
enum Previous {
    Named(String),
    /// The clone has its URL, as a restored backup does.
    Replaced,
    Unknown,
}

impl Shared {
    async fn check(&self, stack: &Stack) -> Result<(), CliError> {
        let own = open(stack).await.map(|store| store.to_string()).unwrap_or_default();
        let (reason, after_move) = match &self.previous {
            Previous::Replaced => return Ok(()),
            Previous::Named(previous) if is_wholly_lost(previous, &own).await => return Ok(()),
            Previous::Named(previous) => (
                format!("is shared with {previous}, which still exists or cannot be checked"),
                "rename the previous store first, or use --force, and keep it until `leasehold check` succeeds",
            ),
            Previous::Unknown => {
                ("is not known to be a clone, unlike another store of the stack".to_owned(), "use --force")
            }
        };
        Err(CliError::usage(format!(
            "{} {reason}, and a takeover would stop the original, so nothing was changed; for a second store, \
             such as staging, write the URL of a clone in its place, made after a `leasehold maintain` of \
             the original; after a move or a restore, {after_move}",
            self.name
        )))
    }
}

/// Compares a hot store or a primary and its other stores with the names that those have recorded.
async fn of_followers(stack: &Stack) -> Result<Vec<Shared>, CliError> {
    let (mut stores, mut found) = (Vec::new(), Vec::new());
    for (_, member) in stack.members() {
        // Stores of different clones do not open together. The check is repeated when they do.
        let Ok(store) = open(member).await else { return Ok(found) };
        stores.push(store);
    }
    let Some((leader, followers)) = stores.split_first() else { return Ok(found) };
    let is_clone = Identity::is_clone(leader).await?;
    // The original may have been renamed after its last sync or run.
    let mut renamed = Identity::name_of_original(leader).await?.filter(|_| is_clone);
    if let Some(name) = &renamed
        && is_lost(name).await
    {
        renamed = None;
    }
    for (follower, (_, member)) in followers.iter().zip(&stack.members()[1..]) {
        let [of_leader, mut of_follower] = recorded_names(follower).await?;
        // The name of a combined store changes with its stores, which know if they are clones.
        if is_clone && !member.members().is_empty() && !Box::pin(member.has_copy()).await? {
            of_follower = None;
        }
        let of_leader = of_leader.map(|name| renamed.clone().unwrap_or(name));
        let is_recorded = of_leader.is_some();
        let (shared, previous) =
            match (other_place(of_leader, leader).await, other_place(of_follower, follower).await) {
                (Some(previous), None) => (follower, Previous::Named(previous)),
                (Some(previous), Some(former)) if is_renamed(follower, &former, &previous).await? => {
                    (follower, Previous::Named(previous))
                }
                (None, Some(previous)) => (leader, Previous::Named(previous)),
                (None, None) if is_clone && is_recorded => (follower, Previous::Replaced),
                (None, None) if is_clone => (follower, Previous::Unknown),
                _ => continue,
            };
        found.push(Shared { name: shared.to_string(), previous });
    }
    Ok(found)
}

/// Returns `true` if `follower` may be the store that `leader` still uses under a `former` name.
async fn is_renamed(follower: &Store, former: &str, leader: &str) -> Result<bool, CliError> {
    let is_served =
        [former, &follower.to_string()].iter().any(|it| StoreUrl(it).scheme() == Some("leasehold"));
    Ok(FollowerOrigin(follower).is_clone().await? != Some(true)
        && (is_served || is_lost(former).await)
        && !is_lost(leader).await)
}

/// Returns the originals among the stores to which callers write, if another of these is a clone.
async fn of_peers(stack: &Stack) -> Result<Vec<Shared>, CliError> {
    let (originals, has_clone) = find_originals(stack).await?;
    Ok(if has_clone { originals } else { Vec::new() })
}

/// Returns the stores that decide keys and are no clones, and whether any other one is a clone.
async fn find_originals(stack: &Stack) -> Result<(Vec<Shared>, bool), CliError> {
    let (mut originals, mut has_clone, mut remaining) = (Vec::new(), false, vec![stack]);
    while let Some(stack) = remaining.pop() {
        let members = stack.members_in_use().await.into_iter();
        match first_role(stack).as_deref() {
            None => match open(stack).await? {
                store if Identity::is_clone(&store).await? => has_clone = true,
                store => originals.push(Shared { name: store.to_string(), previous: Previous::Unknown }),
            },
            Some("hot" | "home") if !stack.has_regions() => remaining.extend(members.take(1)),
            Some(_) => remaining.extend(members.rev()),
        }
    }
    Ok((originals, has_clone))
}

/// Returns the names that the hot store or primary, and `follower` itself, had in the last run or
/// sync.
async fn recorded_names(follower: &Store) -> Result<[Option<String>; 2], CliError> {
    let mut names = [None, None];
    for (name, record) in names.iter_mut().zip(["hot-store", COLD_NAME]) {
        if let Some(record) = find_record(follower, record).await.1? {
            *name = Some(record.text().await?);
        }
    }
    // The records of a mirror are one folder deeper for each combined store in it.
    for depth in (0..MAX_DEPTH).filter(|_| names == [None, None]) {
        if let Some(record) = find_record(follower, &(FOLDER.repeat(depth) + "copy-of-home")).await.1? {
            let record: Value = record.json().await?;
            return Ok(["address", "replica_address"].map(|field| record[field].as_str().map(str::to_owned)));
        }
    }
    Ok(names)
}

/// Returns the `recorded` name, unless it names `store`, also with other paths or host names.
async fn other_place(recorded: Option<String>, store: &Store) -> Option<String> {
    let name = recorded.filter(|name| with_real_paths(name) != with_real_paths(&store.to_string()))?;
    (!Box::pin(is_alias(&name, store)).await).then_some(name)
}

/// Resolves the symbolic links and dots in each path of the name of a store.
fn with_real_paths(name: &str) -> String {
    let starts = ["fs:", "sqlite:"].map(|scheme| name.find(scheme).map(|start| start + scheme.len()));
    let Some(start) = starts.into_iter().flatten().min() else { return name.to_owned() };
    let (before, text) = name.split_at(start);
    // A namespace or further stores can follow the path, which can contain spaces.
    let ends = text.match_indices([' ', ',', '/']).map(|(end, _)| end).chain([text.len()]);
    let found = ends.rev().find_map(|end| Some((fs::canonicalize(&text[..end]).ok()?, end)));
    let (path, end) = found.unwrap_or_default();
    format!("{before}{}{}", path.display(), with_real_paths(&text[end..]))
}

/// Returns the combined stores in `stack` whose first store has one of these `roles`.
fn led_by<'a>(stack: &'a Stack, roles: &[&str]) -> Vec<&'a Stack> {
    let mut stacks = inner_first(stack);
    stacks.retain(|stack| {
        !stack.has_regions() && first_role(stack).is_some_and(|role| roles.contains(&&*role))
    });
    stacks
}

fn first_role(stack: &Stack) -> Option<String> {
    stack.members().into_iter().next().map(|(role, _)| role)
}

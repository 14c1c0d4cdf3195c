//! Finds a store of a route that has gone back in time.
//!
//! No background work connects the stores of a route. So `maintain` and `snapshot create` let each
//! store make a checkpoint in the next one. A route inside another combined store has its guards.

use leasehold::{
    Stack, Store,
    safety::{Gate, GateOptions, Membership, Refusal},
};

use crate::exit::{CliError, EXIT_FAILED};

/// A store of a route, and the store that knows its last checkpoint.
struct Pair {
    store: Store,
    witness: Store,
    /// The name of the deletion guard. It changes with the route.
    name: String,
}

/// Fails if a store of the route is older than its last checkpoint. Writes nothing.
pub(crate) async fn check_ages(stack: &Stack) -> Result<(), CliError> {
    for Pair { store, witness, name } in pairs(stack).await {
        // A backup from before the first checkpoint has no id, so it looks like another store.
        if let Err(error) = Gate::check_age(&store, &witness, &name).await
            && matches!(Refusal::of(&error), Some(Refusal::OldCopy | Refusal::Foreign))
        {
            let message = format!(
                "{store} is older than the other stores of its route, and lacks later writes; if the current store \
                 exists, use its URL; otherwise recover it from its replicas or cold store, if any, as the runbook \
                 describes, run `leasehold adopt --accept-older`, and restore its missing keys from a snapshot"
            );
            return Err(CliError::new(EXIT_FAILED, message));
        }
    }
    Ok(())
}

/// Works like [`check_ages`], and then makes all existing backups of the stores recognisable.
pub(crate) async fn checkpoint(stack: &Stack) -> Result<(), CliError> {
    check_ages(stack).await?;
    // A clone must not make the stores of its original look old.
    if stack.is_route() && stack.has_copy().await.is_ok_and(|has_clone| !has_clone) {
        for Pair { store, witness, name } in pairs(stack).await {
            // A store can be read-only or down, and the next run tries again.
            _ = Gate::open(&store, &witness, &name, GateOptions::default()).await;
        }
    }
    Ok(())
}

/// Makes the present state of each store the current one.
pub(crate) async fn accept_ages(stack: &Stack) -> Result<(), CliError> {
    for Pair { store, witness, name } in pairs(stack).await {
        Gate::replace_decider(&store, &witness, &name, GateOptions::default()).await?;
    }
    Ok(())
}

/// Leaves out the stores that have failed, because the keys of the others stay available.
async fn pairs(stack: &Stack) -> Vec<Pair> {
    let (mut pairs, mut routes) = (Vec::new(), vec![stack]);
    while let Some(route) = routes.pop() {
        let members = Vec::from_iter(
            route.members().into_iter().map(|(_, member)| member).filter(|_| route.is_route()),
        );
        for (index, member) in members.iter().enumerate() {
            if member.is_route() {
                routes.push(member);
            } else if let Ok(store) = member.open_as_member().await.map(|opened| opened.store)
                && let Ok(witness) = members[(index + 1) % members.len()].open_as_member().await
                && let Ok(Some(record)) = Membership::read(&store).await
                && [&store, &witness.store].iter().all(|store| !store.capabilities().is_volatile())
            {
                let name = format!("route-{}-{}", record.id(), record.role()).replace(' ', "-");
                pairs.push(Pair { store, witness: witness.store, name });
            }
        }
    }
    pairs
}

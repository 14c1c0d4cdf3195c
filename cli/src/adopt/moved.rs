//! The steps after `tier move`, `routes change` and `detach`, which give a store another name.

use leasehold::{Stack, log::Log, safety::Membership};

use super::previous::is_named;
use crate::{exit::CliError, log::adopt_blocks_if, output};

/// Lets the other stores of `stack` follow it. The store `previous` was its original.
pub(crate) async fn follow_move(stack: &Stack, previous: &str) -> Result<(), CliError> {
    let store = stack.open_as_member().await?.store;
    if let Ok(Some(member)) = Membership::read(&store).await
        && member.is_current()
    {
        output::print_error(&format!(
            "warning: the store is {member}, and a recovery looks for it at its previous place; before you remove \
             that store, run `leasehold maintain` with the outermost stack file"
        ));
        return Ok(());
    }
    let was_owner = async |log: &Log, owner: Option<&str>| {
        owner.is_some_and(|owner| is_named(owner, previous)) && log.check_age_of_blocks().await.is_ok()
    };
    Ok(Box::pin(adopt_blocks_if(&store, was_owner)).await?)
}

//! Adds the addresses of the members to the map that the follower has read.

use std::collections::HashMap;

use futures_util::{StreamExt, stream};
use leasehold_core::BoxStream;
use tokio::sync::watch;

use super::node::{ShardNode, owner_of_member};
use crate::{
    membership::MemberState,
    shards::{
        map::ShardMap,
        routes::{Peer, Routes},
    },
};

/// Returns the routes of each map.
pub(super) fn follow(node: &ShardNode) -> BoxStream<'_, Routes> {
    let mut maps = node.map.subscribe();
    maps.mark_changed();
    let next = move |(mut maps, is_complete): (watch::Receiver<Option<ShardMap>>, bool)| async move {
        tokio::select! {
            biased;
            changed = maps.changed() => changed.ok()?,
            () = node.store().environment().clock.sleep(node.ttl.renewal()), if !is_complete => {}
            // If all other nodes die, no leader is left to remove them from the map.
            () = node.store().environment().clock.sleep(node.ttl.get()), if node.is_observer => {}
        }
        let Some(map) = maps.borrow_and_update().clone() else { return Some((Routes::new(), (maps, true))) };
        let owned = map.shards().iter().filter(|shard| shard.owner().is_some()).count();
        if node.is_observer || known_routes(node, &map).len() < owned {
            // After an error, the last list is the best that is known.
            let _ = node.members.list().await;
        }
        let routes = known_routes(node, &map);
        let is_complete = routes.len() == owned;
        Some((routes, (maps, is_complete)))
    };
    stream::unfold((maps, true), next).boxed()
}

/// Returns the routes to the owners that were in the last list of the members.
fn known_routes(node: &ShardNode, map: &ShardMap) -> Routes {
    let members = node.members.last_view().0.members;
    let members = members.iter().filter(|it| !node.is_observer || it.state != MemberState::Dead);
    let peers: HashMap<_, _> = members.filter_map(|it| Some((owner_of_member(it)?, Peer::of(it)))).collect();
    map.shards().iter().filter_map(|shard| Some((shard.id(), peers.get(shard.owner()?)?.clone()))).collect()
}

//! Changes which store has which keys.

use futures_util::future::join_all;
use leasehold_composites::{RouteChange, RoutePlan, RouteStats};
use leasehold_core::{
    Result, Store, async_trait,
    safety::Kind,
    safety::{Identity, MissingKey},
};
use leasehold_stack::{Job, Stack, check_job, exposes, refuse_plain_text};
use serde_json::json;

use crate::{
    Context, Emit, Mode, Operation, Plan, Progress, Report, Summary, explain,
    logs::recovered::adopt_all_blocks,
    migrate::refuse_live_holder,
    mirror::sync::sync_mirrors,
    stores::roles::{refuse_read_only, refuse_released},
    text::{size, values},
};

/// The operation of `leasehold routes change`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct ChangeRoute {
    pub old: String,
    pub new: String,
}

/// The plan of [`ChangeRoute`].
pub struct RouteChangePlan {
    new: Stack,
    change: RouteChange,
}

/// The result of [`ChangeRoute`].
#[derive(Debug)]
pub struct ChangedRoute {
    /// The values that had to move.
    pub plan: RoutePlan,
    /// The values that were moved.
    pub stats: RouteStats,
}

#[async_trait(?Send)]
impl Operation for ChangeRoute {
    type Plan = RouteChangePlan;

    async fn plan(self, cx: &Context) -> Result<RouteChangePlan> {
        let (old, new) = (Stack::from_url(&self.old)?, Stack::from_url(&self.new)?);
        refuse_read_only(cx, &old).and(refuse_read_only(cx, &new))?;
        if let Some(store) = newly_exposing_store(&old, &new).await {
            return Err(refuse_plain_text(store));
        }
        check_job(&old, Job::Move).await?;
        let change = old.plan_route_change(&new, cx.is_dry_run()).await?;
        if change.planned().is_done && old.members().is_empty() {
            refuse_released(&old.open_as_member().await?.store).await?;
        }
        // Once a change has begun, the old route does not open any more.
        if !change.planned().is_done
            && let Ok(opened) = old.without_writes().open_as_member().await
        {
            refuse_live_holder(cx, &opened.store, "nothing is moved").await?;
        }
        Ok(RouteChangePlan { new, change })
    }
}

/// Returns a store of `new` that has a bare URL, if encrypted values of `old` can move into it.
async fn newly_exposing_store<'s>(old: &'s Stack, new: &'s Stack) -> Option<&'s Stack> {
    fn stores(stack: &Stack) -> Vec<(String, &Stack)> {
        let is_route = stack.kind() == Some(Kind::Route) && !stack.has_own_encryption();
        if is_route { stack.members() } else { vec![(String::new(), stack)] }
    }
    let (before, after) = (stores(old), stores(new));
    // The last store gains or loses the keys of each other pattern that changes.
    let changing = |own: &[(String, &'s Stack)], others: &[(String, &Stack)]| -> Vec<&'s Stack> {
        let stays = |(patterns, store): &(String, &Stack)| {
            let is_same = |it: &Stack| it.stores() == store.stores() && it.encrypts() == store.encrypts();
            others.iter().any(|(other_patterns, other)| other_patterns == patterns && is_same(other))
        };
        let is_last = |index| index + 1 == own.len();
        own.iter()
            .enumerate()
            .filter(|(index, it)| is_last(*index) || !stays(it))
            .map(|(_, it)| it.1)
            .collect()
    };
    let sources = changing(&before, &after);
    for to in changing(&after, &before) {
        if join_all(sources.iter().map(|from| exposes(from, to))).await.contains(&true) {
            return Some(to);
        }
    }
    None
}

#[async_trait(?Send)]
impl Plan for RouteChangePlan {
    type Report = ChangedRoute;

    fn steps(&self, mode: Mode) -> Vec<String> {
        let (plan, will) = (self.change.planned(), mode.pick("will", "would"));
        if plan.is_done {
            return vec!["nothing to do: the stores have the new route already".to_owned()];
        }
        let (moved, size) = (values(plan.values), size(plan.bytes));
        let mut steps = vec![format!("{will} copy {moved} ({size}), and delete each from its former store")];
        if plan.revealed > 0 {
            steps.push(format!("{will} show {} that the old route does not", values(plan.revealed)));
        }
        if plan.hidden > 0 {
            steps.push(format!("{will} leave {} that neither route shows", values(plan.hidden)));
        }
        steps
    }

    async fn execute(self, cx: &Context, emit: Emit<'_, ChangedRoute>) -> Result<()> {
        let Self { new, change } = self;
        let (plan, mut stats) = (change.planned(), RouteStats::default());
        if !cx.is_dry_run() {
            let done = || change.progress().copied + change.progress().deleted;
            stats = cx.track(change.apply(), || Progress::Keys(done(), "values copied or deleted")).await?;
            if !plan.is_done {
                let store = new.open_as_member().await?.store;
                renew_origin(&store).await?;
                adopt_all_blocks(cx, &store).await?;
            }
        }
        // The replicas of the former stores have lost the moved values.
        if stats.copied > 0
            && let Err(error) = sync_mirrors(cx, &new).await
        {
            cx.warn(&format!(
                "replicas can lack the moved values, so run `leasehold maintain` with the new stack file: {}",
                explain(&error)
            ));
        }
        emit(ChangedRoute { plan, stats });
        Ok(())
    }
}

impl Report for ChangedRoute {
    fn summary(&self, mode: Mode) -> Summary {
        let Self { plan, stats } = self;
        let json = json!({
            "values": plan.values,
            "bytes": plan.bytes,
            "revealed": plan.revealed,
            "hidden": plan.hidden,
            "copied": stats.copied,
            "deleted": stats.deleted,
            "dry_run": mode.is_dry_run(),
        });
        let has_changed = !mode.is_dry_run() && !plan.is_done;
        let (copied, deleted) = (values(stats.copied), values(stats.deleted));
        Summary::new(json)
            .line_if(has_changed, format!("copied {copied}, and deleted {deleted} from former stores"))
            .line_if(has_changed, "the route has changed; start the processes with the new stack file")
    }
}

/// Adopts `store` if only the change of its route has made it look like a clone.
///
/// A route and a single store have separate records. If a route is joined again, the old record
/// of the single store can be from before a move to another disk, or have a replaced key.
async fn renew_origin(store: &Store) -> Result<()> {
    if Identity::is_clone(store).await.unwrap_or_else(|error| MissingKey::of(&error).is_some()) {
        Identity::adopt(store).await?;
    }
    Ok(())
}

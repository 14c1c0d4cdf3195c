//! Changes which store has which keys.

use leasehold_composites::{RouteChange, RoutePlan, RouteStats};
use leasehold_core::{
    Result, Store, async_trait,
    safety::{Identity, MissingKey},
};
use leasehold_stack::{Job, Stack, check_job};
use serde_json::json;

use crate::{
    Context, Emit, Mode, Operation, Plan, Progress, Report, Summary, explain,
    logs::recovered::adopt_all_blocks,
    mirror::sync::sync_mirrors,
    stores::roles::refuse_released,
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
        if old.encrypts() && !new.encrypts() {
            cx.warn("the old stack is encrypted, and the new one stores values as plain text");
        }
        check_job(&old, Job::Move).await?;
        let change = old.plan_route_change(&new, cx.is_dry_run()).await?;
        if change.planned().is_done && old.members().is_empty() {
            refuse_released(&old.open_as_member().await?.store).await?;
        }
        Ok(RouteChangePlan { new, change })
    }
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

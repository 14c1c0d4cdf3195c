//! Makes a clone or a former underlying store independent.

use leasehold_composites::{TierChange, TierChangeReport, Tiered, check_detach, detach};
use leasehold_core::{
    Error, Result, Store, async_trait,
    safety::{Identity, Kind},
};
use leasehold_stack::{Stack, has_clone};
use serde_json::json;

use crate::{
    Context, Emit, Mode, Operation, Plan, Progress, Report, Severity, Summary,
    ids::{SkipIds, mark_as_restored},
    logs::recovered::{adopt_all_blocks, check_all_logs},
    recovery::{check_can_change_owner, references::refuse_shared_blocks, refuse_empty},
    stores::{
        open::open_as_member,
        roles::hidden_member,
        shape::divides_keys,
        standing::{Answer, StoredRole, any_clone, is_clone, is_member},
    },
    text::{size, values},
};

/// The operation of `leasehold detach`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct Detach {
    pub url: String,
    pub force: bool,
    pub skip_ids: SkipIds,
}

/// The plan of [`Detach`].
pub struct DetachPlan {
    stack: Stack,
    /// The stack that programs use afterwards.
    rest: Stack,
    store: Store,
    way: Way,
    /// The underlying stores that become originals together.
    cloned_members: Vec<Store>,
    is_clone: bool,
    skip_ids: Option<SkipIds>,
    report: Detached,
}

/// The way in which a store becomes independent.
enum Way {
    FetchColdValues(Box<TierChange>),
    EndMembership,
    NewIdentity,
}

/// The result of [`Detach`].
#[derive(Debug)]
pub struct Detached {
    /// The name of the independent store.
    pub store: String,
    /// The values that it receives from the cold store.
    pub fetched: TierChangeReport,
    may_share_members: bool,
}

#[async_trait(?Send)]
impl Operation for Detach {
    type Plan = DetachPlan;

    async fn plan(self, cx: &Context) -> Result<DetachPlan> {
        let stack = Stack::from_url(&self.url)?;
        check_can_change_owner(cx, &stack).await?;
        let (members, hidden) = (stack.members(), hidden_member(&stack).await);
        let (member, cold, cloned_members) = match stack.kind() {
            _ if hidden.is_some() => (hidden.as_ref(), None, Vec::new()),
            // The outermost membership ends first, because it is recorded in the combined store.
            _ if members.is_empty() || is_outer_member(&stack).await => (None, None, Vec::new()),
            Some(Kind::Tiered) => {
                (Some(members[0].1), Some(open_as_member(cx, members[1].1).await?), Vec::new())
            }
            Some(Kind::Mirror) => (Some(members[0].1), None, Vec::new()),
            _ => (None, None, members_of_full_clone(cx, &stack).await?),
        };
        let detached = member.unwrap_or(&stack);
        refuse_empty(cx, detached).await?;
        refuse_shared_blocks(cx, &stack).await?;
        let store = open_as_member(cx, detached).await?;
        let (way, fetched) = match (has_left(detached, &store).await?, cold) {
            (_, Some(cold)) => {
                let fetch = Box::new(TierChange::detach(Tiered::new(store.clone(), cold)));
                let fetched =
                    cx.track(fetch.plan(), || Progress::Text("counting the cold values".into())).await?;
                (Way::FetchColdValues(fetch), fetched)
            }
            (true, None) => (Way::NewIdentity, TierChangeReport::default()),
            (false, None) => {
                check_detach(&store).await.map(|()| (Way::EndMembership, TierChangeReport::default()))?
            }
        };
        // A route of SQLite files cannot recognise a clone as a whole, but each file can. In doubt,
        // the ids are raised.
        let is_clone = any_clone(&stack).await.if_unknown(true);
        if !(self.force || divides_keys(detached) && has_clone(detached).await?) {
            refuse_original(&store).await?;
        }
        let may_share_members = !detached.members().is_empty() && cloned_members.is_empty();
        let report = Detached { store: store.to_string(), fetched, may_share_members };
        let rest = member.map_or_else(|| stack.clone(), |member| stack.with_member_alone(member));
        let skip_ids = self.skip_ids.if_needed(is_clone);
        Ok(DetachPlan { stack, rest, store, way, cloned_members, is_clone, skip_ids, report })
    }
}

#[async_trait(?Send)]
impl Plan for DetachPlan {
    type Report = Detached;

    fn steps(&self, _: Mode) -> Vec<String> {
        let TierChangeReport { copied, copied_bytes, .. } = self.report.fetched;
        let fetch = format!("plan: copy {} ({}) from the cold store", values(copied), size(copied_bytes));
        let mut steps = Vec::from_iter((copied > 0).then_some(fetch));
        steps.push(format!("plan: make {} independent", self.store));
        steps.extend(self.skip_ids.and_then(SkipIds::step));
        steps
    }

    async fn execute(self, cx: &Context, emit: Emit<'_, Detached>) -> Result<()> {
        if cx.is_dry_run() {
            emit(self.report);
            return Ok(());
        }
        // The ids come first, because a second run after an interruption may find no clone.
        if let Some(skip_ids) = self.skip_ids {
            let needs_cold_store = matches!(self.way, Way::FetchColdValues(_));
            skip_ids.raise_in(cx, if needs_cold_store { &self.stack } else { &self.rest }).await?;
        }
        match &self.way {
            Way::FetchColdValues(fetch) => {
                let total = values(self.report.fetched.copied);
                let progress = || Progress::Text(format!("copied {} of {total}", fetch.progress().copied));
                cx.track(fetch.apply(), progress).await?;
            }
            Way::EndMembership => detach(&self.store).await?,
            Way::NewIdentity => _ = Identity::detach(&self.store).await?,
        }
        for member in &self.cloned_members {
            Identity::adopt(member).await?;
        }
        emit(self.report);
        // A namespace has an identity of its own.
        let whole = open_as_member(cx, &self.rest).await?;
        if is_clone(&whole).await.if_unknown(false) {
            Identity::detach(&whole).await?;
        }
        match self.is_clone {
            true => mark_as_restored(&whole).await?,
            false => adopt_all_blocks(cx, &whole).await?,
        }
        check_all_logs(cx, &whole).await
    }
}

impl Report for Detached {
    fn summary(&self, mode: Mode) -> Summary {
        let json = json!({
            "store": self.store,
            "copied": self.fetched.copied,
            "copied_bytes": self.fetched.copied_bytes,
            "dry_run": mode.is_dry_run(),
        });
        let done = format!("done: use {} alone from now on, with the same layers", self.store);
        Summary::new(json).line(mode.pick(&*done, "nothing was changed")).message_if(
            self.may_share_members,
            Severity::Note,
            "that store combines others; if it shares one of them, also detach its own stack file",
        )
    }
}

/// Returns `true` if a role has ended whose record is below the layer `encrypt`, and so unreadable.
async fn has_left(stack: &Stack, store: &Store) -> Result<bool> {
    Ok(is_member(store).await == Answer::Unknown
        && StoredRole::find(stack).await?.membership?.is_some_and(|it| !it.is_current() && !it.is_replaced()))
}

/// Refuses an original that other stores or snapshots know.
///
/// A stack file for staging may name it by mistake.
async fn refuse_original(store: &Store) -> Result<()> {
    let identity = Identity::read(store).await?;
    if identity.is_of_clone()
        || identity.id().is_none()
            && !identity.is_original()
            && !leasehold_composites::is_member(store).await?
    {
        return Ok(());
    }
    Err(Error::invalid_input(format!(
        "{store} is not known to be a clone, so programs may use it, and nothing was changed; write the URL of \
         the clone in its place, or use --force if this very store must leave its replicas or its cold store for good"
    )))
}

/// Returns the underlying stores of a route or of partitions. Fails unless each one is a clone.
async fn members_of_full_clone(cx: &Context, stack: &Stack) -> Result<Vec<Store>> {
    let mut clones = Vec::new();
    for (_, member) in stack.members() {
        let store = open_as_member(cx, member).await?;
        if stack.kind() == Some(Kind::Regions)
            || !member.members().is_empty()
            || !Identity::is_clone(&store).await?
        {
            return Err(Error::invalid_input(format!(
                "{store} is combined or is no clone, so the original may use it, and nothing was changed; for \
                 staging, name clones of all stores and run `leasehold adopt`, or restore a snapshot"
            )));
        }
        clones.push(store);
    }
    Ok(clones)
}

/// Returns `true` if the combined store opens, and is itself part of another one.
async fn is_outer_member(stack: &Stack) -> bool {
    let Ok(opened) = stack.open_as_member().await else { return false };
    is_member(&opened.store).await.if_unknown(false)
}

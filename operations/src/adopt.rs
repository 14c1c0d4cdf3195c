//! Makes a clone of a store the original.

mod members;
mod older;

use leasehold_composites::MoveOptions;
use leasehold_core::{Result, async_trait, safety::Identity};
use leasehold_log::Log;
use leasehold_snapshots::SnapshotRepository;
use leasehold_stack::{OpenStack, Stack};
use serde_json::json;

use self::{
    members::{accept_mixed_clones, own_stores, refuse_underlying_store, shared_stores},
    older::{check_is_older, sync_older},
};
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Severity, Summary,
    ids::SkipIds,
    logs::recovered::check_all_logs,
    recovery::{check_can_change_owner, references::References},
    stores::roles::{check_has_all_replicas, counts_as_clone},
};

/// The operation of `leasehold adopt`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct Adopt {
    pub url: String,
    pub accept_older: bool,
    pub force: bool,
    pub skip_ids: SkipIds,
}

/// The stores that an adoption changes.
#[derive(Debug, Default)]
pub struct Adoption {
    /// The names of the stores that are clones.
    pub clones: Vec<String>,
    /// The names of the other stores, which refuse the jobs of the previous original afterwards.
    pub shared: Vec<String>,
    /// Whether the ids stay, because the store is an original that was not set back.
    pub keeps_ids: bool,
    store: String,
    accepts_older: bool,
}

/// The plan of [`Adopt`].
pub struct AdoptPlan {
    request: Adopt,
    adoption: Adoption,
    /// `None` for stores of different clones, which do not open together yet.
    takeover: Option<Takeover>,
}

struct Takeover {
    stack: Stack,
    opened: OpenStack,
    references: References,
    /// Whether a shared store has seen a later state.
    is_older: bool,
    /// `None` for an original that was not set back.
    skip_ids: Option<SkipIds>,
}

#[async_trait(?Send)]
impl Operation for Adopt {
    type Plan = AdoptPlan;

    async fn plan(self, cx: &Context) -> Result<AdoptPlan> {
        let stack = Stack::from_url(&self.url)?;
        check_can_change_owner(cx, &stack).await?;
        if !self.force {
            check_has_all_replicas(&stack).await?;
        }
        if self.accept_older && accept_mixed_clones(cx, &stack, self.force, Mode::DryRun).await? {
            let adoption = Adoption { accepts_older: true, ..Adoption::default() };
            return Ok(AdoptPlan { request: self, adoption, takeover: None });
        }
        self.plan_takeover(cx, stack).await
    }
}

impl Adopt {
    /// Plans the adoption of stores that open together.
    async fn plan_takeover(self, cx: &Context, stack: Stack) -> Result<AdoptPlan> {
        let accepts_older = self.accept_older;
        let opened = cx.register_complete(stack.open_as_member().await?)?;
        refuse_underlying_store(cx, &stack, &opened.store).await?;
        // This reports a missing layer, before a later check advises a flag that would not help.
        Identity::read(&opened.store).await?;
        let references = References::find(cx, &opened.store).await?;
        let is_older = check_is_older(&opened, &references.logs, accepts_older).await?;
        let mut clones = Vec::new();
        for store in own_stores(cx, &stack).await? {
            clones.extend(Identity::read(&store).await?.is_of_clone().then(|| store.to_string()));
        }
        if clones.is_empty()
            && (!references.cloned_origins.is_empty() || counts_as_clone(&stack, &opened.store).await?)
        {
            clones.push(opened.store.to_string());
        }
        let shared = if clones.is_empty() { Vec::new() } else { shared_stores(cx, &stack).await? };
        let skip_ids = self.skip_ids.if_needed(!clones.is_empty() || accepts_older);
        let adoption = Adoption {
            clones,
            shared,
            store: opened.store.to_string(),
            accepts_older,
            keeps_ids: skip_ids.is_none(),
        };
        let takeover = Some(Takeover { stack, opened, references, is_older, skip_ids });
        Ok(AdoptPlan { request: self, adoption, takeover })
    }
}

#[async_trait(?Send)]
impl Plan for AdoptPlan {
    type Report = Adoption;

    fn steps(&self, _: Mode) -> Vec<String> {
        let Some(Takeover { references, is_older, skip_ids, .. }) = &self.takeover else {
            let combine =
                "plan: combine stores of different clones, and take over the stores that they share";
            return [combine.to_owned()].into_iter().chain(self.request.skip_ids.step()).collect();
        };
        let Adoption { clones, shared, .. } = &self.adoption;
        let mut steps =
            Vec::from_iter(clones.iter().map(|it| format!("plan: make the clone {it} the original")));
        for store in shared {
            steps.push(format!(
                "plan: take over {store}, which then refuses the jobs of the previous original"
            ));
        }
        for log in &references.logs {
            steps.push(format!("plan: take over the block stores of the log {:?}", log.name()));
        }
        if *is_older {
            steps
                .push("plan: delete the values of the later syncs or runs after the grace period".to_owned());
        }
        steps.extend(skip_ids.and_then(SkipIds::step));
        steps
    }

    async fn execute(mut self, cx: &Context, emit: Emit<'_, Adoption>) -> Result<()> {
        if self.takeover.is_none() && !cx.is_dry_run() {
            let stack = Stack::from_url(&self.request.url)?;
            accept_mixed_clones(cx, &stack, self.request.force, Mode::Write).await?;
            self = self.request.plan_takeover(cx, stack).await?;
        }
        if let Some(takeover) = self.takeover.filter(|_| !cx.is_dry_run()) {
            takeover.apply(cx, self.adoption.accepts_older).await?;
        }
        emit(self.adoption);
        Ok(())
    }
}

impl Report for Adoption {
    fn summary(&self, mode: Mode) -> Summary {
        let Self { clones, shared, store, accepts_older, keeps_ids } = self;
        let json = json!({"copies": clones, "shared": shared, "is_older": accepts_older, "dry_run": mode.is_dry_run()});
        Summary::new(json).line(mode.pick(&*format!("done: {store} is the original"), "nothing was changed")).message_if(
            *keeps_ids,
            Severity::Hint,
            "the store is not known to be a clone, so its ids stay; if it was set back, add --accept-older",
        )
    }
}

impl Takeover {
    async fn apply(&self, cx: &Context, accepts_older: bool) -> Result<()> {
        let Self { stack, opened, references, .. } = self;
        let skip_ids = self.skip_ids.unwrap_or(SkipIds::NONE);
        // The ids come first, because a second run after an interruption may find no clone, and
        // raise none. With `accepts_older`, each run raises them.
        if !accepts_older {
            skip_ids.raise(cx, &opened.store).await?;
        }
        // After the next step, nothing shows that the store was a clone.
        SnapshotRepository::record_adoption(&opened.store).await?;
        for store in own_stores(cx, stack).await? {
            if Identity::is_clone(&store).await? {
                Identity::adopt(&store).await?;
            }
        }
        for origin in &references.cloned_origins {
            origin.record().await?;
        }
        take_over(opened, &references.logs, accepts_older).await?;
        Identity::adopt(&opened.store).await?;
        if accepts_older {
            sync_older(cx, stack, skip_ids).await?;
        }
        check_all_logs(cx, &opened.store).await
    }
}

/// Makes each shared store refuse all other clones from now on.
async fn take_over(opened: &OpenStack, logs: &[Log], accepts_older: bool) -> Result<()> {
    for tiered in &opened.tiered {
        tiered.adopt(accepts_older).await?;
    }
    for mirror in &opened.mirrors {
        mirror.adopt(accepts_older).await?;
    }
    for partitioned in &opened.partitioned {
        match accepts_older {
            true => _ = partitioned.run_moves(MoveOptions::default().accept_table(true)).await?,
            false => partitioned.adopt().await?,
        }
    }
    for log in logs {
        log.adopt_blocks().await?;
    }
    Ok(())
}

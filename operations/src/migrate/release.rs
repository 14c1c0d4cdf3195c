//! Lets programs write to the old store of a migration again.

use leasehold_composites::{Migration, Release};
use leasehold_core::{Error, Result, Store, async_trait};
use leasehold_stack::Stack;
use serde_json::json;

use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Summary,
    ids::SkipIds,
    stores::{open::open_existing, standing::is_replaced},
};

/// The operation of `leasehold migrate --release`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct ReleaseOldStore {
    pub old: String,
    pub new: Option<String>,
    pub new_store_lost: bool,
    pub skip_ids: SkipIds,
}

/// The plan of [`ReleaseOldStore`].
pub struct ReleasePlan {
    request: ReleaseOldStore,
    old: Store,
    release: Option<Release>,
}

/// The result of [`ReleaseOldStore`].
#[derive(Debug)]
pub struct ReleaseReport {
    old: String,
    /// Whether the store was the old store of a migration.
    pub is_released: bool,
    /// Whether that migration had not ended.
    pub is_cancelled: bool,
}

#[async_trait(?Send)]
impl Operation for ReleaseOldStore {
    type Plan = ReleasePlan;

    async fn plan(self, cx: &Context) -> Result<ReleasePlan> {
        let old = open_existing(cx, &self.old).await?;
        let release = match &self.new {
            Some(new) => Migration::new(old.clone(), open_existing(cx, new).await?).plan_release().await?,
            None => Release::plan(&old, self.new_store_lost).await?,
        };
        if release.is_none()
            && self.new.is_none()
            && is_replaced(&Stack::from_url(&self.old)?).await.if_unknown(false)
        {
            return Err(Error::invalid_input(
                "the store was migrated below the layers of this stack file, so nothing was changed; name it as in that \
                 migration, such as by its URL",
            ));
        }
        Ok(ReleasePlan { request: self, old, release })
    }
}

#[async_trait(?Send)]
impl Plan for ReleasePlan {
    type Report = ReleaseReport;

    fn steps(&self, _: Mode) -> Vec<String> {
        Vec::from_iter(self.skip_ids().and_then(SkipIds::step))
    }

    async fn execute(self, cx: &Context, emit: Emit<'_, ReleaseReport>) -> Result<()> {
        let skip_ids = self.skip_ids();
        let Self { request, old, release } = self;
        let (is_released, is_cancelled) = (release.is_some(), release.as_ref().is_some_and(Release::cancels));
        if let Some(release) = release.filter(|_| !cx.is_dry_run()) {
            release.apply().await?;
            if let Some(skip_ids) = skip_ids {
                skip_ids.raise_in(cx, &Stack::from_url(&request.old)?).await?;
            }
        }
        if is_cancelled && request.new.is_some() {
            cx.warn(
                "if the new store is an older clone, the old store lacks the writes since it was copied; keep the \
                 current one",
            );
        } else if is_cancelled {
            cx.warn(
                "the old store lacks all writes and deletes through the migration; if the new store returns, read \
                 them by its own URL",
            );
        }
        emit(ReleaseReport { old: old.to_string(), is_released, is_cancelled });
        Ok(())
    }
}

impl ReleasePlan {
    /// Returns the rule for the ids, if the old store lacks those that the new store has allocated.
    fn skip_ids(&self) -> Option<SkipIds> {
        (!self.release.as_ref()?.cancels() || self.request.new_store_lost).then_some(self.request.skip_ids)
    }
}

impl Report for ReleaseReport {
    fn summary(&self, mode: Mode) -> Summary {
        let (Self { old, is_released, is_cancelled }, released) =
            (self, mode.pick("released", "would release"));
        let json = json!({"released": is_released, "cancelled": is_cancelled, "dry_run": mode.is_dry_run()});
        Summary::new(json).line(match (is_released, is_cancelled) {
            (false, _) => format!("{old} is not the old store of a migration; nothing was changed"),
            (true, false) => {
                format!("{released} {old}; it lacks all writes since the start of the migration")
            }
            (true, true) => mode.pick(
                format!("cancelled the migration and released {old}; no value was deleted"),
                format!("would cancel the migration and release {old}; no value would be deleted"),
            ),
        })
    }
}

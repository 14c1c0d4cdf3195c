//! Adds, removes and replaces replicas, and opens underlying stores that may be new.

use leasehold_composites::{CopiesPlan, MirrorOptions, MirrorStats};
use leasehold_core::{
    Error, ErrorKind, Result, Store, async_trait,
    safety::{Identity, Kind},
};
use leasehold_memory::Memory;
use leasehold_stack::{CopiedStores, Stack, exposing_members, refuse_plain_text};
use serde::Serialize;
use serde_json::json;

use super::sync::sync;
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Summary,
    error::error_of_member,
    stores::{
        open::{create_in_empty_directories, open_as_member},
        roles::refuse_read_only,
        standing::{StoredRole, any_clone},
    },
};

/// The operation of `leasehold mirror set-copies`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct SetReplicas {
    pub url: String,
}

/// The plan of [`SetReplicas`].
pub struct ReplicasPlan {
    change: CopiesPlan,
    /// The primary, if it is the result of a trial restore, and so still a clone.
    trial: Option<Store>,
    replicas: Vec<Replica>,
}

/// A replica that the stack file names.
#[derive(Debug, Serialize)]
pub struct Replica {
    /// Its role, such as `copy 1`.
    pub role: String,
    /// Its name, or `None` for a store that a dry run has not created.
    pub store: Option<String>,
    /// Whether it joins the mirror.
    pub is_new: bool,
}

/// The result of [`SetReplicas`].
#[derive(Debug)]
pub struct ChangedReplicas {
    /// All replicas.
    pub replicas: Vec<Replica>,
    /// The sync that has filled them, unless this was a dry run.
    pub sync: Option<MirrorStats>,
}

#[async_trait(?Send)]
impl Operation for SetReplicas {
    type Plan = ReplicasPlan;

    async fn plan(self, cx: &Context) -> Result<ReplicasPlan> {
        let (stack, mut trial) = (Stack::from_url(&self.url)?, None);
        refuse_read_only(cx, &stack)?;
        if let Some((_, primary)) = stack.members().first()
            && any_clone(primary).await.if_unknown(false)
        {
            let role = StoredRole::read_outermost(trial.insert(open_member(cx, primary).await?)).await;
            if !role.is_trial().await.if_unknown(false) {
                return Err(Identity::refuse_clone("the primary"));
            }
        }
        let is_replica = |index| stack.kind() == Some(Kind::Mirror) && index > 0;
        let members = open_members(cx, &stack, is_replica, cx.mode()).await?;
        let CopiedStores::Mirror(mirror) = stack.copied_stores(&with_stand_ins(&members))? else {
            return Err(Error::invalid_input(
                "each region is a replica of all others; to replace one, run leasehold mirror restore",
            ));
        };
        let primary = cx.register(stack.members()[0].1.open_as_member().await?);
        let change = mirror.home_parts(primary.parts).plan_copies().await?;
        let mut replicas = Vec::new();
        for (((role, _), store), &is_new) in
            stack.members().into_iter().zip(members).skip(1).zip(&change.is_new)
        {
            replicas.push(Replica { role, store: store.map(|store| store.to_string()), is_new });
        }
        if let Some(index) = exposing_members(&stack).await.into_iter().find(|index| change.is_new[index - 1])
        {
            return Err(refuse_plain_text(stack.members()[index].1));
        }
        cx.note(&format!(
            "this changes the replicas of {}; restart all its programs and jobs with this stack file afterwards, \
             because they copy nothing to a replica that their file lacks",
            primary.store
        ));
        Ok(ReplicasPlan { change, trial, replicas })
    }
}

#[async_trait(?Send)]
impl Plan for ReplicasPlan {
    type Report = ChangedReplicas;

    fn steps(&self, _: Mode) -> Vec<String> {
        let steps = self.replicas.iter().map(|Replica { role, store, is_new }| {
            let verb = if *is_new { "add" } else { "keep" };
            format!("{verb} {} as {role}", store.as_deref().unwrap_or("a new store"))
        });
        steps
            .chain(["stop copying to all other stores, and leave their values in place".to_owned()])
            .collect()
    }

    async fn execute(self, cx: &Context, emit: Emit<'_, ChangedReplicas>) -> Result<()> {
        let mut report = ChangedReplicas { replicas: self.replicas, sync: None };
        if !cx.is_dry_run() {
            if let Some(trial) = self.trial {
                Identity::adopt(&trial).await?;
            }
            let mirror = self.change.run().await?;
            report.sync = Some(sync(cx, &mirror, MirrorOptions::default().keep_trash()).await?);
        }
        emit(report);
        Ok(())
    }
}

impl Report for ChangedReplicas {
    fn summary(&self, mode: Mode) -> Summary {
        Summary::new(json!({"replicas": self.replicas, "dry_run": mode.is_dry_run()}))
            .followed_by("sync", self.sync.map(|sync| sync.summary(mode)))
    }
}

/// Opens the underlying stores of `stack`, with [`open_new_member`] if their index `can_be_new`.
pub(super) async fn open_members(
    cx: &Context,
    stack: &Stack,
    can_be_new: impl Fn(usize) -> bool,
    mode: Mode,
) -> Result<Vec<Option<Store>>> {
    let members = stack.members();
    let mut stores = vec![None; members.len()];
    // A mistyped URL of another underlying store must not leave a new store behind.
    for index in (0..members.len()).filter(|index| !can_be_new(*index)) {
        stores[index] = Some(open_member(cx, members[index].1).await?);
    }
    for index in (0..members.len()).filter(|index| can_be_new(*index)) {
        stores[index] = open_new_member(cx, members[index].1, mode).await?;
    }
    Ok(stores)
}

/// Opens an underlying store that must exist.
pub(super) async fn open_member(cx: &Context, stack: &Stack) -> Result<Store> {
    open_as_member(cx, stack).await.map_err(error_of_member)
}

/// Opens a store, and creates it if it is missing. A dry run returns `None` then.
pub(super) async fn open_new_member(cx: &Context, stack: &Stack, mode: Mode) -> Result<Option<Store>> {
    match open_as_member(cx, stack).await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound && mode.is_dry_run() => Ok(None),
        Err(error) if error.kind() == ErrorKind::StoreNotFound => {
            create_in_empty_directories(cx, stack).await?;
            open_as_member(cx, stack).await.map(Some)
        }
        opened => opened.map(Some),
    }
}

/// Returns `stores`, with an empty store in memory in place of each missing one.
pub(super) fn with_stand_ins(stores: &[Option<Store>]) -> Vec<Store> {
    let stores = stores.iter().map(|store| store.clone().unwrap_or_else(|| Store::new(Memory::new())));
    // The check of the stack names the step for a stack file.
    stores.map(Store::allow_plain_text).collect()
}

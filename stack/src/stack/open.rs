//! Opens the stores of a stack and adds the layers.

use std::{mem, sync::Arc};

use leasehold_composites::{Migration, Partitioned, Route, Tiered};
use leasehold_core::{BoxFuture, Error, ErrorKind, Result, Store};

use super::{
    OpenStack, Stack,
    build::AddLayer,
    dry_run::divert_records,
    error::{at_line, in_file, redact_keys},
    members::open_members,
    plain_text::{check_new_members, is_bare},
    settings::LayerSettings,
    source::{Source, TieredSource},
};
use crate::{
    guard::{Frames, Guard, Handle, OwnLayers, Roles},
    url::IfMissing,
};

/// The layers that change the key or the content of what is stored.
pub(super) const CHANGING_LAYERS: [&str; 4] = ["compress", "encrypt", "namespace", "verify"];

/// A stack whose layers exist, but whose stores are not open yet.
///
/// All layers are built before any store is opened, so that an invalid setting does not leave a new
/// store behind.
pub(super) struct BuiltStack<'a> {
    stack: &'a Stack,
    members: Vec<BuiltStack<'a>>,
    layers: BuiltLayers,
}

/// The layers of one stack file.
#[derive(Default)]
struct BuiltLayers {
    named: Vec<(&'static str, AddLayer)>,
    own: OwnLayers,
}

impl BuiltLayers {
    /// Lets the namespaces of `stack` follow the roles that were recorded through the layers below
    /// them, and those of the namespaces around them.
    fn with_checks_below_namespaces(mut self, stack: &Stack, guard: &Arc<Guard>) -> Self {
        let mut hides_role = false;
        for ((name, add_layer), (_, settings)) in self.named.iter_mut().zip(&stack.layers) {
            hides_role |= matches!(*name, "encrypt" | "verify");
            let LayerSettings::Namespace(settings) = settings else { continue };
            let (guard, name) = (guard.clone(), settings.name.clone());
            let needs_checks = mem::replace(&mut hides_role, true);
            *add_layer = Box::new(move |mut store| {
                for (index, segment) in name.split('/').enumerate() {
                    if needs_checks || index > 0 {
                        store = guard.add_above_layers(store);
                    }
                    store = store.namespace(segment).expect("the layer has accepted the name");
                }
                store
            });
        }
        self
    }
}

impl Stack {
    /// Returns `true` if all stores are new and private, so that none can have a role.
    fn is_in_memory(&self) -> bool {
        self.stores().iter().all(|url| *url == "mem:")
    }

    pub(super) fn build(&self) -> BoxFuture<'_, Result<BuiltStack<'_>>> {
        Box::pin(async move {
            let mut members = Vec::new();
            for member in self.source.members() {
                members.push(member.build().await?);
            }
            let mut layers = BuiltLayers::default();
            for (line, settings) in &self.layers {
                let with_line =
                    |error: Error| in_file(&self.file, at_line(*line, redact_keys(error.message())));
                let layer = settings.build().await.map_err(with_line)?;
                layers.named.push((settings.name(), layer));
            }
            layers.own = self.own_layers()?;
            Ok(BuiltStack { stack: self, members, layers })
        })
    }
}

impl<'a> BuiltStack<'a> {
    /// Opens the stack as part of a combined store.
    pub(super) fn open(self, if_missing: IfMissing) -> BoxFuture<'a, Result<OpenStack>> {
        self.open_without_role(if_missing, Frames::Unchecked)
    }

    /// Works like [`open`](Self::open). It also checks `frames`.
    pub(super) fn open_without_role(
        self,
        if_missing: IfMissing,
        frames: Frames,
    ) -> BoxFuture<'a, Result<OpenStack>> {
        Box::pin(async move {
            let (mut source, holder) = open_source(self.stack, self.members, if_missing).await?;
            // The guard also ends the announcement of a combined store. On a bucket, that saves a
            // request.
            let is_needed = holder.is_some() || source.store.capabilities().has_single_puts();
            if !self.stack.is_in_memory()
                && (is_needed || frames > Frames::Unchecked || self.layers.own.has_layers())
            {
                source.guard(holder, Handle { roles: Roles::Ignored, frames, own: self.layers.own.clone() });
            }
            // The guards are below that layer.
            source.guards.retain(|_| !self.stack.is_read_only());
            Ok(source.add_layers_of_member(self.stack, self.layers))
        })
    }

    /// Opens the stack for a program. If it is part of a combined store, its role applies.
    pub(super) fn open_alone(self, if_missing: IfMissing) -> BoxFuture<'a, Result<OpenStack>> {
        Box::pin(async move {
            if self.stack.is_in_memory() {
                return self.open(if_missing).await;
            }
            // If the whole stack is an underlying store, its record was written through these
            // layers.
            let changes_records = self.layers.named.iter().any(|(name, _)| CHANGING_LAYERS.contains(name));
            let (mut stack, holder) = open_source(self.stack, self.members, if_missing).await?;
            let guard = stack.guard(
                holder,
                Handle { roles: Roles::All, frames: self.stack.frames, own: self.layers.own.clone() },
            );
            let mut stack = stack.add_layers(self.layers.with_checks_below_namespaces(self.stack, &guard));
            if changes_records {
                stack.store = guard.add_above_layers(stack.store);
            }
            Ok(stack)
        })
    }

    /// Adds the layers to `store`, which takes the place of the store of this stack.
    pub(super) fn over(self, store: Store) -> OpenStack {
        OpenStack::new(store).add_layers(self.layers)
    }

    /// Works like [`over`](Self::over), with the checks of [`open`](Self::open).
    pub(super) fn over_member(self, store: Store) -> OpenStack {
        let mut source = OpenStack::new(store);
        if self.layers.own.has_layers() {
            source.guard(None, Handle { own: self.layers.own.clone(), ..Handle::default() });
        }
        source.add_layers_of_member(self.stack, self.layers)
    }
}

/// Opens the store below the layers of `stack`.
///
/// For a combined store, it also returns the underlying store that has the record of the layers.
async fn open_source(
    stack: &Stack,
    members: Vec<BuiltStack<'_>>,
    if_missing: IfMissing,
) -> Result<(OpenStack, Option<Store>)> {
    let members = open_members(stack, members, if_missing).await?;
    let failure = members.iter().find_map(|(_, member)| member.failed_members.first().cloned());
    let holder = match &stack.source {
        // The other stores of these come and go.
        Source::Route(_) | Source::Migration(_) => members.last(),
        // Another region can be far away, or down.
        Source::Replicated(source) => members.get(source.own_index()),
        _ => members.first(),
    };
    let holder = holder.map(|(_, member)| member.store.clone());
    match (combine_members(stack, members, if_missing).await, failure) {
        // The capabilities of a failed store are only assumed.
        (Err(error), Some(failure)) if matches!(error.kind(), ErrorKind::Unsupported(_)) => Err(failure),
        (opened, _) => Ok((opened?, holder)),
    }
}

async fn combine_members(
    stack: &Stack,
    members: Vec<(String, OpenStack)>,
    if_missing: IfMissing,
) -> Result<OpenStack> {
    // The check of the stack knows which of them are bare URLs, and names the step for a stack
    // file.
    let stores = Vec::from_iter(members.iter().map(|(_, member)| member.store.clone().allow_plain_text()));
    Box::pin(check_new_members(stack, &stores)).await?;
    let parts = parts(&stack.source, &members);
    let opened = match &stack.source {
        Source::Url(url) => {
            let store = stack.open_url(if_missing).await?;
            OpenStack::new(stack.restrict(divert_records(url, store)))
        }
        Source::Route(entries) => {
            let mut route = Route::new(stores.last().expect("a list has at least two stores").clone());
            for (entry, store) in entries.iter().zip(&stores) {
                for pattern in &entry.patterns {
                    route = route.keys(pattern, store.clone())?;
                }
            }
            combine(route.open().await?, members)
        }
        Source::Tiered(settings) => {
            let tiered = settings.combine(stores[0].clone(), stores[1].clone());
            let tiered = tiered.hot_parts(parts.clone()).open().await?;
            let mut stack = combine(tiered.store().clone(), members);
            stack.tiered.push(tiered);
            stack
        }
        Source::Migration(_) => {
            let migration = Migration::new(stores[0].clone(), stores[1].clone()).open().await?;
            combine(migration.store().clone(), members)
        }
        Source::Replicated(source) => {
            let mirror = stack.copied_stores(&stores)?.with_parts_of(&members).open().await?;
            let store = match source.is_mirror() {
                true => mirror.store().clone().with_moments_of(&stores[0]),
                false => mirror.store().clone(),
            };
            let mut stack = combine(store, members);
            stack.mirrors.push(mirror);
            stack
        }
        Source::Partitioned(source) => {
            let first = Partitioned::new(stores[0].clone());
            let mut partitioned = stores[1..].iter().cloned().fold(first, Partitioned::store);
            if let Some(segments) = source.segments {
                partitioned = partitioned.segments(segments);
            }
            let partitioned = partitioned.open().await?;
            let mut stack = combine(partitioned.store().clone(), members);
            stack.partitioned.push(partitioned);
            stack
        }
    };
    let store = if is_bare(stack) { opened.store } else { opened.store.allow_plain_text() };
    Ok(OpenStack { parts, store, ..opened })
}

/// Returns the stores between which the keys of `source` are divided, at any depth.
fn parts(source: &Source, members: &[(String, OpenStack)]) -> Vec<Store> {
    match source {
        Source::Route(_) | Source::Partitioned(_) => members
            .iter()
            .flat_map(|(_, member)| member.parts.iter().chain([&member.store]))
            .cloned()
            .collect(),
        Source::Tiered(_) | Source::Replicated(_) => members[0].1.parts.clone(),
        Source::Url(_) | Source::Migration(_) => Vec::new(),
    }
}

impl TieredSource {
    fn combine(&self, hot: Store, cold: Store) -> Tiered {
        let mut tiered = Tiered::new(hot, cold);
        if let Some(time) = self.min_idle {
            tiered = tiered.min_idle(time);
        }
        if let Some(bytes) = self.min_bytes {
            tiered = tiered.min_bytes(bytes);
        }
        if let Some(bytes) = self.max_hot_bytes {
            tiered = tiered.max_hot_bytes(bytes);
        }
        if let Some(time) = self.grace {
            tiered = tiered.grace(time);
        }
        if let Some(bytes) = self.promote {
            tiered = tiered.promote(bytes);
        }
        tiered
    }
}

/// Describes a store that consists of `members`.
fn combine(store: Store, members: Vec<(String, OpenStack)>) -> OpenStack {
    let mut combined = OpenStack::new(store);
    for (_, stack) in members {
        combined.tiered.extend(stack.tiered);
        combined.mirrors.extend(stack.mirrors);
        combined.partitioned.extend(stack.partitioned);
        combined.failed_members.extend(stack.failed_members);
        combined.guards.extend(stack.guards.into_iter().filter(|guard| guard.has_layers()));
    }
    combined
}

impl OpenStack {
    fn new(store: Store) -> Self {
        Self {
            store,
            levels: Vec::new(),
            tiered: Vec::new(),
            mirrors: Vec::new(),
            partitioned: Vec::new(),
            failed_members: Vec::new(),
            parts: Vec::new(),
            guards: Vec::new(),
        }
    }

    /// Puts a guard on the store, which has no layers yet.
    fn guard(&mut self, holder: Option<Store>, handle: Handle) -> Arc<Guard> {
        let guard = Guard::new(&self.store, holder, handle);
        self.store = guard.add_to(self.store.clone());
        self.guards.push(guard.clone());
        guard
    }

    /// Adds the `layers` of `stack`. A combined store cannot see the role around a namespace.
    fn add_layers_of_member(mut self, stack: &Stack, layers: BuiltLayers) -> Self {
        if stack.key_prefix().is_empty() || stack.is_in_memory() {
            return self.add_layers(layers);
        }
        let holder = (!stack.members().is_empty()).then(|| self.store.clone());
        let guard =
            Guard::new(&self.store, holder, Handle { roles: Roles::OfOuterStore, ..Handle::default() });
        self.store = guard.add_above_layers(self.store);
        self.add_layers(layers.with_checks_below_namespaces(stack, &guard))
    }

    fn add_layers(self, layers: BuiltLayers) -> Self {
        let store = layers.named.into_iter().fold(self.store, |store, (_, add_layer)| add_layer(store));
        Self { levels: store.levels(), store, ..self }
    }
}

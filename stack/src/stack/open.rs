//! Opens the stores of a stack and adds the layers.

use std::{mem, sync::Arc};

use leasehold_composites::{Migration, Partitioned, Route, Tiered};
use leasehold_core::{BoxFuture, Capabilities, Capability, Error, ErrorKind, Result, Store};

use super::{
    Level, MemberStore, OpenStack, Stack,
    bucket_member::without_announcement,
    build::AddLayer,
    dry_run::divert_records,
    error::{at_line, in_file, redact_keys},
    members::open_members,
    plain_text::check_new_members,
    settings::LayerSettings,
    source::{Source, TieredSource},
};
use crate::url::{FrameGuard, IfMissing, OwnLayers, RoleChecks};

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
    fn has_frames(&self) -> bool {
        !self.own.frames.layers.is_empty()
    }

    /// Lets the namespaces of `stack` follow the roles that were recorded through the layers below
    /// them, and those of the namespaces around them.
    fn with_checks_below_namespaces(mut self, stack: &Stack, checks: &RoleChecks) -> Self {
        let mut hides_role = false;
        for ((name, add_layer), (_, settings)) in self.named.iter_mut().zip(&stack.layers) {
            hides_role |= matches!(*name, "encrypt" | "verify");
            let LayerSettings::Namespace(settings) = settings else { continue };
            let (checks, name) = (checks.clone(), settings.name.clone());
            let needs_checks = mem::replace(&mut hides_role, true);
            *add_layer = Box::new(move |mut store| {
                for (index, segment) in name.split('/').enumerate() {
                    if needs_checks || index > 0 {
                        store = checks.add_above_layers(store);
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
        self.open_without_role(if_missing, false)
    }

    /// Works like [`open`](Self::open). With `checks_puts`, values need the recorded frames.
    pub(super) fn open_without_role(
        self,
        if_missing: IfMissing,
        checks_puts: bool,
    ) -> BoxFuture<'a, Result<OpenStack>> {
        Box::pin(async move {
            let (mut source, holder) = open_source(self.stack, self.members, if_missing).await?;
            if let Source::Url(url) = &self.stack.source {
                source.store = without_announcement(url, source.store);
            }
            if !self.stack.is_in_memory() && (checks_puts || holder.is_some() || self.layers.has_frames()) {
                source.guard_frames(holder, &self.layers, checks_puts);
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
            let checks = RoleChecks::new(holder.is_some(), stack.guard_frames(holder, &self.layers, true));
            stack.store = checks.add_to(stack.store);
            let mut stack = stack.add_layers(self.layers.with_checks_below_namespaces(self.stack, &checks));
            if changes_records {
                stack.store = checks.add_above_layers(stack.store);
            }
            Ok(stack)
        })
    }

    /// Adds the layers to `store`, which takes the place of the store of this stack.
    pub(super) fn over(self, store: Store) -> OpenStack {
        OpenStack::single(store).add_layers(self.layers)
    }

    /// Works like [`over`](Self::over), with the checks of [`open`](Self::open).
    pub(super) fn over_member(self, store: Store) -> OpenStack {
        let mut source = OpenStack::single(store);
        if self.layers.has_frames() {
            source.guard_frames(None, &self.layers, false);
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
    let stores: Vec<_> = members.iter().map(|(_, member)| member.store.clone()).collect();
    Box::pin(check_new_members(stack, &stores)).await?;
    let parts = parts(&stack.source, &members);
    let opened = match &stack.source {
        Source::Url(url) => {
            let store = crate::url::open_url(url, if_missing, &stack.variables).await?;
            OpenStack::single(stack.restrict(divert_records(url, store)))
        }
        Source::Route(entries) => {
            let mut route = Route::new(stores.last().expect("a list has at least two stores").clone());
            for (entry, store) in entries.iter().zip(&stores) {
                for pattern in &entry.patterns {
                    route = route.keys(pattern, store.clone())?;
                }
            }
            combine("route", route.open().await?, members)
        }
        Source::Tiered(settings) => {
            let tiered = settings.combine(stores[0].clone(), stores[1].clone());
            let tiered = tiered.hot_parts(parts.clone()).open().await?;
            let mut stack = combine("tiered", tiered.store().clone(), members);
            stack.tiered.push(tiered);
            stack
        }
        Source::Migration(_) => {
            let migration = Migration::new(stores[0].clone(), stores[1].clone()).open().await?;
            combine("migration", migration.store().clone(), members)
        }
        Source::Replicated(source) => {
            let mirror = stack.copied_stores(&stores)?.with_parts_of(&members).open().await?;
            let store = match source.is_mirror() {
                true => mirror.store().clone().with_moments_of(&stores[0]),
                false => mirror.store().clone(),
            };
            let mut stack = combine(source.name(), store, members);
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
            let mut stack = combine("partitions", partitioned.store().clone(), members);
            stack.partitioned.push(partitioned);
            stack
        }
    };
    Ok(OpenStack { parts, ..opened })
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

/// Describes a store that consists of others, each with its role.
fn combine(name: &str, store: Store, members: Vec<(String, OpenStack)>) -> OpenStack {
    let capabilities = members.iter().map(|(_, stack)| stack.store.capabilities());
    let common = capabilities.reduce(Capabilities::intersection);
    let mut level = Level::new(name.to_owned(), &store, common.iter().flat_map(Capabilities::iter));
    let mut combined = OpenStack::new(store, Vec::new());
    for (role, stack) in members {
        level.members.push(MemberStore { role, levels: stack.levels });
        combined.tiered.extend(stack.tiered);
        combined.mirrors.extend(stack.mirrors);
        combined.partitioned.extend(stack.partitioned);
        combined.failed_members.extend(stack.failed_members);
        combined.guards.extend(stack.guards.into_iter().filter(|guard| guard.has_layers()));
    }
    combined.levels.push(level);
    combined
}

impl OpenStack {
    fn new(store: Store, levels: Vec<Level>) -> Self {
        Self {
            store,
            levels,
            tiered: Vec::new(),
            mirrors: Vec::new(),
            partitioned: Vec::new(),
            failed_members: Vec::new(),
            parts: Vec::new(),
            guards: Vec::new(),
        }
    }

    fn single(store: Store) -> Self {
        let levels = vec![Level::new(store.to_string(), &store, [])];
        Self::new(store, levels)
    }

    /// Puts a [`FrameGuard`] on the store, which has no layers yet.
    fn guard_frames(
        &mut self,
        holder: Option<Store>,
        layers: &BuiltLayers,
        checks_puts: bool,
    ) -> Arc<FrameGuard> {
        let guard = FrameGuard::new(&self.store, holder, layers.own.clone(), checks_puts);
        self.store = guard.guarded();
        self.guards.push(guard.clone());
        guard
    }

    /// Adds the `layers` of `stack`. A combined store cannot see the role around a namespace.
    fn add_layers_of_member(mut self, stack: &Stack, layers: BuiltLayers) -> Self {
        if stack.key_prefix().is_empty() || stack.is_in_memory() {
            return self.add_layers(layers);
        }
        let checks = RoleChecks::of_outer_store(!stack.members().is_empty());
        self.store = checks.add_above_layers(self.store);
        self.add_layers(layers.with_checks_below_namespaces(stack, &checks))
    }

    fn add_layers(mut self, layers: BuiltLayers) -> Self {
        for (name, add_layer) in layers.named {
            let below = self.store.capabilities();
            self.store = add_layer(self.store);
            self.levels.push(Level::new(name.to_owned(), &self.store, below.iter()));
        }
        self
    }
}

impl Level {
    /// Describes the level on top of `store`. `below` are the capabilities without this level.
    fn new(name: String, store: &Store, below: impl IntoIterator<Item = Capability>) -> Self {
        let capabilities = store.capabilities();
        let weakened = below.into_iter().filter(|capability| !capabilities.supports(*capability)).collect();
        Self { name, capabilities, weakened, members: Vec::new() }
    }
}

//! The adapter that lets a [`Check`] judge each call, and hides stubs and tombstones.

use std::{fmt, mem, sync::Arc};

use futures_util::{
    future::join,
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_core::{
    BatchOptions, Body, BoxFuture, BoxStream, ByteRange, DeleteOptions, Entry, Error, GetOptions, GetResult,
    Key, ListItem, ListOptions, Metadata, Operation, Outcome, Precondition, PutOptions, Result,
    StorageAdapter, Version, async_trait, forward_calls,
    safety::{Encoded, Frame, LayerRecord, Membership, PLACEHOLDER_BYTES, Record},
};
use leasehold_formats::{atomic::MARKER, locks::TEST_RESULT, namespace_of};

use super::{
    Frames, Roles,
    atomic::register,
    check::{Background, Check, read_start},
    role::{Effect, Meaning, interpret, may_be_placeholder},
    rules::{Action, Call},
};

pub(super) struct GuardedAdapter {
    check: Arc<Check>,
    inner: Arc<dyn StorageAdapter>,
    background: Background,
}

impl fmt::Debug for GuardedAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.inner, f)
    }
}

impl fmt::Display for GuardedAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for GuardedAdapter {
    forward_calls!([capabilities, accepts_conditions, flush, watch, process_registry, backend_of] to self.inner);

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.check.notice_read(key);
        match self.read("head", Call::new(key, Action::Look, None), self.inner.head(key)).await? {
            Some(metadata) if may_be_placeholder(&metadata, None) => {
                Ok(Box::pin(self.exists("head", key, &metadata, None)).await?.then_some(metadata))
            }
            metadata => Ok(metadata),
        }
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if self.check.notice_read(key) {
            return Ok(GetResult::NotFound);
        }
        match self.record_holder(key) {
            Some(Ok(holder)) => holder.get(key, options).await,
            Some(Err(_)) => Ok(GetResult::NotFound),
            None => {
                let result = self
                    .read("get", Call::new(key, action_of(&options), None), self.inner.get(key, options))
                    .await?;
                self.returned(key, result).await
            }
        }
    }

    async fn put(&self, key: &Key, mut body: Body, options: PutOptions) -> Result<Version> {
        if let Some(holder) = self.record_holder(key) {
            return holder?.put(key, body, options).await;
        }
        self.admit_put("put", key, &mut body, &options).await?;
        if let Some(prefix) = namespace_of(key, MARKER).filter(|_| self.keeps_atomic_record(key)) {
            let registered = Box::pin(register(&self.check.store, prefix)).await;
            registered.map_err(|error| self.check.error_of_call(&error, "put", key))?;
        }
        let may_hide_key = options.precondition == Precondition::Absent
            && self.check.known_effect() == Some(Effect::WithTombstones);
        let Some(bytes) = body.as_bytes().filter(|_| may_hide_key).cloned() else {
            return self.inner.put(key, body, options).await;
        };
        let conflict = match self.inner.put(key, body, options.clone()).await {
            Err(error) if error.is_lost_race() => error,
            result => return result,
        };
        // For the caller, the key of a tombstone does not exist.
        match self.inner.head(key).await? {
            Some(stored) if Box::pin(self.check.meaning(key, &stored, None)).await? == Meaning::Tombstone => {
                let options =
                    PutOptions::from(Precondition::Matches(stored.version)).attributes(options.attributes);
                self.inner.put(key, bytes.into(), options).await
            }
            _ => Err(conflict),
        }
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.admit_write("delete", Call::new(key, Action::Delete, None), None).await?;
        self.inner.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let check = self.check.clone();
        let keep = move |entry: Entry| {
            let is_plain =
                !may_be_hidden(&entry) && check.judge(&Call::new(&entry.key, Action::Look, None)).is_ok();
            let check = (!is_plain).then(|| check.clone());
            async move {
                let Some(check) = check else { return Ok(Some(entry)) };
                Ok(Box::pin(check.is_listed(&entry)).await?.then_some(entry))
            }
        };
        self.inner.list(options).try_filter_map(keep).boxed()
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        let check = self.check.clone();
        let keep = move |item: ListItem| {
            let check = check.clone();
            async move {
                if let ListItem::Entry(entry) = &item {
                    return Ok(check.is_listed(entry).await?.then_some(item));
                }
                check
                    .admit("list", Call::new(&Key::from_stored(item.name())?, Action::Look, None), None)
                    .await?;
                Ok(Some(item))
            }
        };
        Some(self.inner.list_level(options)?.try_filter_map(keep).boxed())
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let action = Action::Put { is_new: true, encoded: Encoded::default() };
        self.admit_write("increment", Call::new(key, action, None), None).await?;
        self.inner.increment(key, delta).await
    }

    async fn batch(&self, mut operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let (count, mut reads) = (operations.len(), Vec::new());
        for (index, operation) in operations.iter_mut().enumerate() {
            let admitted = match operation {
                Operation::Get(key, options) => {
                    reads.push((index, key.clone()));
                    self.check.admit("batch", Call::new(key, action_of(options), None), None).await
                }
                Operation::Put(key, body, options) => self.admit_put("batch", key, body, options).await,
                Operation::Delete(key, _) => {
                    self.admit_write("batch", Call::new(key, Action::Delete, None), None).await
                }
                _ => Err(Error::invalid_input("the guard of the store does not know this operation")),
            };
            if let Err(error) = admitted {
                return (0..count).map(|_| Err(error.clone())).collect();
            }
        }
        let mut results = self.inner.batch(operations, options).await;
        for (index, key) in reads {
            if let Some(Ok(Outcome::Got(got))) = results.get_mut(index) {
                let got = mem::replace(got, GetResult::NotFound);
                results[index] = self.returned(&key, got).await.map(Outcome::Got);
            }
        }
        results
    }
}

impl GuardedAdapter {
    pub(super) fn new(check: Check) -> Self {
        Self {
            inner: check.store.adapter().clone(),
            check: Arc::new(check),
            background: Background::default(),
        }
    }

    /// Returns the store that has `key`, if that is the record of the layers.
    ///
    /// Above the layers, as for the clients of a server, the values have no frames and no record.
    fn record_holder(&self, key: &Key) -> Option<Result<&dyn StorageAdapter>> {
        let guard = &self.check.guard;
        (self.check.is_below_layers && key.as_str() == LayerRecord::KEY).then(|| {
            match guard.handle.own.has_layers() {
                true => Err(Error::invalid_input(
                    "the layers below keep their record in this key; use another key",
                )),
                false => Ok(&**guard.layers.holder.adapter()),
            }
        })
    }

    fn keeps_atomic_record(&self, key: &Key) -> bool {
        let guard = &self.check.guard;
        self.check.is_below_layers
            && guard.handle.roles == Roles::All
            && !guard.is_member()
            && !Record::Conformance.matches(key)
    }

    /// Returns the result of `read` if the call is allowed.
    async fn read<T>(
        &self,
        operation: &'static str,
        call: Call<'_>,
        read: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let (check, guard, key) = (&self.check, &self.check.guard, call.key);
        // A process reads the test of a store before its first lock, and a combined store the role
        // before its first write. This saves that write a round trip. It reports a failure.
        let (role, layers) = match guard.handle.roles {
            // A combined store would wait for a silent underlying store here.
            _ if guard.is_combined => (false, false),
            Roles::Ignored => (
                false,
                guard.handle.frames == Frames::Unchecked
                    && guard.handle.own.has_layers()
                    && Record::Role.matches(key),
            ),
            _ => (key.ends_with(TEST_RESULT) && !check.knows_role(), false),
        };
        if role || layers {
            return Box::pin(join(read, check.read_records(role, layers, false))).await.0;
        }
        if check.judge(&call).is_ok() {
            return read.await;
        }
        // At the same time, so that the first read takes no longer than others.
        let (result, admitted) = Box::pin(join(read, check.admit(operation, call, None))).await;
        result.and_then(|value| admitted.map(|()| value))
    }

    async fn admit_put(
        &self,
        operation: &'static str,
        key: &Key,
        body: &mut Body,
        options: &PutOptions,
    ) -> Result<()> {
        let action =
            Action::Put { is_new: options.precondition == Precondition::Absent, encoded: options.encoded };
        self.admit_write(operation, Call::new(key, action, body.as_bytes().cloned()), Some(body)).await
    }

    async fn admit_write(
        &self,
        operation: &'static str,
        call: Call<'_>,
        body: Option<&mut Body>,
    ) -> Result<()> {
        self.check.refresh_role(&self.background).await;
        self.check.admit(operation, call, body).await
    }

    /// Returns what the caller receives for a value that was read.
    ///
    /// A stream is not read here, so it returns an error in place of its first chunk.
    async fn returned(&self, key: &Key, mut result: GetResult) -> Result<GetResult> {
        let handle = &self.check.guard.handle;
        let GetResult::Found(object) = &mut result else { return Ok(result) };
        if handle.roles == Roles::All && may_be_placeholder(&object.metadata, None) {
            let mut content = None;
            if object.range == (0..PLACEHOLDER_BYTES) {
                let body = mem::replace(&mut object.body, "".into());
                object.body = content.insert(Box::pin(body.bytes()).await?).clone().into();
            }
            if !Box::pin(self.exists("get", key, &object.metadata, content.as_deref())).await? {
                return Ok(GetResult::NotFound);
            }
        }
        // A shorter range would not show the kind of the frame.
        let shows_frame = object.range.start == 0 && object.range.end >= object.metadata.size.min(8);
        let hides_frames = handle.frames == Frames::Hidden;
        if !shows_frame || handle.roles != Roles::All && !handle.own.verifies() && !hides_frames {
            return Ok(result);
        }
        // A server cannot report an error after it has begun its response.
        if hides_frames || object.body.as_bytes().is_some() {
            let call = Call::new(key, Action::Return, object.body.as_bytes().cloned());
            return self.check.admit("get", call, Some(&mut object.body)).await.map(|()| result);
        }
        let (size, body) = (object.body.size(), mem::replace(&mut object.body, "".into()));
        let (check, key) = (self.check.clone(), key.clone());
        let checked = async move {
            let (start, body) = Frame::start(body).await?;
            check
                .admit("get", Call::new(&key, Action::Return, Some(start)), None)
                .await
                .map(|()| body.into_stream())
        };
        object.body = Body::from_stream(stream::once(checked).try_flatten().boxed(), size);
        Ok(result)
    }

    /// Returns `false` for a tombstone, and an error for a stub.
    async fn exists(
        &self,
        operation: &'static str,
        key: &Key,
        metadata: &Metadata,
        content: Option<&[u8]>,
    ) -> Result<bool> {
        if may_be_placeholder(metadata, content) {
            self.check.refresh_role(&self.background).await;
        }
        match self.check.meaning(key, metadata, content).await? {
            Meaning::Stub => {
                let message = "this is the hot store of a tiered store, and the value is in the cold one; use the \
                               stack file that names both";
                Err(Error::invalid_input(message).with_context(operation, key).with_store(self))
            }
            meaning => Ok(meaning == Meaning::Value),
        }
    }
}

impl Check {
    /// Returns the meaning of a stored value. `content` is the value, if the caller has read it.
    async fn meaning(&self, key: &Key, metadata: &Metadata, content: Option<&[u8]>) -> Result<Meaning> {
        if !may_be_placeholder(metadata, content) {
            return Ok(Meaning::Value);
        }
        let effect = self.effect().await?;
        if let Some(meaning) = interpret(effect, metadata, content) {
            return Ok(meaning);
        }
        let content = read_start(&self.store, key).await?.map(|(_, start)| start).unwrap_or_default();
        Ok(interpret(effect, metadata, Some(&content)).unwrap_or(Meaning::Value))
    }

    /// Returns `true` if lists contain `entry`, and an error if it belongs to the layer `Atomic`.
    ///
    /// Stubs are listed, so that a program that reads all values notices that some are missing.
    async fn is_listed(&self, entry: &Entry) -> Result<bool> {
        let key = &entry.key;
        self.admit("list", Call::new(key, Action::Look, None), None).await?;
        if !may_be_hidden(entry) || self.effect().await? == Effect::Plain {
            return Ok(true);
        }
        // A program that copies all values would give the role to another store.
        if Membership::is_record(key) {
            return Ok(false);
        }
        let Some(stored) = self.store.head(key).await? else { return Ok(false) };
        Ok(self.meaning(key, &stored, None).await? != Meaning::Tombstone)
    }
}

/// Returns `true` for the record of the role, and for an entry that has the size of a stub.
fn may_be_hidden(entry: &Entry) -> bool {
    entry.metadata.size == PLACEHOLDER_BYTES || Membership::is_record(&entry.key)
}

fn action_of(options: &GetOptions) -> Action {
    if options.range == ByteRange::Full { Action::Look } else { Action::GetRange }
}

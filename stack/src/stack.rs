//! [`Stack`]: a store and its layers, described in a TOML file.

mod build;
mod decode;
mod direct;
mod dry_run;
mod error;
mod frames;
mod hidden_keys;
mod job;
mod key_source;
mod members;
mod mirror;
mod open;
mod order;
mod plain_text;
mod registered;
mod rekey;
mod route_change;
mod settings;
mod source;
mod upgrade;

use std::{
    env,
    path::{Path, PathBuf},
    sync::Arc,
};

use leasehold_composites::{MirrorStore, PartitionedStore, TieredStore};
use leasehold_core::{BoxFuture, Error, Result, Store, store_url::StoreUrl};
use serde::Deserialize;
use toml::Spanned;

use self::{
    direct::NoWrites,
    error::{at_line, in_file, line_number, parser_message, with_hint},
    registered::LayerEntry,
    settings::LayerSettings,
    source::{Source, SourceSettings},
};
use crate::{
    Registry,
    guard::{Frames, Guard},
    url::{IfMissing, Variables, advise_creation},
};

pub use leasehold_core::Level;

pub(crate) use self::registered::LayerKind;
pub use self::{
    direct::{checking_frames, for_observers, limits_calls},
    dry_run::dry_run,
    frames::record_layers,
    hidden_keys::{key_hidden_by_partitions, keys_hidden_by_routes},
    job::{Job, check_age, check_ages, check_job, has_clone},
    key_source::read_key_file,
    members::{members_in_use, open_to_serve},
    mirror::{CopiedStores, merge_regions, open_stand_in},
    plain_text::{decrypts, exposes, exposing_members, refuse_plain_text},
    rekey::{OldKeyUse, RekeyReport, check_is_whole, rekey_among},
    route_change::check_has_all_keys,
};

/// The size of the largest stack file, in bytes.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// A store and its layers, as described in a TOML file.
///
/// [`open`](crate::open) accepts the path of such a file, too. Use this type to inspect the layers.
///
/// ```
/// # #[tokio::main] async fn main() -> leasehold::Result<()> {
/// let stack = leasehold::Stack::parse(r#"
///     store = "mem:"
///
///     [[layer]]
///     retry = { max-attempts = 5 }
///
///     [[layer]]
///     cache = { mode = "bounded-staleness", capacity = "64MiB", max-age = "5s" }
/// "#)?;
/// let opened = stack.open().await?;
/// opened.store.put("k", "v").await?;
///
/// let cache = opened.levels.last().unwrap();
/// assert_eq!(cache.name, "cache");
/// assert!(cache.weakened.contains(&leasehold::Capability::Linearizable));
/// # Ok(()) }
/// ```
///
/// # The file
///
/// `store` is a URL or a path, as for [`open`](crate::open). Relative paths of stores, key files
/// and caches start at the directory of the file.
///
/// `store` can also be a list of stores for different keys, which are combined by the layer
/// `Route`. Each has a `url`, which can be another stack file. `keys` is a pattern or a list of
/// patterns. The first store with a matching pattern has a key. The last store has no `keys` and
/// has all others:
///
/// ```toml
/// store = [
///     { keys = "wal/**", url = "s3://fast-bucket" },
///     { url = "fs:/srv/data" },
/// ]
/// ```
///
/// `store = { hot = URL, cold = URL }` combines two stores by the layer `Tiered`, which has the
/// settings `min-idle`, `min-bytes`, `max-hot-bytes`, `grace` and `promote`.
///
/// `store = { old = URL, new = URL }` replaces a store with another one by the layer `Migration`.
/// `store = { partitions = [URL, URL] }` divides the keys by the layer `Partitioned`, which has the
/// setting `segments`.
///
/// `store = { home = URL, copies = [URL] }` replicates a store by the layer `Mirror`, which has the
/// settings `wait-for-copies`, `failover-reads` and `read-timeout`. The layer `Geo` replicates
/// stores in several regions to each other. `region` is the region of the process, and one of the
/// regions has no `keys`. Further settings are `write-anywhere`, `read-missing-from` and
/// `read-timeout`:
///
/// ```toml
/// store = { region = "eu", regions = [
///     { name = "us", url = "s3://data-us", keys = "users/us/**" },
///     { name = "eu", url = "s3://data-eu" },
/// ] }
/// ```
///
/// Each `[[layer]]` wraps the store and the layers above it in the file. So a call passes through
/// the last layer first. The table of a layer has one key, the name of the layer. Its value
/// contains the settings:
///
/// | layer | settings |
/// |---|---|
/// | `atomic` | `abort-after` |
/// | `batch` | `mode`, `wait`, `max-entries`, `max-bytes`, `coalesce`, `max-pending-entries`, `max-pending-bytes`, `intervals` |
/// | `cache` | `mode`, `capacity`, `max-age`, `max-value-bytes`, `time-to-idle`, `negative-ttl`, `disk`, `disk-size` |
/// | `compress` | `codec`, `min-size`, `min-savings-percent` |
/// | `encrypt` | `keys` |
/// | `fault-injection` | `seed`, `lose-request`, `lose-reply`, `apply-late`, `truncate-body`, `shuffle-list`, `delay`, `max-delay` |
/// | `limit` | `max-concurrent`, `per-second`, `burst`, `max-wait` |
/// | `metrics` | `store` |
/// | `namespace` | `name` |
/// | `read-only` | |
/// | `retry` | `max-attempts`, `initial-backoff`, `max-backoff` |
/// | `timeout` | `after` |
/// | `trace` | `keys` |
/// | `verify` | `strict` |
///
/// The settings have the names of the methods in the module `layers`, where they are documented. A
/// setting that is left out has its default. Durations are text such as `"500ms"`, and sizes are
/// text such as `"64MiB"`. These settings have no method of the same name:
///
/// - `batch`: `mode` is `"group-commit"` or `"write-behind"`. `max-pending-entries` and
///   `max-pending-bytes` are set together. `intervals` is a list of `{ keys, interval }`, where
///   `keys` is a pattern.
/// - `cache`: `mode` is `"revalidate"` or `"bounded-staleness"`. `capacity` is the size of the
///   cache. `max-age` is the age limit of `bounded-staleness`, which requires it. `disk` is the
///   path of a directory in which the cache stores values too. It is created if it does not exist.
///   `disk-size` limits the total size of its files, and is 16 GiB by default.
/// - `compress`: `codec` is `"zstd"`, `"gzip"` or `"lz4"`. A level can follow, as in `"zstd:3"`.
/// - `encrypt`: `keys` is a list of `{ id, file }` or `{ id, env }`. The first key encrypts, and
///   all of them decrypt. The file or the environment variable contains 64 hexadecimal digits. A
///   file that every user of the machine can read is rejected.
/// - `fault-injection`: `seed` makes the faults repeatable. `max-delay` is the longest delay.
/// - `metrics`: `store` is the value of the label `store`.
/// - `trace`: `keys = false` omits the keys from the spans.
///
/// The file is rejected if it contains an unknown setting, or layers in an order that makes no
/// sense. The error names the line and the reason. Encryption keys are never part of the file. A
/// [`Registry`] reads files that name the stores and layers of a program.
#[derive(Clone, Debug)]
pub struct Stack {
    /// The path of the file. Errors start with it.
    file: Option<PathBuf>,
    source: Source,
    /// The layers from the bottom to the top, with the number of the line that describes each.
    layers: Vec<(usize, LayerSettings)>,
    /// The layer for each store, if the stack may only read.
    no_writes: Option<NoWrites>,
    /// What a program that opens the stack is refused.
    frames: Frames,
    variables: Variables,
    registry: Registry,
    /// The whole URL of a single store. `source` has it as messages may [show](Registry::shown) it.
    url: SecretUrl,
}

#[derive(Clone, Default)]
struct SecretUrl(String);

impl std::fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("…")
    }
}

/// An opened [`Stack`].
#[derive(Debug)]
#[non_exhaustive]
pub struct OpenStack {
    /// The store with all its layers.
    pub store: Store,
    /// The [levels](Store::levels) of that store.
    pub levels: Vec<Level>,
    /// All tiered stores in the stack. A program must [run](TieredStore::run) them, so that they
    /// move values.
    pub tiered: Vec<TieredStore>,
    /// All stores in the stack that have replicas. A program should [run](MirrorStore::run) them
    /// once a day, so that the replicas are complete.
    pub mirrors: Vec<MirrorStore>,
    /// All stores in the stack whose keys are divided between several stores.
    pub partitioned: Vec<PartitionedStore>,
    /// The errors of the underlying stores that are themselves combined and could not be opened.
    /// The three lists above lack their stores.
    pub failed_members: Vec<Error>,
    /// The stores between which the keys are divided, for
    /// [`Tiered::hot_parts`](leasehold_composites::Tiered::hot_parts) and
    /// [`Mirror::home_parts`](leasehold_composites::Mirror::home_parts).
    pub parts: Vec<Store>,
    /// The guards of this stack file, and of those in it that have layers to record.
    guards: Vec<Arc<Guard>>,
}

/// Where a stack is described.
#[derive(Clone, Copy, Debug)]
struct Place<'a> {
    /// The number of stack files that contain it, one inside of the other.
    depth: usize,
    /// The directory at which relative paths start. Empty for the working directory.
    directory: &'a str,
    registry: &'a Registry,
}

impl<'a> Place<'a> {
    fn new(registry: &'a Registry) -> Self {
        Self { depth: 0, directory: "", registry }
    }

    /// Returns the URL or the path of a store as it is from the working directory.
    fn resolve(self, url: &str) -> String {
        let (scheme, path) = match StoreUrl(url).scheme() {
            None => ("", url),
            Some(scheme @ ("fs" | "sqlite")) => url.split_at(scheme.len() + 1),
            Some(_) => return url.to_owned(),
        };
        match path.is_empty() {
            true => url.to_owned(),
            false => format!("{scheme}{}", self.resolve_path(path.as_ref()).display()),
        }
    }

    /// Returns `path` as it is from the working directory. `~` is the home directory.
    fn resolve_path(self, path: &Path) -> PathBuf {
        let below_home = path.strip_prefix("~").ok().and_then(|rest| Some(env::home_dir()?.join(rest)));
        below_home.unwrap_or_else(|| Path::new(self.directory).join(path))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StackFile {
    /// One store, or several that are combined.
    store: Spanned<SourceSettings>,
    /// The layers, starting with the one next to the store.
    #[serde(default)]
    layer: Vec<Spanned<LayerEntry>>,
}

impl Stack {
    /// Creates a stack from the URL of a store or the path of a stack file.
    ///
    /// A path that ends in `.toml` is read as a stack file. For any other URL or path, the stack is
    /// the store without layers.
    ///
    /// # Errors
    /// The errors of [`load`](Stack::load).
    pub fn from_url(url: &str) -> Result<Self> {
        Registry::new().stack(url)
    }

    /// Works like [`from_url`](Stack::from_url) for a URL that is in `place`.
    fn from_url_at(url: &str, place: Place<'_>) -> Result<Self> {
        crate::url::mistaken_path::check_path(url, place.directory)?;
        let url = place.resolve(url);
        if Self::is_stack_file(&url) {
            Self::load_at(url.as_ref(), place)
        } else {
            Ok(Self::new(Source::Url(url), Vec::new(), place.registry))
        }
    }

    /// Returns `true` if `url` is the path of a stack file: it ends in `.toml` and has no scheme.
    pub fn is_stack_file(url: &str) -> bool {
        StoreUrl(url).scheme().is_none() && url.ends_with(".toml")
    }

    /// Returns the URLs of all stores, without their layers.
    ///
    /// The URL of a [registered](Registry) scheme lacks its credentials and its parameters.
    pub fn stores(&self) -> Vec<&str> {
        match &self.source {
            Source::Url(url) => vec![url],
            source => source.members().into_iter().flat_map(Self::stores).collect(),
        }
    }

    /// Returns each store on an S3 server other than AWS, and how that server differs from S3.
    ///
    /// The texts are for people. They come from the saved test, so nothing is written.
    ///
    /// # Errors
    /// The errors of [`open`](crate::open), and those of one read for each such store.
    #[cfg(feature = "s3-base")]
    pub async fn server_findings(&self) -> Result<Vec<(String, Vec<String>)>> {
        let mut found = Vec::new();
        for stack in self.with_descendants() {
            let Source::Url(url) = &stack.source else { continue };
            if StoreUrl(url).scheme() == Some("s3") {
                let bucket = crate::url::bucket::s3_builder(StoreUrl(url), &stack.variables)?.0.await?;
                found.extend(bucket.server_findings().await?.map(|lines| (bucket.to_string(), lines)));
            }
        }
        Ok(found)
    }

    /// Returns `true` if values are encrypted on their way to a store.
    pub fn encrypts(&self) -> bool {
        self.has_own_encryption() || self.source.members().into_iter().any(Self::encrypts)
    }

    /// Returns `true` if the stack, or a stack file in it, has the layer `atomic`.
    pub fn has_atomic(&self) -> bool {
        self.layers.iter().any(|(_, layer)| layer.name() == "atomic")
            || self.source.members().into_iter().any(Self::has_atomic)
    }

    /// Returns the directories of all stores that are in one.
    #[cfg(unix)]
    pub fn directories(&self) -> Vec<&Path> {
        self.stores().into_iter().filter_map(crate::url::directory).collect()
    }

    /// Reads a stack file.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the file cannot be read
    /// or is larger than 1 MiB, and for the reasons of [`parse`](Stack::parse).
    pub fn load(path: impl AsRef<Path>) -> Result<Self> {
        Self::load_at(path.as_ref(), Place::new(&Registry::new()))
    }

    fn load_at(path: &Path, place: Place<'_>) -> Result<Self> {
        let text = read_file(path).map_err(|source| {
            let is_text = source.kind() != std::io::ErrorKind::InvalidData;
            let advice = if is_text { "check the path" } else { "save it as UTF-8" };
            let message = format!("the stack file {} cannot be read: {source}; {advice}", path.display());
            Error::invalid_input(message).with_source(source)
        })?;
        let file = Some(path.to_owned());
        let directory = path.parent().unwrap_or(Path::new("")).to_str().filter(|name| !name.contains('?'));
        let directory = directory.ok_or_else(|| {
            let message =
                "the directory of the stack file has a name that URLs cannot contain; move the file";
            Error::invalid_input(message)
        })?;
        Self::parse_at(&text, Place { directory, ..place })
            .map(|stack| Self { file: file.clone(), ..stack })
            .map_err(|error| in_file(&file, error))
    }

    /// Reads a stack from text in the format of the file.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput), with the line and the
    /// reason:
    ///
    /// - if the text is not valid TOML,
    /// - if it contains an unknown setting,
    /// - if the order of the layers makes no sense.
    pub fn parse(text: &str) -> Result<Self> {
        Registry::new().parse(text)
    }

    fn parse_at(text: &str, place: Place<'_>) -> Result<Self> {
        let file: StackFile = toml::from_str(text).map_err(|error| {
            let message = parser_message(&error);
            match error.span() {
                Some(span) => {
                    let line = line_number(text, span.start);
                    at_line(line, with_hint(text.lines().nth(line - 1).unwrap_or_default(), message))
                }
                None => Error::invalid_input(message),
            }
        })?;
        let store_line = line_number(text, file.store.span().start);
        let source = file.store.into_inner().check(text, store_line, place)?;
        let mut layers = Vec::new();
        for entry in file.layer {
            let line = line_number(text, entry.span().start);
            let mut layer = entry.into_inner().check(text, place.registry)?;
            layer.resolve_paths(place);
            layers.push((line, layer));
        }
        order::check_order(&layers, &source.members())?;
        Ok(Self::new(source, layers, place.registry))
    }

    fn new(source: Source, layers: Vec<(usize, LayerSettings)>, registry: &Registry) -> Self {
        let (source, url) = match source {
            Source::Url(url) => (Source::Url(Registry::shown(&url)), SecretUrl(url)),
            combined => (combined, SecretUrl::default()),
        };
        Self {
            file: None,
            source,
            layers,
            no_writes: None,
            frames: Frames::Required,
            variables: Variables::default(),
            registry: registry.clone(),
            url,
        }
    }

    /// Returns the registry with which the stack was read.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Opens the single store of this stack, without layers.
    pub(crate) async fn open_url(&self, if_missing: IfMissing) -> Result<Store> {
        self.registry.open_url(&self.url.0, if_missing, &self.variables).await
    }

    /// Returns the whole URLs of all stores.
    fn secret_urls(&self) -> Vec<&str> {
        match &self.source {
            Source::Url(_) => vec![&self.url.0],
            source => source.members().into_iter().flat_map(Self::secret_urls).collect(),
        }
    }

    /// Opens the store and adds the layers. Like [`open`](crate::open), it never creates a store.
    ///
    /// An underlying store that is missing or down is opened by the first call that needs it.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput), with the line, if a layer
    /// rejects a setting. Otherwise the errors of [`open`](crate::open).
    pub async fn open(&self) -> Result<OpenStack> {
        self.open_with(IfMissing::Fail).await
    }

    /// Does the same as [`open`](Stack::open).
    ///
    /// # Errors
    /// The errors of [`open`](Stack::open).
    pub async fn open_existing(&self) -> Result<OpenStack> {
        self.open().await
    }

    /// Works like [`open`](Stack::open), but [creates](crate::create) a missing store, and records
    /// the layers in it.
    ///
    /// An underlying store is created only if it is new. If a layer rejects a setting, none is.
    ///
    /// # Errors
    /// The errors of [`open`](Stack::open) and [`create`](crate::create).
    pub async fn create(&self) -> Result<OpenStack> {
        self.open_with(IfMissing::Create).await
    }

    pub(crate) fn open_with(&self, if_missing: IfMissing) -> BoxFuture<'_, Result<OpenStack>> {
        Box::pin(async move {
            let opened = self.build().await?.open_alone(if_missing).await;
            let mut opened = opened.map_err(|error| self.advise_creation(error))?;
            if if_missing == IfMissing::Create && !self.is_read_only() {
                Box::pin(record_layers(&opened, false)).await?;
            }
            // A layer could otherwise acknowledge a write before the store refuses it.
            opened.store = self.restrict(opened.store);
            Ok(opened)
        })
    }

    fn advise_creation(&self, error: Error) -> Error {
        let name = self.file.as_ref().map_or_else(|| self.stores().join(" "), |it| it.display().to_string());
        advise_creation(error, &name)
    }
}

fn read_file(path: &Path) -> std::io::Result<String> {
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        let message = "it is not a file of at most 1 MiB (for a store in a directory, use \"fs:PATH\")";
        return Err(std::io::Error::new(std::io::ErrorKind::InvalidInput, message));
    }
    std::fs::read_to_string(path)
}

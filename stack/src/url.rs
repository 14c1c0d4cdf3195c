//! Opens a store by URL.

#[cfg(any(feature = "s3-base", feature = "r2-base", feature = "gcs-base", feature = "azure-base"))]
pub(crate) mod bucket;
#[cfg(test)]
mod cloud_tests;
#[cfg(feature = "etcd")]
mod etcd;
pub(crate) mod mistaken_path;
#[cfg(any(
    unix,
    feature = "s3-base",
    feature = "r2-base",
    feature = "gcs-base",
    feature = "azure-base",
    feature = "etcd",
    feature = "remote"
))]
mod parameters;
#[cfg(feature = "remote")]
mod remote;
pub(crate) mod scheme;
pub(crate) mod schemes;
#[cfg(any(feature = "etcd", feature = "remote"))]
mod servers;

use std::{collections::BTreeMap, fmt};

use leasehold_core::{Error, ErrorKind, Result, Store, safety::Refusal};

use crate::Registry;

/// Opens the store at a URL or a path.
///
/// | URL | store |
/// |---|---|
/// | `mem:` | a new store in memory |
/// | `fs:PATH`, or only a path | a directory (not on Windows) |
/// | `sqlite:PATH` | an SQLite database (feature `sqlite`, not on Windows) |
/// | `etcd://HOST:PORT,…/PREFIX` | an etcd cluster (feature `etcd`) |
/// | `leasehold://HOST:PORT,…/NAMESPACE` | a store that other hosts serve (feature `remote`) |
/// | `postgres://HOST/DATABASE` | a table of a PostgreSQL database (feature `postgres`) |
/// | `s3://BUCKET` | a bucket on Amazon S3 or a compatible server (feature `s3`) |
/// | `r2://ACCOUNT/BUCKET` | a bucket on Cloudflare R2 (feature `r2`) |
/// | `gs://BUCKET` | a bucket on Google Cloud Storage (feature `gcs`) |
/// | `az://CONTAINER` | a container on Azure Blob Storage (feature `azure`) |
/// | a path that ends in `.toml` | the store and the layers in this stack file (feature `stack`) |
///
/// A prefix can follow the name of a bucket or container, as in `s3://photos/2026`. The store then
/// consists of the keys under this prefix. A [`Registry`] adds the schemes of a program.
///
/// `open` never creates a store; [`create`] does. If a disk is not mounted or a path is mistyped, a
/// new store would have locks and counters of its own. `mem:` and a prefix of a bucket need no
/// creation. `open` sends no request to a bucket, so the first call reports a missing one.
///
/// ```
/// # #[tokio::main] async fn main() -> leasehold::Result<()> {
/// # let directory = tempfile::tempdir().unwrap();
/// # let path = directory.path().to_str().unwrap();
/// # leasehold::create(path).await?;
/// let store = leasehold::open(&format!("fs:{path}?durable=false")).await?;
/// store.put("greeting", "hello").await?;
/// # Ok(()) }
/// ```
///
/// # Underlying stores of combined stores
///
/// A store knows its role in a combined store, also if it is opened alone:
///
/// - A hot store returns an error for a value that is in the cold store.
/// - A replica has no key that was deleted in the primary.
/// - A replica, a partition and a store of a route refuse writes.
/// - The old store of a migration, and a store that a route has replaced, refuse writes and locks.
///
/// The role costs one read, before the first write or the first value that could be a stub. A
/// handle that keeps writing reads it again each minute, but no renewal waits for that. A combined
/// store that receives the returned store as an underlying store sees it as it is stored.
///
/// # Stores with layers
///
/// A stack file records its layers `compress`, `encrypt` and `verify` in the store. If a namespace
/// began with `encrypt` or `verify`, a put without that layer returns
/// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput). The record is read beside the role.
///
/// If you add one of these layers to the returned store, its first put records its name. The
/// command and Python then replace none of its values by plain text. A layer above a
/// [`namespace`](Store::namespace) is not recorded, so a layer for each tenant costs nothing.
///
/// If the layer `Atomic` has written to a store, its keys return
/// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) until you add the layer. Leases, locks
/// and logs work without it. This costs two reads, at the same time as the first call. Once the
/// layer is in use, the check ends for all clones of the returned store.
///
/// # Parameters
///
/// Parameters follow a `?` and are separated by `&`. Their values are percent-decoded.
///
/// | URL | parameter | effect |
/// |---|---|---|
/// | `fs:` | `durable=false` | Acknowledges writes before they are on the disk. |
/// | | `single_host=true` | Accepts NFS, SMB, FUSE and similar, if only this machine uses the store. |
/// | `sqlite:` | | The same parameters as `fs:`. |
/// | `etcd:` | `tls=true` | Uses TLS, with the certificate authorities (CAs) that the operating system trusts. |
/// | | `ca=PATH` | Uses TLS, with the CA whose certificate is in this PEM file. |
/// | | `cert=PATH`, `key=PATH` | Sends this client certificate, which has this private key. |
/// | | `user=NAME` | Authenticates as this user. Default: `ETCDCTL_USER`. |
/// | | | The defaults of the files are `ETCDCTL_CACERT`, `ETCDCTL_CERT` and `ETCDCTL_KEY`. |
/// | `leasehold:` | `tls=BOOL` | Uses TLS or not. Default: `true`, except to this machine. |
/// | | `ca=`, `cert=`, `key=` | The same as for `etcd:`. |
/// | | `zone=NAME` | Prefers servers in this zone. |
/// | | `routing=NAME` | `lowest-latency` (the default), `least-loaded` or `round-robin`. |
/// | | `consistency=NAME` | Reads from a Raft cluster: `latest` (the default), `read-your-writes` or `local`. |
/// | `postgres:` | `table=NAME` | Uses this table. Default: `leasehold`. |
/// | | `notify=true` | Makes the server notify clients of changes. |
/// | | `sslmode=MODE` | As in libpq. Default for other machines: `verify-full`. |
/// | | | The module `postgres` lists the other parameters. |
/// | `s3:` | `endpoint=URL` | Uses this server instead of AWS. |
/// | | `region=NAME` | Signs requests for this region. |
/// | | `path_style=BOOL` | Puts the bucket into the path, not the host name. Default: `true` with an endpoint. |
/// | | `profile=NAME` | Uses this profile of the AWS configuration files. |
/// | | `anonymous=true` | Sends requests without credentials. |
/// | | `conditional_delete=BOOL` | States whether the server supports conditional deletes. Default: `true` on AWS. |
/// | | `conditional_multipart=BOOL` | States the same for conditional multipart uploads. Default: `true` on AWS. |
/// | | `check_nested_keys=false` | Skips the check of new keys on a server that hides `a/b` behind `a`. |
/// | | `server_side_encryption=NAME` | Encrypts new values with `AES256`, `aws:kms` or `aws:kms:dsse`. |
/// | | `kms_key=KEY` | Encrypts new values with this KMS key. |
/// | | `storage_class=CLASS` | Stores new values in this class. |
/// | | `requester_pays=true` | Pays for requests to the bucket of another account. |
/// | | `fips=BOOL`, `dual_stack=BOOL` | Selects the endpoint of AWS. Default: as for the AWS CLI. |
/// | | `throttling_backoff=TIME` | Waits this long after the first refusal. Default: `200ms`. |
/// | `s3:`, `r2:` | `part_bytes=SIZE` | Uploads large values in parts of this size. Default: `8MiB`. |
/// | all buckets | `timeout=TIME` | Ends a request without progress. Default: `10s`; on Google and Azure `30s`. |
/// | | `retry_time=TIME` | Retries a large transfer without progress for this time. Default: `1m`. |
/// | `r2:` | `jurisdiction=eu`, `=us`, `=fedramp` | Selects the jurisdiction of the bucket. |
/// | | `throttling_backoff=TIME` | Waits this long after the first refusal. Default: `1s`. |
/// | | `endpoint=URL` | Uses a simulator. |
/// | | `edge=URL` | Reads through the Worker at this URL, with the access token in `LEASEHOLD_R2_EDGE_TOKEN`. |
/// | `gs:` | `endpoint=URL` | Uses an emulator. |
/// | | `anonymous=true` | Sends requests without credentials. |
/// | `az:` | `account=NAME` | Selects the storage account. Default: `AZURE_STORAGE_ACCOUNT_NAME`. |
/// | | `endpoint=URL` | Uses the account at this URL of an emulator. |
/// | | `anonymous=true` | Sends requests without credentials. |
///
/// # Credentials
///
/// Credentials are never part of the URL. They come from the same places as for the tools of each
/// service:
///
/// - S3 and R2: `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, a profile, or the identity of the
///   machine.
/// - etcd: `ETCDCTL_USER`, which is `NAME:PASSWORD`, or `ETCDCTL_PASSWORD`.
/// - Other hosts: the access token in `LEASEHOLD_ACCESS_TOKEN`.
/// - PostgreSQL: `PGPASSWORD`, or the file `~/.pgpass`. `PGHOST`, `PGUSER` and the other variables
///   of libpq complete the URL.
/// - Google Cloud Storage: the file in `GOOGLE_APPLICATION_CREDENTIALS`, or the identity of
///   the machine.
/// - Azure: `AZURE_STORAGE_ACCOUNT_KEY`, or the identity of the machine.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the scheme or a parameter is
///   unknown. The message lists the known ones.
/// - [`StoreNotFound`](leasehold_core::ErrorKind::StoreNotFound) if the store does not exist.
/// - The error of the adapter if the store cannot be opened.
pub async fn open(url: &str) -> Result<Store> {
    Registry::new().open(url).await
}

/// Does the same as [`open`].
///
/// # Errors
/// The errors of [`open`].
pub async fn open_existing(url: &str) -> Result<Store> {
    open(url).await
}

/// Opens the store at a URL or a path, and creates it if it does not exist.
///
/// The parent of a directory or of an SQLite database must exist. Buckets are created only on S3.
/// Call it when you set up a store, and [`open`] in a service.
///
/// # Errors
/// The errors of [`open`], and those of the request that creates the bucket.
pub async fn create(url: &str) -> Result<Store> {
    Registry::new().create(url).await
}

/// The reaction to a store that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfMissing {
    /// Returns an error. The first request reports a missing bucket.
    Fail,
    /// Creates a directory, a database, a table, or a bucket on S3.
    Create,
}

/// Adds the ways to create the store `name` to the error of a missing one.
pub(crate) fn advise_creation(error: Error, name: &str) -> Error {
    if error.kind() != ErrorKind::StoreNotFound {
        return error;
    }
    let place = if name.contains("://") { "the URL" } else { "the path and the mount" };
    let step = match Registry::new().scheme_of(name) {
        Ok(_) => format!(
            "check {place}; only if the store is new, create it with: leasehold init {name:?} (in Rust, \
             call create; in Python, pass create=True)"
        ),
        // The command does not know a registered scheme.
        Err(_) => format!("check {place}; only if the store is new, call create"),
    };
    error.with_next_step(&step).with_refusal(Refusal::NotCreated)
}

/// The environment variables that a program has replaced. `None` hides a variable.
#[derive(Clone, Default)]
pub(crate) struct Variables(pub(crate) BTreeMap<String, Option<String>>);

impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The values can be secrets.
        f.debug_list().entries(self.0.keys()).finish()
    }
}

/// Returns a URL without its credentials and its parameters, also if they are not escaped.
pub(crate) fn without_secrets(url: &str) -> String {
    let start = url
        .find(':')
        .map_or(0, |colon| colon + 1 + url[colon + 1..].bytes().take_while(|it| *it == b'/').count());
    let host = url.rfind('@').map_or(start, |at| start.max(at + 1));
    let end = url[start..].find(['?', ';', '#']).map_or(url.len(), |end| start + end);
    // The range is reversed if a password has one of these characters, or a parameter has an `@`.
    format!("{}{}", &url[..start], url.get(host..end).unwrap_or("…"))
}

/// Returns the directory of a store, or `None` if `url` is not the URL of one.
#[cfg(all(unix, feature = "stack"))]
pub(crate) fn directory(url: &str) -> Option<&std::path::Path> {
    let url = leasehold_core::store_url::StoreUrl(url);
    let is_directory = matches!(url.scheme(), None | Some("fs")) && !url.file_path().is_empty();
    is_directory.then(|| std::path::Path::new(url.file_path()))
}

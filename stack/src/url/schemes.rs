//! The schemes of the adapters of Leasehold.

use leasehold_core::{Capabilities, Capability, Error, Limits, Result, Store, store_url::StoreUrl};
use leasehold_memory::Memory;

use super::{
    IfMissing,
    scheme::{OpenRequest, Scheme},
};

/// Returns the function that opens a URL, or one that names the feature which this build lacks.
macro_rules! opener {
    ($feature:literal if $enabled:literal, |$url:ident, $request:tt| $open:expr) => {{
        #[cfg(feature = $enabled)]
        let open = |request: OpenRequest| async move {
            let ($url, $request) = (StoreUrl(request.url()), &request);
            $open.await
        };
        #[cfg(not(feature = $enabled))]
        let open = |request: OpenRequest| async move {
            let (scheme, feature) = (StoreUrl(request.url()).scheme().unwrap_or_default(), $feature);
            let message =
                format!("this build has no \"{scheme}:\"; build leasehold with the feature {feature:?}");
            Err(Error::invalid_input(message))
        };
        open
    }};
}

pub(crate) fn own_schemes() -> Vec<Scheme> {
    use Capability::{
        AllKeys, AtomicBatch, Attributes, ConditionalDelete, ConditionalPut, Durable, ExactListSizes,
        Linearizable, UniqueVersions,
    };
    let common = [Linearizable, ConditionalPut, ExactListSizes, Attributes, Durable];
    let common = common.into_iter().fold(Capabilities::none(Limits::default()), Capabilities::with);
    let files = common.with(ConditionalDelete).with(UniqueVersions).with(AllKeys);
    let (database, bucket) = (files.with(AtomicBatch), common.with_single_puts());

    let fs = |it: OpenRequest| async move { open_directory(StoreUrl(it.url()), it.if_missing).await };
    let sqlite = opener!("sqlite" if "sqlite", |url, it| open_database(url, it.if_missing));
    let postgres = opener!("postgres" if "postgres", |url, it| open_table(url, it.if_missing, &it.variables));
    let etcd = opener!("etcd" if "etcd", |url, it| super::etcd::open(url, it.if_missing));
    let remote = opener!("remote" if "remote", |url, _| super::remote::open(url));
    let s3 = opener!("s3" if "s3-base", |url, it| super::bucket::s3(url, it.if_missing, &it.variables));
    let r2 = opener!("r2" if "r2-base", |url, it| super::bucket::r2(url, &it.variables));
    let gs = opener!("gcs" if "gcs-base", |url, _| super::bucket::gs(url));
    let az = opener!("azure" if "azure-base", |url, _| super::bucket::az(url));
    vec![
        Scheme::new("fs", fs).with_example("PATH").expecting(files),
        Scheme::new("sqlite", sqlite).with_example("PATH").expecting(database),
        Scheme::new("postgres", postgres).with_example("//HOST/DATABASE").expecting(database),
        Scheme::new("postgresql", postgres).with_example("//HOST/DATABASE").expecting(database),
        Scheme::new("etcd", etcd).with_example("//HOST").expecting(database),
        Scheme::new("leasehold", remote).with_example("//HOST").expecting(files),
        Scheme::new("s3", s3).with_example("//BUCKET").expecting(bucket),
        Scheme::new("r2", r2).with_example("//ACCOUNT/BUCKET").expecting(bucket),
        Scheme::new("gs", gs).with_example("//BUCKET").expecting(bucket),
        Scheme::new("az", az).with_example("//CONTAINER").expecting(bucket),
        Scheme::new("mem", open_memory).expecting(files),
    ]
}

async fn open_memory(request: OpenRequest) -> Result<Store> {
    match request.url() {
        "mem:" => Ok(Store::new(Memory::new())),
        _ => Err(Error::invalid_input("a store in memory has no name; use \"mem:\"")),
    }
}

#[cfg(not(unix))]
async fn open_directory(_url: StoreUrl<'_>, _if_missing: IfMissing) -> Result<Store> {
    Err(Error::invalid_input(
        "a store in a directory needs Linux or macOS; use \"mem:\" or a bucket such as \"s3://BUCKET\"",
    ))
}

#[cfg(unix)]
async fn open_directory(url: StoreUrl<'_>, if_missing: IfMissing) -> Result<Store> {
    Ok(Store::new(directory_builder(url)?.create(if_missing != IfMissing::Fail).await?))
}

/// Returns the options of a directory.
#[cfg(unix)]
pub(crate) fn directory_builder(url: StoreUrl<'_>) -> Result<leasehold_fs::FsBuilder> {
    let path = file_path(url, "directory", "fs:/var/lib/app")?;
    let mut parameters = super::parameters::Parameters::parse("a directory", &FILE_PARAMETERS, url)?;
    Ok(leasehold_fs::Fs::open(path)
        .durable(parameters.flag("durable")?.unwrap_or(true))
        .single_host(parameters.flag("single_host")?.unwrap_or(false)))
}

#[cfg(all(not(unix), feature = "sqlite"))]
async fn open_database(_url: StoreUrl<'_>, _if_missing: IfMissing) -> Result<Store> {
    Err(Error::invalid_input("an SQLite store needs Linux or macOS"))
}

#[cfg(all(unix, feature = "sqlite"))]
async fn open_database(url: StoreUrl<'_>, if_missing: IfMissing) -> Result<Store> {
    let path = file_path(url, "file", "sqlite:/var/lib/app.db")?;
    let mut parameters = super::parameters::Parameters::parse("an SQLite database", &FILE_PARAMETERS, url)?;
    let builder = leasehold_sqlite::Sqlite::open(path)
        .create(if_missing != IfMissing::Fail)
        .durable(parameters.flag("durable")?.unwrap_or(true))
        .single_host(parameters.flag("single_host")?.unwrap_or(false));
    Ok(builder.await?.into_store())
}

#[cfg(feature = "postgres")]
async fn open_table(url: StoreUrl<'_>, if_missing: IfMissing, variables: &super::Variables) -> Result<Store> {
    let has_password = url.credentials().is_some_and(|credentials| credentials.contains(':'));
    if has_password || ["?password=", "&password="].iter().any(|name| url.0.contains(name)) {
        // The message does not repeat the URL, because it contains a secret.
        return Err(Error::invalid_input(
            "a URL must not contain credentials; put the password into PGPASSWORD or ~/.pgpass",
        ));
    }
    let mut builder = leasehold_postgres::Postgres::open(url.0).create(if_missing != IfMissing::Fail);
    for (name, value) in &variables.0 {
        builder = builder.variable(name, value.clone());
    }
    Ok(builder.await?.into_store())
}

/// The parameters of stores in files.
#[cfg(unix)]
const FILE_PARAMETERS: [&str; 2] = ["durable", "single_host"];

/// Returns the path in the URL of a file or a directory. `kind` and `example` are for the error.
#[cfg(unix)]
fn file_path<'a>(url: StoreUrl<'a>, kind: &str, example: &str) -> Result<&'a str> {
    match url.file_path() {
        "" => Err(Error::invalid_input(format!("the URL needs the path of a {kind}: {example:?}"))),
        // Other programs take this for a relative path, or for a host.
        path if url.scheme().is_some() && path.strip_prefix("//") == Some(url.address()) => {
            let (scheme, path) = (url.scheme().unwrap_or_default(), url.address());
            Err(Error::invalid_input(format!(
                "the path after \"//\" can be relative or absolute; use \"{scheme}:{path}\" or \"{scheme}:/{path}\""
            )))
        }
        path => Ok(path),
    }
}

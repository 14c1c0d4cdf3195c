//! The schemes and layers that a program has registered.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use leasehold::{
    Body, Error, ErrorKind, Key, Middleware, OpenRequest, PutOptions, Registry, Result, Scheme,
    StorageAdapter, Store, Version, async_trait,
    coordination::{Locks, Node},
    fs::Fs,
    log::{BlockStores, Log, Opener},
    maintenance::{Health, check, maintain},
    snapshots::SnapshotRepository,
};
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct Quota {
    max_bytes: u64,
}

#[async_trait]
impl Middleware for Quota {
    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        if !key.is_internal() && body.size().is_none_or(|size| size > self.max_bytes) {
            return Err(Error::new(ErrorKind::StorageFull, "over the quota"));
        }
        inner.put(key, body, options).await
    }
}

/// Returns a registry in which `rows://USER:PASSWORD@NAME?PARAMETERS` is a folder of `root`.
fn registry(root: &Path, is_down: &'static AtomicBool) -> Registry {
    let root = root.to_owned();
    let open = move |request: OpenRequest| {
        let path = root.join(request.url().split(['@', '?']).nth(1).unwrap());
        async move {
            if is_down.load(Ordering::SeqCst) {
                return Err(Error::new(
                    ErrorKind::Unavailable,
                    format!("{:?} is down", request.url().replace("@a", "@A")),
                ));
            }
            Ok(Store::new(Fs::open(path).create(request.may_create()).await?))
        }
    };
    let registry = Registry::new().scheme(Scheme::new("rows", open)).unwrap();
    registry.layer("quota", |quota: Quota| Ok(quota.into_layer())).unwrap()
}

static IS_UP: AtomicBool = AtomicBool::new(false);

#[tokio::test]
async fn registered_names_work_wherever_ours_do() {
    let root = tempfile::tempdir().unwrap();
    let (registry, path) =
        (registry(root.path(), &IS_UP), |name: &str| root.path().join(name).display().to_string());
    fs::write(path("eu.toml"), "store = 'rows://me:hush@eu'\n[[layer]]\nquota = { max-bytes = 5000 }")
        .unwrap();
    fs::write(path("blocks.toml"), "store = 'rows://me:hush@blocks'").unwrap();
    let text = "store = { region = 'eu', regions = [
        { name = 'us', url = 'us', keys = 'us/**' }, { name = 'eu', url = 'eu.toml' }] }
        [[layer]]\nquota = { max-bytes = 5 }
        [[layer]]\ncache = { mode = 'bounded-staleness', capacity = '1MiB', max-age = '1h' }";
    fs::write(path("app.toml"), text).unwrap();
    assert_eq!(registry.open(&path("app.toml")).await.unwrap_err().kind(), ErrorKind::StoreNotFound);
    let store = registry.create(&path("app.toml")).await.unwrap();
    assert_eq!(Vec::from_iter(store.levels().into_iter().map(|it| it.name)), ["geo", "quota", "cache"]);
    store.put("us/a", "small").await.unwrap();
    assert_eq!(store.put("b", "too large").await.unwrap_err().kind(), ErrorKind::StorageFull);
    let locks = Locks::connect(store.latest(), Node::new("a").unwrap()).await.unwrap();
    locks.exclusive("job").await.unwrap().release().await.unwrap();
    locks.close().await.unwrap();

    registry.create(&path("blocks.toml")).await.unwrap();
    let for_blocks = registry.clone();
    let opener = Opener::new(move |address| {
        let registry = for_blocks.clone();
        async move { registry.open(&address).await }
    });
    let log = Log::create(&store.latest(), "events").opener(&opener);
    log.block_stores(BlockStores::new([path("blocks.toml")])).await.unwrap();

    let (stack, backup) =
        (registry.stack(&path("app.toml")).unwrap(), registry.stack("rows://me:hush@backup").unwrap());
    let repository = SnapshotRepository::new(backup.create().await.unwrap().store).unwrap();
    let snapshot = repository.create(&store.latest()).log_opener(&opener).await.unwrap();
    store.flush().await.unwrap();
    let report = maintain(&stack).await.unwrap();
    assert!(report.is_complete(), "{report:?}");
    let report = check(&stack).repository(&backup).read().await.unwrap();
    assert_eq!(report.health(), Health::Good, "{report:?}");
    assert!(!format!("{report:?} {stack:?} {backup:?} {snapshot:?}").contains("hush"));
}

#[tokio::test]
async fn combined_store_starts_while_a_registered_one_is_down() {
    static IS_DOWN: AtomicBool = AtomicBool::new(false);
    let root = tempfile::tempdir().unwrap();
    let text =
        format!("store = {{ home = {:?}, copies = ['rows://me:hush@copy'] }}", root.path().join("home"));
    let stack = registry(root.path(), &IS_DOWN).parse(&text).unwrap();
    stack.create().await.unwrap();
    IS_DOWN.store(true, Ordering::SeqCst);
    let opened = stack.open().await.unwrap();
    opened.store.put("k", "v").await.unwrap();
    assert!(!format!("{opened:?}").contains("hush"));
    IS_DOWN.store(false, Ordering::SeqCst);
    opened.mirrors[0].run().await.unwrap();
    assert!(root.path().join("copy/k").exists());
}

#[tokio::test]
async fn secrets_of_a_url_reach_no_message() {
    static IS_DOWN: AtomicBool = AtomicBool::new(true);
    let root = tempfile::tempdir().unwrap();
    let registries = [&IS_UP, &IS_DOWN].map(|is_down| registry(root.path(), is_down));
    for url in [
        "rows://me:hush@a",
        "rows://:a/hush@a?b",
        "rows://@a?token=hush",
        "rows://@a?token=b@hush",
        "rows:@a?hush",
    ] {
        for registry in registries.iter().chain([&Registry::new()]) {
            let misplaced =
                registry.parse(&format!("store = {{ home = 'a', copies = '{url}' }}")).unwrap_err();
            for error in [registry.open(url).await.unwrap_err(), misplaced] {
                assert!(!format!("{error} {error:?}").contains("hush"), "{error:?}");
            }
        }
    }
    // The hidden parameters still tell two stores apart.
    registries[0]
        .parse("store = [{ keys = 'a/**', url = 'rows://@a?db=1' }, { url = 'rows://@a?db=2' }]")
        .unwrap();
}

#[tokio::test]
async fn wrong_names_and_settings_are_explained() {
    let registry = registry(Path::new("unused"), &IS_UP);
    let scheme = |name| registry.clone().scheme(Scheme::new(name, |_| leasehold::open("mem:"))).unwrap_err();
    let layer = |name| registry.clone().layer(name, |it: Quota| Ok(it.into_layer())).unwrap_err();
    let parse = |layer: &str| registry.parse(&format!("store = 'mem:'\n[[layer]]\n{layer}")).unwrap_err();
    for (error, expected) in [
        (scheme("s3"), "is taken"),
        (scheme("rows"), "is taken"),
        (scheme("my rows"), "not the name of a scheme"),
        (layer("cache"), "is taken"),
        (layer("quota"), "is taken"),
        (registry.open("row://a").await.unwrap_err(), r#""mem:", "rows:""#),
        (parse("qouta = {}"), "verify, quota"),
        (parse("quota = { max = 1 }"), "line 3: unknown field `max`"),
        (parse("quota.max-bytes = 'many'"), "line 3: invalid type"),
    ] {
        assert!(error.message().contains(expected), "{error}");
    }
}

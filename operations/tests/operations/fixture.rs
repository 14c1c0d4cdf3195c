//! The stores of a test, and the names that most tests use.
//!
//! A [`Site`] is a directory, and a [`Place`] is a store in it. A place returns requests such as
//! [`Adopt`], and [`Run`] executes them. Each step opens its stores again, as a new process does.

mod contents;
mod damage;
mod outcome;
mod place;
mod run;
mod site;

pub(crate) use std::time::Duration;

pub(crate) use leasehold_core::{ErrorKind, safety::Refusal};
pub(crate) use leasehold_operations::{
    adopt::Adopt,
    detach::Detach,
    ids::SkipIds,
    migrate::Migrate,
    mirror::{restore::RestoreMirror, sync::SyncMirrors},
    snapshot::{create::Save, prune::PruneSnapshots, restore::RestoreSnapshot, verify::VerifySnapshots},
    tier::change::RecoverTier,
};

pub(crate) use self::{
    damage::Damage,
    place::Place,
    run::{Run, RunCheck, block_on, context},
    site::Site,
};

// The values of `store` in a stack file. `<name>` is a directory or another stack file.
pub(crate) const SINGLE: &str = "<data>";
pub(crate) const MIRROR: &str = "{ home = <data>, copies = [<replica>] }";
pub(crate) const TWO_REPLICAS: &str = "{ home = <data>, copies = [<one>, <two>] }";
pub(crate) const ROUTE: &str = "[{ keys = 'a', url = <other> }, { url = <data> }]";
pub(crate) const PARTITIONS: &str = "{ partitions = [<other>, <data>] }";
/// Tiers in which no value becomes old enough to move.
pub(crate) const IDLE_TIERS: &str = "{ hot = <data>, cold = <cold> }";
/// Tiers in which each run moves the [`large`] values.
pub(crate) const TIERS: &str = "{ hot = <data>, cold = <cold>, min-idle = '0s', min-bytes = '1KiB' }";
/// Tiers in which each run moves all values, and deletes the unused ones.
pub(crate) const EAGER_TIERS: &str =
    "{ hot = <data>, cold = <cold>, min-idle = '0s', min-bytes = '1', grace = '0s' }";

pub(crate) const ATOMIC: &str = "{ atomic = {} }";
pub(crate) const COMPRESS: &str = "{ compress = { codec = 'lz4' } }";
pub(crate) const ENCRYPT: &str = "{ encrypt = { keys = [{ id = '1', file = 'key1' }] } }";
pub(crate) const NAMESPACE: &str = "{ namespace = { name = 'app' } }";
pub(crate) const READ_ONLY: &str = "{ read-only = {} }";
pub(crate) const VERIFY: &str = "{ verify = {} }";

pub(crate) const LOG_SETTINGS: &str = "_cluster/logs/jobs/settings";
pub(crate) const KEEP_IDS: SkipIds = SkipIds { margin: Some(0) };

/// Returns a new site with the stack file `app.toml`. The first write creates its stores.
pub(crate) fn setup(store: &str, layers: &[&str]) -> (Site, Place) {
    let site = Site::new();
    let app = site.stack("app.toml", store, layers);
    (site, app)
}

/// Works like [`setup`], and then writes `1` to the key `a` and maintains the store.
pub(crate) fn maintained(store: &str, layers: &[&str]) -> (Site, Place) {
    let (site, app) = setup(store, layers);
    app.put("a", "1").maintain().succeeds();
    (site, app)
}

/// Works like [`setup`], and then writes `1` to the key `a` and saves the store in `backup`.
pub(crate) fn saved(store: &str, layers: &[&str]) -> (Site, Place) {
    let (site, app) = setup(store, layers);
    app.put("a", "1").save("backup").succeeds();
    (site, app)
}

/// Returns a mirror whose primary has a partitioned cold store.
///
/// It has the large value `a`, the small value `b`, and a log with blocks in two stores.
pub(crate) fn nested() -> (Site, Place) {
    let cache = "{ cache = { mode = 'revalidate', capacity = '1MiB', disk = 'cache' } }";
    let (site, app) = setup("{ home = <tiers.toml>, copies = [<replica>] }", &[cache]);
    let settings = "min-idle = '0s', min-bytes = '2KiB', promote = '64MiB'";
    site.stack("tiers.toml", &format!("{{ hot = <hot>, cold = <cold.toml>, {settings} }}"), &[]);
    site.stack("cold.toml", "{ partitions = [<cold1>, <cold2>] }", &[]);
    site.at("blocks2").init();
    app.put("a", &large()).put("b", "small").create_log(&["blocks", "blocks2"]).append(1..=3);
    (site, app)
}

/// Returns the layer `encrypt` with some of the keys 1 to 3. The first one is the current key.
pub(crate) fn keys(ids: &[u8]) -> String {
    let keys = Vec::from_iter(ids.iter().map(|id| format!("{{ id = '{id}', file = 'key{id}' }}")));
    format!("{{ encrypt = {{ keys = [{}] }} }}", keys.join(", "))
}

/// Returns about 17 kB of text that can be compressed.
pub(crate) fn large() -> String {
    (1..=1000).map(|line| format!("this is line {line}\n")).collect()
}

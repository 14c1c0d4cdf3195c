//! Opens a store by URL that another host serves.

use leasehold_core::{Error, Level, Result, Store, store_url::StoreUrl};
use leasehold_remote::{Consistency, Remote, Routing};

use super::{parameters::Parameters, servers::servers};
use crate::guard::{Guard, Handle, Named, Roles};

/// The variable with the access token.
const TOKEN: &str = "LEASEHOLD_ACCESS_TOKEN";

pub(super) async fn open(url: StoreUrl<'_>) -> Result<Store> {
    let advice = format!("put the access token into {TOKEN}");
    let servers = servers(url, "leasehold://127.0.0.1:7400", &advice)?;
    let known = ["tls", "ca", "cert", "key", "routing", "zone", "consistency"];
    let mut parameters = Parameters::parse("a store on another host", &known, url)?;
    let mut builder = Remote::connect(servers);
    if let Some(tls) = parameters.flag("tls")? {
        builder = builder.tls(tls);
    }
    if let Some(ca) = parameters.text("ca") {
        builder = builder.ca_file(ca);
    }
    match (parameters.text("cert"), parameters.text("key")) {
        (Some(certificate), Some(key)) => builder = builder.client_certificate_files(certificate, key),
        (None, None) => {}
        _ => return Err(Error::invalid_input("cert and key belong together; set both")),
    }
    if let Some(zone) = parameters.text("zone") {
        builder = builder.zone(zone);
    }
    if let Some(routing) = parameters.text("routing") {
        builder = builder.routing(match routing.as_str() {
            "lowest-latency" => Routing::LowestLatency,
            "least-loaded" => Routing::LeastLoaded,
            "round-robin" => Routing::RoundRobin,
            _ => {
                return Err(Error::invalid_input(
                    "routing must be lowest-latency, least-loaded or round-robin",
                ));
            }
        });
    }
    if let Some(consistency) = parameters.text("consistency") {
        builder = builder.consistency(match consistency.as_str() {
            "latest" => Consistency::Latest,
            "read-your-writes" => Consistency::ReadYourWrites,
            "local" => Consistency::Local,
            _ => return Err(Error::invalid_input("consistency must be latest, read-your-writes or local")),
        });
    }
    let token = std::env::var(TOKEN).unwrap_or_default();
    // `$(cat FILE)` keeps a byte order mark and a carriage return.
    let token = token.trim_start_matches('\u{feff}').trim_ascii();
    if !token.is_empty() {
        builder = builder.token(token);
    }
    let remote = builder.await?;
    let (server, level) =
        (Store::new(remote.clone()), if remote.decrypts() { Level::ENCRYPT_ON_SERVER } else { "" });
    let guard = Guard::new(&server, None, Handle { roles: Roles::OfOuterStore, ..Handle::default() });
    let mut names = url.path().trim_end_matches('/').split_terminator('/');
    let store = names.try_fold(server, |outer, name| guard.add_above_layers(outer).namespace(name))?;
    // The namespaces are a part of the URL, and no levels.
    Ok(Store::from_adapter(store.adapter().clone()).layer(Named(level, |inner| inner)))
}

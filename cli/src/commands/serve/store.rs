//! The command `serve store`.

use std::path::PathBuf;

use clap::Args;
use leasehold::remote::{ServerCredentials, StoreServer};
use leasehold_stack::Frames;
use serde_json::json;

use super::MAX_CONNECTIONS;
use crate::{
    access::{
        files::{AccessFiles, AccessTexts, TlsArgs},
        reload::Reloader,
    },
    admin::{Admin, MonitoringArgs},
    descriptors,
    exit::CliError,
    output,
    signals::Signals,
    store,
};

const HELP: &str = "\
Example, with one machine:
  export LEASEHOLD_ACCESS_TOKEN=$(openssl rand -hex 20)
  leasehold serve store --store ./data
  leasehold ls --store leasehold://127.0.0.1

Other machines can connect only with TLS:
  leasehold serve store --store ./data --listen 0.0.0.0:7400 --cert server.crt --key server.key
  leasehold ls --store leasehold://HOST?ca=ca.crt

Clients need the access token in the environment variable LEASEHOLD_ACCESS_TOKEN of this command, \
or a token in the file of --tokens:

  [[token]]
  secret = \"...\"
  access = \"read-only\"     # or read-write, the default
  namespace = \"reports\"    # only these keys, for leasehold://HOST/reports

With --client-ca, they need a certificate. `leasehold cert` creates certificates.

The server reads its access tokens and certificates again when their files change, and on HUP.

INT and TERM stop the server after the current calls, or after 5 s. A second signal stops it at once.";

#[derive(Args, Debug)]
#[command(after_help = HELP)]
pub(crate) struct StoreArgs {
    /// The address to listen on; port 0 selects a free port
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:7400")]
    listen: String,
    /// Read the access tokens of the clients from this file, instead of the environment
    #[arg(long, value_name = "FILE")]
    tokens: Option<PathBuf>,
    #[command(flatten)]
    tls: TlsArgs,
    /// The zone of this machine; clients in the same zone prefer the server
    #[arg(long, value_name = "NAME")]
    zone: Option<String>,
    /// Print the address of the server as one line of JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub(super) monitoring: MonitoringArgs,
}

pub(crate) async fn run(arguments: StoreArgs, url: &str) -> Result<u8, CliError> {
    let StoreArgs { listen, tokens, tls, zone, json, monitoring } = arguments;
    let files = AccessFiles::of_server(tokens, tls);
    let texts = files.read().map_err(CliError::usage)?;
    if texts.tokens()?.is_empty() && texts.ca.is_none() {
        let message = "clients need credentials; set LEASEHOLD_ACCESS_TOKEN to a long random text, or use --tokens or --client-ca";
        return Err(CliError::usage(message));
    }
    let first_credentials = credentials(&texts)?;
    let mut signals = Signals::receive()?;
    let admin = Admin::of_server(&monitoring)?;
    let store = signals.run_until_terminated(store::open_to_serve(url, Frames::Required)).await?;
    let mut server = StoreServer::new(store.clone()).credentials(first_credentials);
    server = server.max_connections(descriptors::max_connections(MAX_CONNECTIONS));
    let has_tls = texts.certificate.is_some();
    if let Some(zone) = zone {
        server = server.zone(zone);
    }
    let server = signals.run_until_terminated(async { Ok(server.bind(listen).await?) }).await?;
    let url = format!("leasehold://{}", server.address());
    let mut reloader = Reloader::new(&files, texts);
    admin.set_serving(store.clone(), &url, reloader.is_accepted());
    // A closed stdout does not stop the server.
    if json {
        output::print_json(&json!({"url": url, "address": server.address().to_string()}))?;
    } else {
        // Others need the name in the certificate.
        let hint = if has_tls { String::new() } else { format!("; try: leasehold ls --store {url}") };
        output::print_line(&format!("serving {store} at {url}{hint}"))?;
    }
    let apply = |texts: &AccessTexts| Ok(server.set_credentials(&credentials(texts)?)?);
    reloader.run_until_stopped(&mut signals, apply).await;
    admin.set_stopping();
    let stop = async {
        server.stop().await;
        // A layer can delay writes.
        Ok(store.flush().await?)
    };
    signals.run_until_terminated(stop).await.map(|()| 0)
}

fn credentials(texts: &AccessTexts) -> Result<ServerCredentials, CliError> {
    let mut credentials =
        texts.tokens()?.into_iter().fold(ServerCredentials::default(), ServerCredentials::token);
    if let (Some(certificate), Some(key)) = (&texts.certificate, &texts.key) {
        credentials = credentials.certificate(&certificate.text, &key.text);
    }
    if let Some(ca) = &texts.ca {
        credentials = credentials.client_ca(&ca.text);
    }
    Ok(credentials)
}

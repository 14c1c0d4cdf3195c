//! The command `serve s3`.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use leasehold::remote::protocol::tls_config;
use leasehold_s3_server::S3Server;
use leasehold_stack::Frames;
use serde_json::json;

use super::{MAX_CONNECTIONS, credentials};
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
Example:
  leasehold serve s3 --store ./data --bucket photos

Requests are encrypted only with --cert and --key. Use them, or a proxy with TLS, before you listen \
on more than this machine. `leasehold cert` creates certificates.

Clients sign their requests with the key pair in the environment variables AWS_ACCESS_KEY_ID and \
AWS_SECRET_ACCESS_KEY of this command, and with AWS_SESSION_TOKEN if it is set. With \
--credentials, they use any profile of FILE instead, which has the format of ~/.aws/credentials:

  [default]
  aws_access_key_id = ...
  aws_secret_access_key = ...

A profile can restrict its key pair with these settings:

  leasehold_access = read-only
  leasehold_buckets = photos, music

The object KEY in the bucket B is the value B/KEY in the store. Values that already exist below \
B/ are visible when the bucket B exists. leasehold_buckets replaces --bucket for its key pair. With \
neither, a client can create any bucket, and so read the whole store.

The server reads its key pairs and certificates again when their files change, and on HUP. Without \
such files, HUP stops it with exit code 129.

INT and TERM stop the server after the current requests, or after 5 s. A second signal stops it at once.";

#[derive(Args, Debug)]
#[command(after_help = HELP)]
pub(crate) struct S3Args {
    /// The address to listen on; port 0 selects a free port
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:9000")]
    listen: String,
    /// Read the key pairs of the clients from this file, instead of the environment
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    #[command(flatten)]
    tls: TlsArgs,
    /// A host name of this server, if clients use one with dots; can be repeated
    ///
    /// Clients can then also use http://BUCKET.NAME/KEY. This always works with localhost.
    #[arg(long = "domain", value_name = "NAME")]
    domains: Vec<String>,
    /// Serve only this bucket, and create it if it does not exist; can be repeated
    #[arg(long = "bucket", value_name = "NAME")]
    buckets: Vec<String>,
    /// Reject requests that are signed for another region [default: accept any region]
    #[arg(long, value_name = "REGION")]
    region: Option<String>,
    /// Abort uploads in parts that were not completed after this time
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = humantime::parse_duration)]
    expire_uploads: Duration,
    /// Print a line for each request to stderr
    #[arg(long)]
    pub(super) log: bool,
    /// Serve values that were written through other layers as they are stored, instead of an error
    #[arg(long)]
    raw: bool,
    /// Print the address of the server as one line of JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub(super) monitoring: MonitoringArgs,
}

pub(crate) async fn run(arguments: S3Args, url: &str) -> Result<u8, CliError> {
    let S3Args { listen, domains, buckets, region, expire_uploads, json, monitoring, .. } = arguments;
    let files = AccessFiles::of_server(arguments.credentials, arguments.tls);
    let texts = files.read().map_err(CliError::usage)?;
    let credentials = credentials::read(texts.tokens.as_ref())?;
    let parse_tls = |texts: &AccessTexts| {
        let ca = texts.ca.as_ref().map(|ca| ca.text.as_str());
        let pair = texts.certificate.as_ref().zip(texts.key.as_ref());
        pair.map(|(certificate, key)| tls_config(&certificate.text, &key.text, ca)).transpose()
    };
    let tls = parse_tls(&texts)?;
    let mut signals = Signals::receive()?;
    let admin = Admin::of_server(&monitoring)?;
    let frames = if arguments.raw { Frames::Protected } else { Frames::Hidden };
    let store = signals.run_until_terminated(store::open_to_serve(url, frames)).await?;
    let mut server = S3Server::new(store.clone())
        .max_connections(descriptors::max_connections(MAX_CONNECTIONS))
        .max_upload_age(expire_uploads);
    for credentials in credentials {
        server = server.credentials(credentials);
    }
    server = domains.into_iter().fold(server, S3Server::domain);
    server = buckets.iter().fold(server, S3Server::bucket);
    server = region.into_iter().fold(server, S3Server::region);
    if let Some(config) = tls {
        server = server.tls(config);
    }
    let server = signals.run_until_terminated(async { Ok(server.bind(listen).await?) }).await?;
    let url = server.url();
    if files.certificate.is_none() && !server.address().ip().is_loopback() {
        tracing::warn!(
            "other hosts can connect without encryption; use --cert and --key, or a proxy with TLS"
        );
    }
    let mut reloader = Reloader::new(&files, texts.clone());
    admin.set_serving(store.clone(), &url, reloader.is_accepted());
    // A closed stdout does not stop the server.
    if json {
        output::print_json(&json!({"url": url, "address": server.address().to_string()}))?;
    } else {
        // With TLS, clients need the name in the certificate.
        let hint = format!("; try: aws --endpoint-url {url} s3 ls");
        let hint = if files.certificate.is_some() { "" } else { &hint };
        output::print_line(&format!("serving {store} at {url}{hint}"))?;
    }
    let mut current = texts;
    let apply = |texts: &AccessTexts| {
        let (credentials, tls) = (credentials::read(texts.tokens.as_ref())?, parse_tls(texts)?);
        server.set_credentials(&credentials)?;
        // New settings close all connections, which a new key pair does not need.
        if let Some(config) = tls.filter(|_| !texts.has_same_tls(&current)) {
            server.set_tls(config)?;
        }
        current = texts.clone();
        Ok(())
    };
    let code = if files.tokens.is_none() && files.certificate.is_none() {
        signals.stopped().await
    } else {
        reloader.run_until_stopped(&mut signals, apply).await;
        0
    };
    admin.set_stopping();
    let stop = async {
        server.stop().await;
        // A layer can delay writes.
        Ok(store.flush().await?)
    };
    signals.run_until_terminated(stop).await.map(|()| code)
}

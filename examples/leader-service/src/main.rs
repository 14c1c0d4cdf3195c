//! An HTTP service of which one process at a time writes to a SlateDB database in a bucket.
//!
//! The other processes respond with status 503, and take over when the leader stops or dies.
//!
//! ```sh
//! export AWS_BUCKET=my-bucket    # for MinIO, also AWS_ENDPOINT and AWS_ALLOW_HTTP=true
//! cargo run -- 127.0.0.1:7001 &
//! cargo run -- 127.0.0.1:7002 &
//! curl -X PUT -d ada 127.0.0.1:7001/user
//! kill %1
//! curl 127.0.0.1:7002/user       # prints "ada"
//! ```

mod http;

use std::{error::Error, sync::Arc};

use leasehold::{
    Store,
    coordination::{Elections, Leadership, Node},
    object_store::{ObjectStoreAdapter, StoreProfile, renew_in_background},
};
use object_store::{
    ClientConfigKey, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
};
use slatedb::Db;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    sync::watch,
};
use tokio_util::sync::CancellationToken;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main]
async fn main() -> Result<()> {
    let address = std::env::args().nth(1).ok_or("no address was given; pass one, such as 127.0.0.1:7001")?;
    let listener = TcpListener::bind(address).await?;
    let address = listener.local_addr()?.to_string();
    let shutdown = shutdown_at_sigterm()?;

    let builder = AmazonS3Builder::from_env();
    let elections = Elections::connect(store_for_leases(builder.clone())?, Node::new(&address)?).await?;
    let (database, current_database) = watch::channel(None);
    let service = Service { objects: Arc::new(builder.build()?), database, shutdown: shutdown.clone() };

    println!("listening on {address}");
    let server = axum::serve(listener, http::router(current_database));
    let server = async { Ok(server.with_graceful_shutdown(shutdown.cancelled_owned()).await?) };
    tokio::try_join!(server, service.run(elections)).map(drop)
}

/// Builds a client that shares no connection with the program, and that sends each request once.
fn store_for_leases(builder: AmazonS3Builder) -> Result<Store> {
    let builder = builder
        .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::PoolMaxIdlePerHost), "0")
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
    let credentials = renew_in_background(builder.clone().build()?.credentials().clone());
    let client = builder.with_credentials(credentials).build()?;
    let profile = StoreProfile::s3().without_internal_retries();
    Ok(Store::new(ObjectStoreAdapter::new(Arc::new(client), profile)))
}

fn shutdown_at_sigterm() -> Result<CancellationToken> {
    let (mut terminate, shutdown) = (signal(SignalKind::terminate())?, CancellationToken::new());
    let trigger = shutdown.clone();
    tokio::spawn(async move { terminate.recv().await.inspect(|()| trigger.cancel()) });
    Ok(shutdown)
}

struct Service {
    objects: Arc<dyn ObjectStore>,
    /// The database that requests use. `None` while another process leads.
    database: watch::Sender<Option<Db>>,
    shutdown: CancellationToken,
}

impl Service {
    /// Leads whenever it can, until the shutdown.
    async fn run(&self, elections: Elections) -> Result<()> {
        while let Some(won) =
            self.shutdown.run_until_cancelled(elections.campaign("writer").into_future()).await
        {
            let leadership = won?;
            let result = self.lead(&leadership).await;
            // This fails after a loss. A successor then needs no release.
            let _ = leadership.resign().await;
            result?;
        }
        // The cancelled campaign may just have won.
        elections.close().await;
        Ok(())
    }

    /// Serves the database until the leadership is lost, or until the shutdown.
    async fn lead(&self, leadership: &Leadership) -> Result<()> {
        // SlateDB fences the former writer, which may not know yet that it has been replaced.
        let database = Db::open("db", self.objects.clone()).await?;
        let mut status = database.subscribe();
        self.database.send_replace(Some(database.clone()));
        tokio::select! {
            reason = leadership.ended() => eprintln!("the leadership is lost: {reason}"),
            // A former leader that was paused before it opened the database fences this one, too.
            _ = status.wait_for(|status| status.close_reason.is_some()) => eprintln!("the database has failed"),
            () = self.shutdown.cancelled() => {}
        }
        self.database.send_replace(None);
        // A fenced database cannot be flushed, but each acknowledged write is stored already.
        database.close().await.unwrap_or_else(|error| eprintln!("{error}"));
        Ok(())
    }
}

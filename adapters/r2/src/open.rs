//! Opening a bucket as a store.

use std::{fmt, future::IntoFuture, sync::Arc, time::Duration};

use leasehold_core::{BoxFuture, Environment, Error, Result};
use leasehold_s3::{S3, S3Builder};

use crate::{edge::EdgeClient, store::R2};

/// The time between two writes of one key that R2 accepts. It responds to others with status 429.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The default of `CACHE_SECONDS` of the Worker.
const DEFAULT_EDGE_AGE: Duration = Duration::from_secs(60);

/// The jurisdiction that the data of a bucket stays in.
///
/// See <https://developers.cloudflare.com/r2/reference/data-location/>.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Jurisdiction {
    /// No restriction.
    #[default]
    Default,
    /// The European Union.
    Eu,
    /// Data centres that comply with FedRAMP, a programme of the United States.
    FedRamp,
    /// The United States.
    Us,
}

/// A builder that opens a bucket on R2 as a store.
///
/// [`R2::bucket`] creates it, and `.await` opens the bucket. This sends no request. The credentials
/// come from the same sources as those of [`S3Builder`].
#[must_use = "the bucket is opened only by .await"]
#[derive(Clone)]
pub struct R2Builder {
    account_id: String,
    bucket_name: String,
    jurisdiction: Jurisdiction,
    endpoint: Option<String>,
    /// The URL and the access token of the Worker.
    edge: Option<(String, String)>,
    max_edge_age: Duration,
    environment: Environment,
    s3: S3Builder,
}

impl R2 {
    /// Opens a bucket as a store. `.await` on the returned builder opens it.
    ///
    /// `account_id` has 32 hexadecimal digits.
    ///
    /// # Errors
    /// `.await` returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the account
    /// id, the name of the bucket or a URL is not valid.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(account_id: &str) -> leasehold_core::Result<()> {
    /// let photos = leasehold_r2::R2::bucket(account_id, "photos").await?;
    /// # Ok(()) }
    /// ```
    pub fn bucket(account_id: impl Into<String>, bucket: impl Into<String>) -> R2Builder {
        let bucket_name = bucket.into();
        R2Builder {
            account_id: account_id.into(),
            jurisdiction: Jurisdiction::Default,
            endpoint: None,
            edge: None,
            max_edge_age: DEFAULT_EDGE_AGE,
            environment: Environment::default(),
            s3: S3::bucket(bucket_name.clone())
                .region("auto")
                .fips(false)
                .documented()
                .path_style(true)
                .conditional_delete(false)
                // See <https://developers.cloudflare.com/r2/api/s3/conditional-operations/>.
                .conditional_multipart(true)
                .throttling_backoff(WRITE_INTERVAL),
            bucket_name,
        }
    }
}

impl R2Builder {
    /// Sets the jurisdiction in which the bucket was created. The default is
    /// [`Jurisdiction::Default`].
    pub fn jurisdiction(mut self, jurisdiction: Jurisdiction) -> Self {
        self.jurisdiction = jurisdiction;
        self
    }

    /// Sets the URL of another server, such as a simulator. The default is the endpoint of the
    /// account.
    pub fn endpoint(mut self, url: impl Into<String>) -> Self {
        self.endpoint = Some(url.into());
        self
    }

    /// Sets the access key: the id and the secret of an R2 API token.
    ///
    /// The default is `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or the next source of
    /// [`S3Builder`].
    pub fn access_key(mut self, id: impl Into<String>, secret: impl Into<String>) -> Self {
        self.s3 = self.s3.access_key(id, secret);
        self
    }

    /// Reads values through the edge cache at `url`, with its access token `token`. The default is
    /// no edge cache.
    ///
    /// `url` must start with `https://`, unless the server is on this machine. The token also
    /// allows writes, and others could read it in a request without TLS.
    ///
    /// Reads can then return old values. So the store does not have
    /// [`Linearizable`](leasehold_core::Capability::Linearizable), and leases, locks and elections
    /// need [`Store::latest`](leasehold_core::Store::latest). Writes go to the bucket and purge the
    /// cache.
    pub fn edge(mut self, url: impl Into<String>, token: impl Into<String>) -> Self {
        self.edge = Some((url.into(), token.into()));
        self
    }

    /// Sets the largest age of the values in the edge cache. It must be at least `CACHE_SECONDS` of
    /// the Worker. The default is 60 seconds, as for the Worker.
    ///
    /// For this time after a write, this handle reads the key from the bucket.
    pub fn max_edge_age(mut self, age: Duration) -> Self {
        self.max_edge_age = age;
        self
    }

    /// Sets the time after which a request without progress fails. See [`S3Builder::timeout`].
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.s3 = self.s3.timeout(timeout);
        self
    }

    /// Sets how long a large transfer is retried. See [`S3Builder::retry_time`].
    pub fn retry_time(mut self, time: Duration) -> Self {
        self.s3 = self.s3.retry_time(time);
        self
    }

    /// Sets the size of a part of an upload in bytes. See [`S3Builder::part_bytes`].
    pub fn part_bytes(mut self, bytes: u64) -> Self {
        self.s3 = self.s3.part_bytes(bytes);
        self
    }

    /// Sets the first delay after R2 asked for a lower request rate. The default is one second, the
    /// time that R2 requires between two writes of one key.
    ///
    /// A shorter delay doubles with each attempt, as for [`S3Builder::throttling_backoff`].
    pub fn throttling_backoff(mut self, delay: Duration) -> Self {
        self.s3 = self.s3.throttling_backoff(delay);
        self
    }

    /// Replaces an environment variable, only for this bucket. See [`S3Builder::variable`].
    pub fn variable(mut self, name: impl Into<String>, value: Option<String>) -> Self {
        self.s3 = self.s3.variable(name, value);
        self
    }

    /// Sets the clock and the random number generator, for tests.
    pub fn environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    async fn open(self) -> Result<R2> {
        let endpoint = match self.endpoint {
            Some(endpoint) => endpoint,
            None => account_endpoint(&self.account_id, self.jurisdiction)?,
        };
        let edge = match &self.edge {
            Some((url, token)) => {
                let environment = self.environment.clone();
                let edge = EdgeClient::open(&self.bucket_name, url, token, self.max_edge_age, environment);
                Some(Arc::new(edge.await?))
            }
            None => None,
        };
        let bucket = self.s3.endpoint(endpoint).environment(self.environment).await?;
        Ok(R2 { bucket, edge, account_id: self.account_id, bucket_name: self.bucket_name })
    }
}

/// Returns the S3 endpoint of an account.
fn account_endpoint(account_id: &str, jurisdiction: Jurisdiction) -> Result<String> {
    if account_id.len() != 32 || !account_id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        let shown: String = account_id.chars().take(64).collect();
        return Err(Error::invalid_input(format!(
            "{shown:?} is no account id of R2; use the one with 32 hexadecimal digits"
        )));
    }
    let subdomain = match jurisdiction {
        Jurisdiction::Default => "",
        Jurisdiction::Eu => ".eu",
        Jurisdiction::FedRamp => ".fedramp",
        Jurisdiction::Us => ".us",
    };
    Ok(format!("https://{account_id}{subdomain}.r2.cloudflarestorage.com"))
}

impl IntoFuture for R2Builder {
    type Output = Result<R2>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.open())
    }
}

impl fmt::Debug for R2Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("R2Builder").field("bucket", &self.bucket_name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_endpoint_depends_on_jurisdiction() {
        let account_id = "0123456789abcdef0123456789abcdef";
        for (jurisdiction, host) in [
            (Jurisdiction::Default, "0123456789abcdef0123456789abcdef.r2"),
            (Jurisdiction::Eu, "0123456789abcdef0123456789abcdef.eu.r2"),
            (Jurisdiction::Us, "0123456789abcdef0123456789abcdef.us.r2"),
            (Jurisdiction::FedRamp, "0123456789abcdef0123456789abcdef.fedramp.r2"),
        ] {
            let url = account_endpoint(account_id, jurisdiction).unwrap();
            assert_eq!(url, format!("https://{host}.cloudflarestorage.com"));
        }
    }

    #[test]
    fn invalid_account_id_is_rejected() {
        for account_id in
            ["", "photos", "0123456789abcdef0123456789abcdeg", "0123456789abcdef0123456789abcde/"]
        {
            assert!(account_endpoint(account_id, Jurisdiction::Default).is_err(), "{account_id}");
        }
    }
}

//! The builder that opens a bucket, with all its settings.

use std::{fmt, future::IntoFuture, time::Duration};

#[cfg(feature = "aws")]
use aws_credential_types::provider::SharedCredentialsProvider;
use leasehold_core::{
    BoxFuture, Environment, Result,
    transfer::{Link, MAX_PARTS},
};

use crate::{
    endpoint::AddressingStyle, new_values::NewValues, retry::RetryConfig, store::S3, variables::Variables,
};

/// The longest time limit. Adding much more to the current time could overflow.
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// A builder that opens a bucket as a store.
///
/// [`S3::bucket`] creates it, and `.await` opens the bucket. This sends no request to the bucket,
/// except with [`create`](Self::create).
///
/// Settings that the program does not choose come from the environment and the shared configuration
/// files, as for the AWS CLI and the AWS SDKs. Each method names its variables. Empty variables
/// count as unset.
///
/// # Credentials
///
/// The first configured source of this list provides the credentials. A request in their last five
/// minutes starts their renewal in the background. They are also loaded again if the server rejects
/// them.
///
/// 1. The variables `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`.
/// 2. The role of the [`profile`](Self::profile), with `source_profile` or `credential_source`.
/// 3. A web identity: `AWS_ROLE_ARN` and `AWS_WEB_IDENTITY_TOKEN_FILE`, as on EKS, or `role_arn`
///    and `web_identity_token_file` of the profile.
/// 4. IAM Identity Center (`sso_…`) in the profile.
/// 5. The access key of the profile in `~/.aws/credentials`.
/// 6. The `credential_process` of the profile.
/// 7. The access key of the profile in `~/.aws/config`.
/// 8. The files of older tools: `AWS_CREDENTIAL_FILE`, `/etc/boto.cfg` and `~/.boto`.
/// 9. The credentials endpoint of the container, as on ECS and EKS.
/// 10. The instance metadata service of EC2.
///
/// This is the order of the AWS CLI. If that source fails, no other one is used. The error is
/// [retryable](leasehold_core::Error::is_retryable) if the source may recover.
///
/// Profiles with `mfa_serial` or `login_session` are not supported. An expired token of IAM
/// Identity Center is not renewed; run `aws sso login`.
///
/// # Network
///
/// Connections use the proxy in `HTTPS_PROXY`, `HTTP_PROXY` or `ALL_PROXY`, except to the same
/// machine and to the hosts in `NO_PROXY`. TLS trusts the certificate authorities of the machine,
/// and those in the file that `AWS_CA_BUNDLE` or `ca_bundle` of the profile names.
#[must_use = "the bucket is opened only by .await"]
#[derive(Clone)]
pub struct S3Builder {
    pub(crate) bucket: String,
    pub(crate) region: Option<String>,
    pub(crate) endpoint: Option<String>,
    pub(crate) addressing_style: Option<AddressingStyle>,
    pub(crate) fips: Option<bool>,
    pub(crate) dual_stack: Option<bool>,
    pub(crate) new_values: NewValues,
    pub(crate) requester_pays: bool,
    pub(crate) profile: Option<String>,
    pub(crate) credential_source: CredentialSource,
    pub(crate) timeout: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) retry: RetryConfig,
    pub(crate) retry_time: Duration,
    pub(crate) part_bytes: u64,
    pub(crate) max_value_bytes: u64,
    pub(crate) conditional_delete: Option<bool>,
    pub(crate) conditional_multipart: Option<bool>,
    pub(crate) test_prefix: String,
    pub(crate) check_nested_keys: bool,
    pub(crate) is_documented: bool,
    pub(crate) create: bool,
    pub(crate) variables: Variables,
    pub(crate) environment: Environment,
}

/// The source of the credentials that the program chose.
#[derive(Clone)]
pub(crate) enum CredentialSource {
    DefaultChain,
    AccessKey {
        id: String,
        secret: String,
    },
    #[cfg(feature = "aws")]
    Provider(SharedCredentialsProvider),
    Anonymous,
    BearerToken(String),
}

impl S3 {
    /// Opens the bucket `name` as a store. `.await` on the returned builder opens it.
    ///
    /// # Errors
    /// `.await` returns:
    ///
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a setting is not valid, the
    ///   region is unknown, or the bucket is a directory bucket.
    /// - Any error of a request, if the bucket must be [created](S3Builder::create).
    ///
    /// Missing or wrong credentials are reported by the first request.
    ///
    /// # Examples
    /// ```no_run
    /// # use leasehold_s3::S3;
    /// # async fn example() -> leasehold_core::Result<()> {
    /// let on_aws = S3::bucket("photos").region("eu-west-1").await?;
    /// let on_minio = S3::bucket("photos").endpoint("http://127.0.0.1:9000").await?;
    /// # Ok(()) }
    /// ```
    pub fn bucket(name: impl Into<String>) -> S3Builder {
        S3Builder {
            bucket: name.into(),
            region: None,
            endpoint: None,
            addressing_style: None,
            fips: None,
            dual_stack: None,
            new_values: NewValues::default(),
            requester_pays: false,
            profile: None,
            credential_source: CredentialSource::DefaultChain,
            timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(5),
            retry: RetryConfig::default(),
            retry_time: Link::DEFAULT_RETRY_TIME,
            part_bytes: 8 << 20,
            max_value_bytes: MAX_PARTS * (5 << 30),
            conditional_delete: None,
            conditional_multipart: None,
            test_prefix: String::new(),
            check_nested_keys: true,
            is_documented: false,
            create: false,
            variables: Variables::default(),
            environment: Environment::default(),
        }
    }
}

impl S3Builder {
    /// Sets the region of the bucket.
    ///
    /// The default is `AWS_REGION`, `AWS_DEFAULT_REGION`, or the `region` of the profile. Then it
    /// is `us-east-1` with a custom [`endpoint`](Self::endpoint), and otherwise the region of the
    /// EC2 instance.
    pub fn region(mut self, region: impl Into<String>) -> Self {
        self.region = Some(region.into());
        self
    }

    /// Sets the URL of a server other than AWS, such as `http://127.0.0.1:9000`.
    ///
    /// The default is `AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`, or `endpoint_url` in the
    /// `services` section of the profile or in the profile itself. Without any of them it is AWS.
    /// `AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true` disables these defaults.
    pub fn endpoint(mut self, url: impl Into<String>) -> Self {
        self.endpoint = Some(url.into());
        self
    }

    /// Sets whether requests name the bucket in the path (`https://host/bucket/key`) instead of the
    /// host name (`https://bucket.host/key`).
    ///
    /// The default is the `addressing_style` of the profile. Then it is `true` with a custom
    /// [`endpoint`](Self::endpoint) and for buckets with a dot in their name, else `false`.
    pub fn path_style(mut self, path_style: bool) -> Self {
        let style = if path_style { AddressingStyle::Path } else { AddressingStyle::VirtualHosted };
        self.addressing_style = Some(style);
        self
    }

    /// Declares that the [`endpoint`](Self::endpoint) serves only this bucket, as a custom domain
    /// does. Requests then do not name the bucket.
    pub fn bucket_endpoint(mut self) -> Self {
        self.addressing_style = Some(AddressingStyle::BucketEndpoint);
        self
    }

    /// Sets whether the FIPS endpoint of the region is used. A custom [`endpoint`](Self::endpoint)
    /// is then an error.
    ///
    /// The default is `AWS_USE_FIPS_ENDPOINT`, `use_fips_endpoint` of the profile, or `false`.
    pub fn fips(mut self, fips: bool) -> Self {
        self.fips = Some(fips);
        self
    }

    /// Sets whether the endpoint of AWS for IPv4 and IPv6 is used.
    ///
    /// The default is `AWS_USE_DUALSTACK_ENDPOINT`, `use_dualstack_endpoint` of the profile, or
    /// `false`.
    pub fn dual_stack(mut self, dual_stack: bool) -> Self {
        self.dual_stack = Some(dual_stack);
        self
    }

    /// Sets how the server encrypts new values: `AES256`, `aws:kms` or `aws:kms:dsse`. The default
    /// is the setting of the bucket.
    pub fn server_side_encryption(mut self, algorithm: impl Into<String>) -> Self {
        self.new_values.encryption = Some(algorithm.into());
        self
    }

    /// Sets the id, the alias or the ARN of the KMS key for new values.
    ///
    /// The default of [`server_side_encryption`](Self::server_side_encryption) is then `aws:kms`.
    pub fn kms_key(mut self, key: impl Into<String>) -> Self {
        self.new_values.kms_key = Some(key.into());
        self
    }

    /// Sets the storage class of new values, such as `STANDARD_IA`. The default is `STANDARD`.
    ///
    /// `GLACIER` and `DEEP_ARCHIVE` are an error, because such values cannot be read.
    pub fn storage_class(mut self, class: impl Into<String>) -> Self {
        self.new_values.storage_class = Some(class.into());
        self
    }

    /// Sets whether the caller agrees to pay for requests to a bucket of another account. The
    /// default is `false`.
    pub fn requester_pays(mut self, pays: bool) -> Self {
        self.requester_pays = pays;
        self
    }

    /// Sets the profile of the shared configuration files. Its credentials come before those in
    /// `AWS_ACCESS_KEY_ID`.
    ///
    /// The default is `AWS_PROFILE`, or the profile `default`. Credentials in `AWS_ACCESS_KEY_ID`
    /// come before those of a default profile.
    pub fn profile(mut self, name: impl Into<String>) -> Self {
        self.profile = Some(name.into());
        self
    }

    /// Sets the access key: its id and its secret.
    ///
    /// The default is `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or the next source of the
    /// [list above](Self#credentials).
    pub fn access_key(mut self, id: impl Into<String>, secret: impl Into<String>) -> Self {
        self.credential_source = CredentialSource::AccessKey { id: id.into(), secret: secret.into() };
        self
    }

    /// Sends requests without a signature, for public buckets. The default is to sign them.
    pub fn anonymous(mut self) -> Self {
        self.credential_source = CredentialSource::Anonymous;
        self
    }

    /// Sends requests with a bearer token instead of a signature, for proxies in front of a bucket.
    /// The default is to sign them.
    ///
    /// Others could read the token in a request without TLS. So the [`endpoint`](Self::endpoint)
    /// must be an `https://` URL, or a server on this machine.
    pub fn bearer_token(mut self, token: impl Into<String>) -> Self {
        self.credential_source = CredentialSource::BearerToken(token.into());
        self
    }

    /// Sets the time after which a request without progress fails. The default is 10 seconds.
    ///
    /// The maximum is one day. The progress of an upload is hidden by buffers. So uploads that run
    /// at the same time get this time once for each of them.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.min(MAX_TIMEOUT);
        self
    }

    /// Sets how long a large upload or download is retried without progress. The default is one
    /// minute.
    ///
    /// It has no effect if [`max_attempts`](Self::max_attempts) is 1.
    pub fn retry_time(mut self, time: Duration) -> Self {
        self.retry_time = time;
        self
    }

    /// Sets how long to wait for a new connection. The default is 5 seconds.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets how often a request is sent if it fails and can safely be sent again. The default is 5.
    ///
    /// After status 429, a write without a precondition has 15 times as many retries, because it
    /// waits for the other writers of its key.
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.retry.max_attempts = attempts;
        self
    }

    /// Sets the first delay after the server asked for a lower request rate. The default is 200 ms.
    ///
    /// The delay doubles with each attempt. With the defaults, a call succeeds if the server
    /// accepts requests again within 1.5 seconds. For a write that was refused with status 429, the
    /// delay grows to at most five times the first one, and not beyond one second.
    pub fn throttling_backoff(mut self, delay: Duration) -> Self {
        self.retry.throttling_backoff = delay;
        self
    }

    /// Sets the size of a part in bytes, from 5 MiB to 5 GiB. The default is 8 MiB.
    ///
    /// Larger values are written as a multipart upload. An upload holds up to seven parts in memory.
    ///
    /// For a stream of unknown size, the parts double after each 1,000, up to 32 times this size.
    /// So the default is enough for 1.4 TiB. At least two such parts are in memory. On R2, all
    /// parts must be equal, so a stream ends after 10,000 of them.
    pub fn part_bytes(mut self, bytes: u64) -> Self {
        self.part_bytes = bytes;
        self
    }

    /// Sets the size of the largest accepted value in bytes. The default is 48.8 TiB.
    ///
    /// A put of a larger value fails with
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput).
    pub fn max_value_bytes(mut self, bytes: u64) -> Self {
        self.max_value_bytes = bytes;
        self
    }

    /// Sets whether the server checks `If-Match` exactly when it deletes a value. The default is
    /// `true` on AWS and `false` on other servers.
    ///
    /// With `false`, a delete with a precondition is an error.
    pub fn conditional_delete(mut self, is_exact: bool) -> Self {
        self.conditional_delete = Some(is_exact);
        self
    }

    /// Sets whether the server checks preconditions exactly when it completes a multipart upload.
    /// The default is `true` on AWS and `false` on other servers.
    ///
    /// With `false`, a value with a precondition is sent in one request. It is then held in memory,
    /// and can have at most 256 MiB.
    pub fn conditional_multipart(mut self, is_exact: bool) -> Self {
        self.conditional_multipart = Some(is_exact);
        self
    }

    /// Sets the prefix below which the [test of the server](S3#other-servers) writes. The default
    /// is the root of the bucket.
    ///
    /// Pass the [namespace](leasehold_core::Store::namespace) to which the program is limited.
    pub fn test_prefix(mut self, prefix: impl Into<String>) -> Self {
        self.test_prefix = prefix.into();
        self
    }

    /// Sets whether a new key is refused if the server would hide it, or hide another key because
    /// of it. The default is `true`.
    ///
    /// With `false`, a put on such a server needs one round trip less. The program must then never
    /// write both `a` and `a/b`.
    pub fn check_nested_keys(mut self, check: bool) -> Self {
        self.check_nested_keys = check;
        self
    }

    /// Declares that the endpoint follows the documents of AWS or R2, so that it is not tested.
    #[doc(hidden)]
    pub fn documented(mut self) -> Self {
        self.is_documented = true;
        self
    }

    /// Sets whether a missing bucket is created. The default is `false`.
    pub fn create(mut self, create: bool) -> Self {
        self.create = create;
        self
    }

    /// Replaces an environment variable, such as `AWS_SESSION_TOKEN`, only for this bucket.
    ///
    /// `None` hides the variable. Those for proxies and certificates cannot be replaced.
    pub fn variable(mut self, name: impl Into<String>, value: Option<String>) -> Self {
        self.variables.replace(name.into(), value);
        self
    }

    /// Sets the clock and the random number generator, for tests.
    pub fn environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }
}

impl IntoFuture for S3Builder {
    type Output = Result<S3>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.open())
    }
}

impl fmt::Debug for S3Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Builder")
            .field("bucket", &self.bucket)
            .field("region", &self.region)
            .finish_non_exhaustive()
    }
}

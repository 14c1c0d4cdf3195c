//! Opens buckets on S3, R2, Google Cloud Storage and Azure by URL.

use leasehold_core::{Error, Result, StorageAdapter, Store, store_url::StoreUrl};

use super::parameters::Parameters;

/// Returns a store for the keys under `prefix`, or for all keys if it is empty.
fn with_prefix(adapter: impl StorageAdapter, prefix: &str) -> Result<Store> {
    let store = Store::new(adapter);
    match prefix.trim_end_matches('/') {
        "" => Ok(store),
        prefix => store.namespace(prefix),
    }
}

/// The environment variables with the credentials for S3.
#[cfg(any(feature = "s3-base", feature = "r2-base"))]
const S3_CREDENTIALS: &str = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/// Returns the bucket and the prefix of a URL.
///
/// Fails if the URL contains credentials. The error refers to `variables` instead.
fn bucket_path<'a>(url: StoreUrl<'a>, variables: &str) -> Result<&'a str> {
    // A secret key can contain a slash.
    if url.address().contains('@') {
        // The message does not repeat the URL, because it contains a secret.
        return Err(Error::invalid_input(format!(
            "a URL must not contain credentials; put them into {variables}"
        )));
    }
    Ok(url.address())
}

/// Returns a parameter as a duration, or `None` if the URL does not have it.
fn duration(parameters: &mut Parameters, name: &str) -> Result<Option<std::time::Duration>> {
    let duration = parameters.text(name).map(|text| humantime::parse_duration(&text)).transpose();
    duration.map_err(|_| Error::invalid_input(format!("{name} must be a duration, such as 200ms")))
}

#[cfg(any(feature = "s3-base", feature = "r2-base"))]
fn part_bytes(parameters: &mut Parameters) -> Result<Option<u64>> {
    let size = parameters.text("part_bytes").map(|text| text.parse().map(|bytesize::ByteSize(bytes)| bytes));
    size.transpose().map_err(|_| Error::invalid_input("part_bytes must be a size, such as 64MiB"))
}

#[cfg(feature = "s3-base")]
const S3_PARAMETERS: &[&str] = &[
    "endpoint",
    "region",
    "path_style",
    "profile",
    "anonymous",
    "conditional_delete",
    "conditional_multipart",
    "check_nested_keys",
    "fips",
    "dual_stack",
    "server_side_encryption",
    "kms_key",
    "storage_class",
    "requester_pays",
    "throttling_backoff",
    "timeout",
    "retry_time",
    "part_bytes",
];

#[cfg(feature = "s3-base")]
pub(super) async fn s3(
    url: StoreUrl<'_>,
    if_missing: super::IfMissing,
    variables: &super::Variables,
) -> Result<Store> {
    let (builder, prefix) = s3_builder(url, variables)?;
    with_prefix(builder.create(if_missing == super::IfMissing::Create).await?, prefix)
}

/// Returns the builder of a bucket on S3, and the prefix of the store.
#[cfg(feature = "s3-base")]
pub(crate) fn s3_builder<'a>(
    url: StoreUrl<'a>,
    variables: &super::Variables,
) -> Result<(leasehold_s3::S3Builder, &'a str)> {
    let path = bucket_path(url, S3_CREDENTIALS)?;
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty() {
        return Err(Error::invalid_input("the URL needs the name of a bucket: \"s3://photos\""));
    }
    let mut parameters = Parameters::parse("a bucket on S3", S3_PARAMETERS, url)?;
    let mut builder = leasehold_s3::S3::bucket(bucket).test_prefix(prefix);
    for (name, value) in &variables.0 {
        builder = builder.variable(name, value.clone());
    }
    if let Some(endpoint) = parameters.text("endpoint") {
        builder = builder.endpoint(endpoint);
    }
    if let Some(region) = parameters.text("region") {
        builder = builder.region(region);
    }
    if let Some(profile) = parameters.text("profile") {
        builder = builder.profile(profile);
    }
    if let Some(path_style) = parameters.flag("path_style")? {
        builder = builder.path_style(path_style);
    }
    if parameters.flag("anonymous")? == Some(true) {
        builder = builder.anonymous();
    }
    if let Some(exact) = parameters.flag("conditional_delete")? {
        builder = builder.conditional_delete(exact);
    }
    if let Some(exact) = parameters.flag("conditional_multipart")? {
        builder = builder.conditional_multipart(exact);
    }
    if let Some(check) = parameters.flag("check_nested_keys")? {
        builder = builder.check_nested_keys(check);
    }
    if let Some(fips) = parameters.flag("fips")? {
        builder = builder.fips(fips);
    }
    if let Some(dual_stack) = parameters.flag("dual_stack")? {
        builder = builder.dual_stack(dual_stack);
    }
    if let Some(algorithm) = parameters.text("server_side_encryption") {
        builder = builder.server_side_encryption(algorithm);
    }
    if let Some(key) = parameters.text("kms_key") {
        builder = builder.kms_key(key);
    }
    if let Some(class) = parameters.text("storage_class") {
        builder = builder.storage_class(class);
    }
    if let Some(pays) = parameters.flag("requester_pays")? {
        builder = builder.requester_pays(pays);
    }
    if let Some(timeout) = duration(&mut parameters, "timeout")? {
        builder = builder.timeout(timeout);
    }
    if let Some(time) = duration(&mut parameters, "retry_time")? {
        builder = builder.retry_time(time);
    }
    if let Some(bytes) = part_bytes(&mut parameters)? {
        builder = builder.part_bytes(bytes);
    }
    if let Some(delay) = duration(&mut parameters, "throttling_backoff")? {
        builder = builder.throttling_backoff(delay);
    }
    Ok((builder, prefix))
}

#[cfg(feature = "r2-base")]
pub(super) async fn r2(url: StoreUrl<'_>, variables: &super::Variables) -> Result<Store> {
    const TOKEN: &str = "LEASEHOLD_R2_EDGE_TOKEN";
    let path = bucket_path(url, S3_CREDENTIALS)?;
    let mut segments = path.splitn(3, '/');
    let (account, bucket) = (segments.next().unwrap_or(""), segments.next().unwrap_or(""));
    if account.is_empty() || bucket.is_empty() {
        return Err(Error::invalid_input(
            "the URL needs an account and the name of a bucket: \"r2://ACCOUNT/photos\"",
        ));
    }
    let mut parameters = Parameters::parse(
        "a bucket on R2",
        &["jurisdiction", "endpoint", "edge", "throttling_backoff", "timeout", "retry_time", "part_bytes"],
        url,
    )?;
    let jurisdiction = match parameters.text("jurisdiction").as_deref() {
        None => leasehold_r2::Jurisdiction::Default,
        Some("eu") => leasehold_r2::Jurisdiction::Eu,
        Some("fedramp") => leasehold_r2::Jurisdiction::FedRamp,
        Some("us") => leasehold_r2::Jurisdiction::Us,
        Some(_) => return Err(Error::invalid_input("jurisdiction must be us, eu or fedramp")),
    };
    let mut builder = leasehold_r2::R2::bucket(account, bucket).jurisdiction(jurisdiction);
    for (name, value) in &variables.0 {
        builder = builder.variable(name, value.clone());
    }
    if let Some(endpoint) = parameters.text("endpoint") {
        builder = builder.endpoint(endpoint);
    }
    if let Some(timeout) = duration(&mut parameters, "timeout")? {
        builder = builder.timeout(timeout);
    }
    if let Some(time) = duration(&mut parameters, "retry_time")? {
        builder = builder.retry_time(time);
    }
    if let Some(bytes) = part_bytes(&mut parameters)? {
        builder = builder.part_bytes(bytes);
    }
    if let Some(delay) = duration(&mut parameters, "throttling_backoff")? {
        builder = builder.throttling_backoff(delay);
    }
    if let Some(edge) = parameters.text("edge") {
        let token = std::env::var(TOKEN).map_err(|_| {
            Error::invalid_input(format!("{TOKEN} is not set; set it to the access token of the Worker"))
        })?;
        builder = builder.edge(edge, token);
    }
    with_prefix(builder.await?, segments.next().unwrap_or(""))
}

#[cfg(feature = "gcs-base")]
pub(super) async fn gs(url: StoreUrl<'_>) -> Result<Store> {
    let variables = "a file, and its path into GOOGLE_APPLICATION_CREDENTIALS";
    let path = bucket_path(url, variables)?;
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty() {
        return Err(Error::invalid_input("the URL needs the name of a bucket: \"gs://photos\""));
    }
    let mut parameters = Parameters::parse(
        "a bucket on Google Cloud Storage",
        &["endpoint", "anonymous", "timeout", "retry_time"],
        url,
    )?;
    let mut builder = leasehold_object_store::Google::bucket(bucket);
    if let Some(endpoint) = parameters.text("endpoint") {
        builder = builder.endpoint(endpoint);
    }
    if parameters.flag("anonymous")? == Some(true) {
        builder = builder.anonymous();
    }
    if let Some(timeout) = duration(&mut parameters, "timeout")? {
        builder = builder.timeout(timeout);
    }
    if let Some(time) = duration(&mut parameters, "retry_time")? {
        builder = builder.retry_time(time);
    }
    with_prefix(builder.await?, prefix)
}

#[cfg(feature = "azure-base")]
pub(super) async fn az(url: StoreUrl<'_>) -> Result<Store> {
    let path = bucket_path(url, "AZURE_STORAGE_ACCOUNT_KEY")?;
    let (container, prefix) = path.split_once('/').unwrap_or((path, ""));
    if container.is_empty() {
        return Err(Error::invalid_input("the URL needs the name of a container: \"az://photos\""));
    }
    let mut parameters = Parameters::parse(
        "a container on Azure",
        &["account", "endpoint", "anonymous", "timeout", "retry_time"],
        url,
    )?;
    let mut builder = leasehold_object_store::Azure::container(container);
    if let Some(account) = parameters.text("account") {
        builder = builder.account(account);
    }
    if let Some(endpoint) = parameters.text("endpoint") {
        builder = builder.endpoint(endpoint);
    }
    if parameters.flag("anonymous")? == Some(true) {
        builder = builder.anonymous();
    }
    if let Some(timeout) = duration(&mut parameters, "timeout")? {
        builder = builder.timeout(timeout);
    }
    if let Some(time) = duration(&mut parameters, "retry_time")? {
        builder = builder.retry_time(time);
    }
    with_prefix(builder.await?, prefix)
}

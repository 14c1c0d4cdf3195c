//! `CreateBucket`, `HeadBucket`, `DeleteBucket`, `ListBuckets`, `GetBucketAcl`, `GetBucketLocation`
//! and `GetBucketVersioning`.

use s3s::{S3Request, S3Response, S3Result, dto, s3_error};

use super::list_response::{owner, page_size};
use crate::{
    auth,
    backend::Backend,
    errors::not_implemented,
    storage::{buckets, listing::Position},
};

pub(super) async fn create(
    backend: &Backend,
    request: S3Request<dto::CreateBucketInput>,
) -> S3Result<S3Response<dto::CreateBucketOutput>> {
    let input = request.input;
    // `s3s` has rejected other invalid names.
    if !buckets::is_valid_name(&input.bucket) {
        return Err(s3_error!(InvalidBucketName, "the name has a hyphen next to a dot; choose another name"));
    }
    let configuration = input.create_bucket_configuration.as_ref();
    let location = configuration
        .and_then(|configuration| configuration.location_constraint.as_ref())
        .map(|location| location.as_str().to_owned());
    if let (Some(requested), Some(region)) = (&location, &backend.region)
        && requested != region
    {
        return Err(s3_error!(
            IllegalLocationConstraintException,
            "the buckets of this server are in the region {region:?}"
        ));
    }
    backend.buckets.create(&input.bucket, location).await?;
    let location = Some(format!("/{}", input.bucket));
    Ok(S3Response::new(dto::CreateBucketOutput { location }))
}

pub(super) async fn head(
    backend: &Backend,
    request: S3Request<dto::HeadBucketInput>,
) -> S3Result<S3Response<dto::HeadBucketOutput>> {
    backend.buckets.check_exists(&request.input.bucket).await?;
    let bucket_region = backend.region.clone();
    Ok(S3Response::new(dto::HeadBucketOutput { bucket_region, ..Default::default() }))
}

pub(super) async fn delete(
    backend: &Backend,
    request: S3Request<dto::DeleteBucketInput>,
) -> S3Result<S3Response<dto::DeleteBucketOutput>> {
    let (buckets, uploads, name) = (backend.buckets.clone(), backend.uploads.clone(), request.input.bucket);
    let deleted = backend.run_to_completion(async move {
        let guard = buckets.lock_for_delete(&name)?;
        let upload_ids = uploads.ids(&name).await?;
        buckets.delete(&name).await?;
        drop(guard);
        uploads.abort_all(&name, &upload_ids).await
    });
    deleted.await?;
    Ok(S3Response::new(dto::DeleteBucketOutput::default()))
}

pub(super) async fn list(
    backend: &Backend,
    request: S3Request<dto::ListBucketsInput>,
) -> S3Result<S3Response<dto::ListBucketsOutput>> {
    let input = request.input;
    if input.bucket_region.is_some() {
        return Err(not_implemented("a list of the buckets in one region"));
    }
    let max_buckets = page_size(input.max_buckets, 10_000)?;
    let start_after = match input.continuation_token.as_deref().map(Position::from_token).transpose()? {
        Some(Position::After(name)) => Some(name),
        _ => None,
    };
    let prefix = input.prefix.as_deref().unwrap_or_default();
    let credentials = auth::credentials(&request.extensions);
    let is_visible = |name: &str| credentials.is_none_or(|credentials| credentials.allow_bucket(name));
    let (buckets, is_truncated) =
        backend.buckets.list(prefix, start_after.as_deref(), max_buckets, is_visible).await?;
    let last = buckets.last().map(|(name, _)| Position::After(name.clone()).to_token());
    let buckets = buckets.into_iter().map(|(name, bucket)| dto::Bucket {
        creation_date: Some(bucket.created().into()),
        name: Some(name),
        bucket_region: bucket.location,
    });
    Ok(S3Response::new(dto::ListBucketsOutput {
        buckets: Some(buckets.collect()),
        continuation_token: last.filter(|_| is_truncated),
        owner: Some(owner()),
        prefix: input.prefix,
    }))
}

/// Returns the list of a private bucket. The SDK 1 for Java reads it to find a bucket.
pub(super) async fn get_acl(
    backend: &Backend,
    request: S3Request<dto::GetBucketAclInput>,
) -> S3Result<S3Response<dto::GetBucketAclOutput>> {
    backend.buckets.check_exists(&request.input.bucket).await?;
    let dto::Owner { display_name, id, .. } = owner();
    let type_ = dto::Type::from_static(dto::Type::CANONICAL_USER);
    let grant = dto::Grant {
        grantee: Some(dto::Grantee { display_name, email_address: None, id, type_, uri: None }),
        permission: Some(dto::Permission::from_static(dto::Permission::FULL_CONTROL)),
    };
    Ok(S3Response::new(dto::GetBucketAclOutput { grants: Some(vec![grant]), owner: Some(owner()) }))
}

pub(super) async fn get_location(
    backend: &Backend,
    request: S3Request<dto::GetBucketLocationInput>,
) -> S3Result<S3Response<dto::GetBucketLocationOutput>> {
    let bucket = backend.buckets.get(&request.input.bucket).await?;
    let location = bucket.location.or_else(|| backend.region.clone());
    // S3 returns no location constraint for its first region.
    let location =
        location.filter(|location| location != "us-east-1").map(dto::BucketLocationConstraint::from);
    Ok(S3Response::new(dto::GetBucketLocationOutput { location_constraint: location }))
}

pub(super) async fn get_versioning(
    backend: &Backend,
    request: S3Request<dto::GetBucketVersioningInput>,
) -> S3Result<S3Response<dto::GetBucketVersioningOutput>> {
    backend.buckets.check_exists(&request.input.bucket).await?;
    Ok(S3Response::new(dto::GetBucketVersioningOutput::default()))
}

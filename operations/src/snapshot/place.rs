//! Checks that a repository is apart from the stores of programs.

use std::path::Path;

use leasehold_core::{Error, Result, store_url::StoreUrl};
use leasehold_stack::Stack;

use crate::stores::paths::directory_inside;

/// Refuses a repository in a directory, or below a prefix, of a store of the source.
///
/// The library refuses a repository whose keys are in the source. Another directory below that of a
/// store has no keys there, but would be lost together with the store.
pub(super) fn check_not_inside(source: &Stack, repository: &Stack) -> Result<()> {
    // A list of the source does not show a repository that is empty, or is in a replica or a cold
    // store. So the URLs are compared.
    let owns_prefix = !source.members().is_empty() || source.key_prefix().is_empty();
    let is_below = |url: &&str| source.stores().into_iter().any(|member| is_below_prefix(url, member));
    if let Some(url) = repository.stores().into_iter().find(is_below).filter(|_| owns_prefix) {
        let url = StoreUrl(url);
        return Err(Error::invalid_input(format!(
            "\"{}/{}\" is inside of the store; use another bucket or prefix for its snapshots",
            url.hosts(),
            url.path().trim_matches('/')
        )));
    }
    match directory_inside(source, repository) {
        None => Ok(()),
        Some(repository) => Err(Error::invalid_input(format!(
            "{repository:?} is inside of the store; use another directory for its snapshots"
        ))),
    }
}

/// Returns `true` if `inner` has the service and the bucket of `outer`, and starts with its prefix.
fn is_below_prefix(inner: &str, outer: &str) -> bool {
    let [inner, outer] = [inner, outer].map(|url| {
        let url = StoreUrl(url);
        let endpoint = url.parameters().find(|(name, _)| *name == "endpoint");
        ((url.scheme(), url.hosts(), endpoint), Path::new(url.path().trim_matches('/')))
    });
    matches!(inner.0.0, Some("s3" | "r2" | "gs" | "az" | "etcd" | "leasehold"))
        && inner.0 == outer.0
        && inner.1.starts_with(outer.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repository_below_the_prefix_of_a_member_is_refused() {
        let source =
            Stack::parse("store = { home = 'fs:data', copies = ['s3://b/app?endpoint=http://a'] }").unwrap();
        for (repository, is_inside) in [
            ("s3://b/app?endpoint=http://a", true),
            ("s3://b/app/backup?region=x&endpoint=http://a", true),
            ("s3://b/app-backup?endpoint=http://a", false),
            ("s3://c/app?endpoint=http://a", false),
            ("s3://b/app?endpoint=http://other", false),
        ] {
            let checked = check_not_inside(&source, &Stack::from_url(repository).unwrap());
            assert_eq!(checked.is_err(), is_inside, "{repository}");
        }
    }
}

//! Lists of a simulated Azure account, with pages of every size.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicUsize, Ordering},
    time::SystemTime,
};

use futures_util::TryStreamExt;
use leasehold_core::{Key, Prefix};
use object_store::{ListResult, list::PaginatedListResult, path::Path};

use super::*;

/// In byte order.
const NAMES: [&str; 9] =
    ["a-b", "app-1/x", "app.json", "app/a-b", "app/a/b", "app/config", "app0", "b c/d", "b/e"];

#[derive(Debug, Default)]
struct Account {
    /// In byte order.
    names: Vec<String>,
    is_hierarchical: bool,
    /// As Azurite does.
    ignores_offset: bool,
    page_size: usize,
    requests: AtomicUsize,
}

#[async_trait::async_trait]
impl PaginatedListStore for Account {
    async fn list_paginated(
        &self,
        prefix: Option<&str>,
        options: PaginatedListOptions,
    ) -> object_store::Result<PaginatedListResult> {
        let (prefix, is_recursive) = (prefix.unwrap_or_default(), options.delimiter.is_none());
        self.requests.fetch_add(1, Ordering::Relaxed);
        // Azure documents: "For non-recursive list, only one entity level is supported."
        let start = options.offset.as_deref().map(|offset| offset.strip_prefix(prefix).unwrap_or(offset));
        assert!(is_recursive || !start.is_some_and(|start| start.contains('/')), "{prefix:?} {start:?}");
        let slash = if self.is_hierarchical && is_recursive { "\0" } else { "/" };
        let rank = |name: &str| name.replace('/', slash).encode_utf16().collect::<Vec<_>>();
        let offset = options.offset.as_deref().filter(|_| !self.ignores_offset).map(rank);
        let entries = self.names.iter().filter_map(|name| {
            let slash = name.strip_prefix(prefix)?.find('/').filter(|_| !is_recursive);
            let name = slash.map_or(name.as_str(), |index| &name[..=prefix.len() + index]);
            offset.as_ref().is_none_or(|offset| rank(name) > *offset).then(|| (rank(name), name))
        });
        let entries: BTreeSet<_> = entries.collect();
        let start = options.page_token.map_or(0, |token| token.parse().unwrap());
        let page = entries.iter().map(|(_, name)| *name).skip(start).take(self.page_size);
        let (folders, objects): (Vec<_>, Vec<_>) = page.partition(|name| name.ends_with('/'));
        let path = |name: &str| Path::parse(name).unwrap();
        let object = |name| ObjectMeta {
            location: path(name),
            last_modified: SystemTime::UNIX_EPOCH.into(),
            size: 0,
            e_tag: None,
            version: None,
        };
        let mut result = ListResult {
            common_prefixes: folders.into_iter().map(path).collect(),
            objects: objects.into_iter().map(object).collect(),
            extensions: Default::default(),
        };
        result.extensions.insert(PageNotes { is_hierarchical: self.is_hierarchical, ..PageNotes::default() });
        let end = start + self.page_size;
        Ok(PaginatedListResult { result, page_token: (end < entries.len()).then(|| end.to_string()) })
    }
}

/// Lists the account, and checks that the result is complete and in byte order.
async fn check_list(account: &Arc<Account>, prefix: &str, start_after: Option<&str>) {
    let lists = PagedLists { store: account.clone(), is_azure: true };
    let mut options = ListOptions::prefix(Prefix::new(prefix).unwrap());
    options.start_after = start_after.map(|name| Key::new(name).unwrap());
    let objects: Vec<_> = lists.list(&options).try_collect().await.unwrap();
    let listed: Vec<&str> = objects.iter().map(|object| object.location.as_ref()).collect();
    // The caller checks the order of the unwanted names, too.
    assert!(listed.is_sorted_by(|a, b| a < b), "{listed:?} {account:?} {prefix:?} {start_after:?}");
    let is_wanted = |name: &&str| name.starts_with(prefix) && Some(*name) > start_after;
    let listed: Vec<_> = listed.into_iter().filter(is_wanted).collect();
    let expected: Vec<_> = account.names.iter().map(String::as_str).filter(is_wanted).collect();
    assert_eq!(listed, expected, "{account:?} {prefix:?} {start_after:?}");

    // Other tests count the requests of the list above.
    let requests = account.requests.load(Ordering::Relaxed);
    let level: Vec<_> = lists.level(&options).try_collect().await.unwrap();
    account.requests.store(requests, Ordering::Relaxed);
    let end = |name: &str| name[prefix.len()..].find('/').map_or(name.len(), |at| prefix.len() + at + 1);
    let expected = BTreeSet::from_iter(expected.iter().map(|name| &name[..end(name)]).filter(is_wanted));
    let level = Vec::from_iter(level.iter().map(Listed::name).filter(is_wanted));
    assert_eq!(level, Vec::from_iter(expected), "{account:?} {prefix:?} {start_after:?}");
}

#[tokio::test]
async fn list_is_complete_and_in_byte_order() {
    for (is_hierarchical, page_size) in (1..=NAMES.len()).flat_map(|size| [(true, size), (false, size)]) {
        let names = NAMES.map(String::from).into();
        let account = Arc::new(Account { names, is_hierarchical, page_size, ..Account::default() });
        for prefix in ["", "app", "app/", "b"] {
            for start_after in NAMES.map(Some).into_iter().chain([None]) {
                check_list(&account, prefix, start_after).await;
            }
        }
    }
}

#[tokio::test]
async fn list_in_order_of_utf_16_is_returned_in_byte_order() {
    const PIECES: [&str; 10] =
        ["a", "-", "/a", "/（", "/😀", "\u{e000}", "（", "\u{10000}", "😀", "\u{10ffff}"];
    for seed in 0..400 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut name = || {
            let pieces = (0..random.usize(1..=4)).map(|_| PIECES[random.usize(..PIECES.len())]);
            pieces.collect::<String>().trim_start_matches('/').to_owned()
        };
        let names: BTreeSet<_> = (0..40).map(|_| name()).collect();
        let starts = [None, Some(name()), Some(name())];
        let account = Arc::new(Account {
            names: names.into_iter().collect(),
            is_hierarchical: random.bool(),
            ignores_offset: random.bool(),
            page_size: random.usize(1..12),
            ..Account::default()
        });
        for prefix in ["", "a", "（", "😀"] {
            for start_after in &starts {
                check_list(&account, prefix, start_after.as_deref()).await;
            }
        }
    }
}

#[tokio::test]
async fn folder_with_emoji_needs_one_more_request() {
    let names = ["（draft）".to_owned()].into_iter().chain((10..99).map(|number| format!("😀/{number}")));
    let account = Arc::new(Account { names: names.collect(), page_size: 10, ..Account::default() });
    check_list(&account, "", None).await;
    assert_eq!(account.requests.load(Ordering::Relaxed), 9 + 1);
}

//! Lists on a server whose order, page size and `start-after` each test selects.

use std::{collections::BTreeSet, convert::Infallible, sync::Arc};

use bytes::Bytes;
use futures_util::TryStreamExt;
use http::{Method, Request, Response};
use http_body_util::Full;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use leasehold_core::{ListItem, Prefix, Store};
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use proptest::{collection::btree_set, option, prelude::*, sample::select, test_runner::TestRunner};
use tokio::net::TcpListener;

use super::*;

/// Returns the text by which a server sorts a key.
type Order = fn(&str) -> String;

const BYTES: Order = str::to_owned;
const FINAL_SLASH: Order = |key| format!("{key}/");
const AFTER_ALL: Order = |key| format!("{key}{0}{0}", char::MAX);
const BY_LENGTH: Order = |key| format!("{key}{}", ["", ".", "b", "/", "ü"][key.len() % 5]);
const TREE: Order = |key| key.replace('/', "\0");

/// How a server compares a key with `start-after`.
#[derive(Clone, Copy, Debug)]
enum Start {
    Bytes,
    OwnOrder,
    /// The place of the key with the bytes of the parameter.
    Mixed,
}

/// How a server responds to a `HEAD`.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Head {
    Exact,
    ShowsDirectories,
    Denied,
}

#[derive(Clone, Debug)]
struct Bucket {
    keys: BTreeSet<String>,
    order: Order,
    start: Start,
    head: Head,
    page_size: usize,
    requests: Vec<String>,
}

/// Some values are empty, as directories are.
fn size(key: &str) -> u64 {
    key.len() as u64 % 3
}

impl Bucket {
    fn new(keys: impl IntoIterator<Item = impl Into<String>>, order: Order, page_size: usize) -> Self {
        let keys = keys.into_iter().map(Into::into).collect();
        Self { keys, order, start: Start::OwnOrder, head: Head::Exact, page_size, requests: Vec::new() }
    }

    fn respond<B>(&mut self, request: &Request<B>) -> Response<Full<Bytes>> {
        self.requests.push(format!("{} {}", request.method(), request.uri()));
        let decode = |text: &str| percent_decode_str(text).decode_utf8().unwrap().into_owned();
        if request.uri().path().contains("_leasehold/server/") {
            self.requests.pop();
            return Response::builder().status(404).body(Full::default()).unwrap();
        }
        if request.method() == Method::GET {
            let pairs = || request.uri().query().unwrap().split('&').filter_map(|it| it.split_once('='));
            let value = |name| pairs().find(|pair| pair.0 == name).map(|pair| decode(pair.1));
            let (prefix, is_level) = (value("prefix").unwrap(), value("delimiter").is_some());
            let page = self.page(&prefix, is_level, value("start-after"), value("continuation-token"));
            return Response::new(page.into());
        }
        let key = decode(request.uri().path().strip_prefix("/bucket/").unwrap_or_default());
        let is_directory = || self.keys.iter().any(|it| it.starts_with(&format!("{key}/")));
        let (status, size) = match self.head {
            Head::Denied => (403, 0),
            _ if key.is_empty() || self.keys.contains(&key) => (200, size(&key)),
            Head::ShowsDirectories if is_directory() => (200, 0),
            _ => (404, 0),
        };
        let response = Response::builder().status(status).header("etag", "\"1\"");
        response.header("content-length", size).body(vec![0; size as usize].into()).unwrap()
    }

    fn page(&self, prefix: &str, is_level: bool, start: Option<String>, token: Option<String>) -> String {
        let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let order = self.order;
        let (offset, start) = match &token {
            Some(token) => token.split_once(':').map(|(at, start)| (at.parse().unwrap(), start)).unwrap(),
            None => (0, start.as_deref().unwrap_or_default()),
        };
        let is_after = |key: &str| match self.start {
            _ if start.is_empty() => true,
            Start::Bytes => key > start,
            Start::OwnOrder => order(key) > order(start),
            Start::Mixed => *order(key) > *start && key != start,
        };
        let mut keys: Vec<_> = self.keys.iter().filter(|it| it.starts_with(prefix) && is_after(it)).collect();
        keys.sort_by_cached_key(|key| order(key));
        let folder = |key: &str| Some(prefix.len() + key[prefix.len()..].find('/').filter(|_| is_level)? + 1);
        let mut keys = Vec::from_iter(keys.into_iter().map(|key| &key[..folder(key).unwrap_or(key.len())]));
        keys.dedup();
        let object = |key: &str| {
            if folder(key).is_some() {
                return format!("<CommonPrefixes><Prefix>{}</Prefix></CommonPrefixes>", encode(key));
            }
            format!("<Contents><Key>{}</Key><ETag>1</ETag><Size>{}</Size></Contents>", encode(key), size(key))
        };
        let mut page = Vec::from_iter(keys.iter().copied().skip(offset).take(self.page_size));
        page.sort_by_key(|key| folder(key).is_some());
        let objects: String = page.into_iter().map(object).collect();
        let (end, start) = (offset + self.page_size, start.chars().map(|it| format!("&#{};", it as u32)));
        format!(
            "<ListBucketResult><EncodingType>url</EncodingType><IsTruncated>{}</IsTruncated>\
             <NextContinuationToken>{end}:{}</NextContinuationToken>{objects}</ListBucketResult>",
            end < keys.len(),
            start.collect::<String>()
        )
    }

    /// Serves the bucket until the runtime ends.
    async fn serve(self) -> (S3, Arc<Mutex<Self>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let bucket = Arc::new(Mutex::new(self));
        let served = bucket.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let bucket = served.clone();
                let respond = move |it| std::future::ready(Ok::<_, Infallible>(bucket.lock().respond(&it)));
                tokio::spawn(
                    http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(respond)),
                );
            }
        });
        (S3::bucket("bucket").region("auto").endpoint(endpoint).anonymous().await.unwrap(), bucket)
    }
}

fn options(prefix: &str, start_after: Option<&str>) -> ListOptions {
    let mut options = ListOptions::prefix(Prefix::new(prefix).unwrap());
    options.start_after = start_after.map(|key| Key::new(key).unwrap());
    options
}

/// Reads a whole list, and checks the sizes and the number of entries in memory.
async fn read_all(mut listing: Listing, page_size: usize) -> Result<Vec<String>> {
    let mut keys = Vec::new();
    while let Some(Entry { key, metadata, .. }) = listing.next().await? {
        assert_eq!(metadata.size, size(&key), "{key}");
        // A lookup adds at most one key for each character.
        assert!(listing.waiting.len() <= listing.max_waiting + page_size + 5);
        keys.push(key.as_str().to_owned());
    }
    Ok(keys)
}

#[test]
fn list_with_late_keys_is_complete_and_in_byte_order() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (s3, bucket) = runtime.block_on(Bucket::new([""; 0], BYTES, 1).serve());
    let key = || "[a.][ab./ é]{0,3}";
    let server = (
        select(vec![BYTES, FINAL_SLASH, AFTER_ALL, BY_LENGTH]),
        select(vec![Start::Bytes, Start::OwnOrder, Start::Mixed]),
        select(vec![Head::Exact, Head::Exact, Head::ShowsDirectories, Head::Denied]),
        select(vec![1, 2, 3, 7, 1_000]),
    );
    let list = ("(a[a./]?)?", option::of(key()), select(vec![0, 1, 4, MAX_WAITING]));
    let cases = (btree_set(key(), 0..30), server, list);
    let mut runner =
        TestRunner::new(ProptestConfig { cases: 500, failure_persistence: None, ..Default::default() });
    let result =
        runner.run(&cases, |(keys, (order, start, head, page_size), (prefix, after, max_waiting))| {
            *bucket.lock() = Bucket { start, head, ..Bucket::new(&keys, order, page_size) };
            let is_after = |name: &str| Some(name) > after.as_deref();
            let wanted = || keys.iter().filter(|key| key.starts_with(&prefix)).map(String::as_str);
            let listing = Listing { max_waiting, ..Listing::new(&s3, options(&prefix, after.as_deref())) };
            let listed = runtime.block_on(read_all(listing, page_size))?;
            prop_assert_eq!(listed, wanted().filter(|key| is_after(key)).collect::<Vec<_>>());

            let store = Store::new(s3.clone());
            let level =
                || after.iter().fold(store.list(&prefix), |list, it| list.start_after(it)).delimiter('/');
            let items = runtime.block_on(level().into_future())?;
            let of_server = runtime.block_on(level().allow_empty_prefixes().into_future())?;
            prop_assert_eq!(&of_server, &items);
            let end = |key: &str| key[prefix.len()..].find('/').map_or(key.len(), |at| prefix.len() + at + 1);
            let names: BTreeSet<_> = wanted().map(|key| &key[..end(key)]).filter(|it| is_after(it)).collect();
            prop_assert_eq!(items.iter().map(ListItem::name).collect::<Vec<_>>(), Vec::from_iter(names));
            Ok(())
        });
    result.unwrap();
}

#[test]
fn level_in_the_order_of_a_tree_is_complete() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (s3, bucket) = runtime.block_on(Bucket::new([""; 0], BYTES, 1).serve());
    let name = || "[ab][ab.-]{0,3}/?";
    let cases = (btree_set(name(), 0..30), option::of(name()), select(vec![1, 2, 3, 7, 1_000]));
    let config = ProptestConfig { cases: 500, failure_persistence: None, ..Default::default() };
    let result = TestRunner::new(config).run(&cases, |(names, after, page_size)| {
        let keys = names.iter().map(|name| name.replace('/', "/key"));
        *bucket.lock() = Bucket::new(keys, TREE, page_size);
        let items: Vec<_> = runtime.block_on(level(&s3, options("", after.as_deref())).try_collect())?;
        let expected = names.iter().filter(|name| Some(*name) > after.as_ref());
        prop_assert_eq!(Vec::from_iter(items.iter().map(ListItem::name)), Vec::from_iter(expected));
        Ok(())
    });
    result.unwrap();
}

#[tokio::test]
async fn late_page_of_a_level_skips_the_earlier_ones() {
    let keys = (0..9_000).map(|number| format!("img-{number:04}"));
    let (s3, bucket) = Bucket::new(keys, BYTES, 1_000).serve().await;
    let items: Vec<_> = level(&s3, options("", Some("img-8500"))).try_collect().await.unwrap();
    assert_eq!((items.len(), bucket.lock().requests.len()), (499, 2));
}

#[tokio::test]
async fn first_entry_of_a_long_list_needs_two_pages() {
    let keys = (0..5_000).map(|number| format!("dump.{number:04}")).chain(["dump".to_owned()]);
    let (s3, bucket) = Bucket::new(keys, FINAL_SLASH, 1_000).serve().await;
    let first = list(&s3, ListOptions::default()).try_next().await.unwrap().unwrap();
    assert_eq!(first.key.as_str(), "dump");
    assert_eq!(bucket.lock().requests.iter().filter(|it| it.starts_with("GET")).count(), 2);
    // The folder has so many keys that the list starts again behind it.
    let items = Store::new(s3).list("").delimiter('.').await.unwrap();
    assert_eq!(items.iter().map(ListItem::name).collect::<Vec<_>>(), ["dump", "dump."]);
}

#[tokio::test]
async fn level_needs_one_request_for_each_page_of_items() {
    let keys = (0..6_000).map(|number| format!("{:04}/{}", number / 4, number % 4));
    let (s3, bucket) = Bucket::new(keys, BYTES, 1_000).serve().await;
    let level =
        Store::new(s3).list("").start_after("0009/2").delimiter('/').allow_empty_prefixes().await.unwrap();
    assert_eq!((level.len(), level[0].name()), (1_490, "0010/"));
    assert_eq!(bucket.lock().requests.len(), 2);
}

#[tokio::test]
async fn list_on_aws_sends_one_request_for_each_page() {
    let keys: Vec<_> = (0..3_500).map(|number| format!("logs/2026/{number:04}")).collect();
    let (mut s3, bucket) = Bucket::new(&keys, BYTES, 1_000).serve().await;
    let aws = S3::bucket("bucket").region("eu-west-1").anonymous();
    let aws = aws.variable("AWS_ENDPOINT_URL", None).variable("AWS_ENDPOINT_URL_S3", None);
    s3.settings = aws.await.unwrap().settings;
    list(&s3, options("", Some("k"))).try_next().await.unwrap();
    let first = "GET /bucket?encoding-type=url&list-type=2&max-keys=1000&prefix=&start-after=k";
    assert_eq!(std::mem::take(&mut bucket.lock().requests), [first]);
    assert_eq!(read_all(Listing::new(&s3, ListOptions::default()), 1_000).await.unwrap(), keys);
    assert_eq!(bucket.lock().requests.len(), 4);

    *bucket.lock() = Bucket::new(["a", "a.b"], FINAL_SLASH, 1_000);
    assert!(read_all(Listing::new(&s3, ListOptions::default()), 1_000).await.is_err());
}

#[tokio::test]
async fn list_in_another_order_is_an_error() {
    let reversed: Order = |key| key.chars().rev().collect();
    for (keys, order, after) in
        [(["a.b", "a/b"], TREE, None), (["a.b", "a/b"], TREE, Some("a/b")), (["ab", "ba"], reversed, None)]
    {
        for page_size in [1, 2] {
            let (s3, _) = Bucket::new(keys, order, page_size).serve().await;
            let error = read_all(Listing::new(&s3, options("", after)), page_size).await.unwrap_err();
            assert!(error.message().contains("order of their bytes"), "{error}");
        }
    }
}

#[test]
fn name_before_a_key_is_not_too_long() {
    for key in
        ["a".repeat(MAX_KEY_BYTES), "\u{e000}".repeat(MAX_KEY_BYTES / 3), "\u{a0}".into(), "a! ".into()]
    {
        let name = name_before(&key).unwrap();
        assert!(Key::new(&name).is_ok() && name < key && !key.starts_with(&name), "{name:?}");
    }
    assert_eq!(name_before("  "), None);
}

#[test]
fn name_before_a_zero_names_no_other_directory() {
    assert_eq!(name_before("users/0").unwrap(), "users/.\u{10ffff}");
}

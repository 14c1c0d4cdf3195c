//! The spelling and the order of keys on Cloudflare R2.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{Method, Response, StatusCode, request::Parts};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use unicode_normalization::UnicodeNormalization;

use super::parameter;
use crate::upstream::ReusedConnection;

/// Converts the key in the path to NFC, so that all its spellings name one value:
/// <https://developers.cloudflare.com/r2/reference/unicode-interoperability>
pub(super) fn normalize(head: &mut Parts) {
    let path = decode(head.uri.path());
    if !unicode_normalization::is_nfc(&path) {
        let path = encode(&path.nfc().collect::<String>()).replace("%2F", "/");
        let query = head.uri.query().map_or(String::new(), |query| format!("?{query}"));
        head.uri = format!("{path}{query}").parse().expect("the path is encoded");
    }
}

/// Returns a page of a list in which keys sort as if each ended with a slash.
///
/// Cloudflare does not document this order. It explains why `aws s3 sync` finds `dump.sql` after
/// `dump.sql.gz` there: <https://github.com/nodejs/build/issues/3508>
///
/// Returns `None` for other requests, for a list with a delimiter, and if the server fails.
pub(super) async fn list(server: &ReusedConnection, head: &Parts) -> Option<Response<Bytes>> {
    let value = |name| parameter(head, name).map(decode);
    let is_list =
        head.method == Method::GET && value("list-type")? == "2" && value("encoding-type")? == "url";
    if !is_list || value("delimiter").is_some() {
        return None;
    }
    let objects =
        read_all(server, head, &value("prefix").unwrap_or_default().nfc().collect::<String>()).await?;
    // On a real bucket, `start-after` has returned each key of such a pair after the other one.
    let (token, start) =
        (value("continuation-token").map(|it| decode(&it)), value("start-after").unwrap_or_default());
    let mut rest = objects.iter().filter(|(place, _)| match &token {
        Some(token) => *place > token,
        None => **place > start && place.strip_suffix('/') != Some(&start),
    });
    let max_keys = value("max-keys").and_then(|it| it.parse().ok()).unwrap_or(1_000).min(1_000);
    let page: Vec<_> = rest.by_ref().take(max_keys).collect();
    let token = rest.next().and(page.last()).map(|(place, _)| encode(place));
    let mut document =
        format!("<EncodingType>url</EncodingType><IsTruncated>{}</IsTruncated>", token.is_some());
    document.extend(token.map(|token| format!("<NextContinuationToken>{token}</NextContinuationToken>")));
    document.extend(page.iter().map(|(_, object)| format!("<Contents>{object}</Contents>")));
    Some(Response::new(format!("<ListBucketResult>{document}</ListBucketResult>").into()))
}

/// Returns the XML of each object with `prefix`, by its key with a final slash.
async fn read_all(server: &ReusedConnection, head: &Parts, prefix: &str) -> Option<BTreeMap<String, String>> {
    let first = format!("{}?encoding-type=url&list-type=2&prefix={}", head.uri.path(), encode(prefix));
    let (mut objects, mut target) = (BTreeMap::new(), Some(first.clone()));
    while let Some(uri) = target {
        let mut head = head.clone();
        head.uri = uri.parse().ok()?;
        let page =
            server.exchange(head, Bytes::new()).await.ok().filter(|it| it.status() == StatusCode::OK)?;
        let page = str::from_utf8(page.body()).ok()?;
        for object in elements(page, "Contents") {
            let key = decode(&elements(object, "Key").next()?.replace('+', " "));
            objects.insert(key + "/", object.to_owned());
        }
        let token = elements(page, "NextContinuationToken").next();
        target = token.map(|token| format!("{first}&continuation-token={}", encode(token)));
    }
    Some(objects)
}

/// Returns the content of each XML element with this name.
fn elements<'a>(document: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    let contents = document.split(&start).skip(1).filter_map(|it| Some(it.split_once(&end)?.0));
    contents.collect::<Vec<_>>().into_iter()
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

//! Prepares a page of a list for `object_store`, which fails if one name is not a valid path.

use std::collections::HashMap;

use object_store::{
    client::{HttpError, HttpResponse},
    path::Path,
};

/// An extension of the response, with what `object_store` does not report about a page.
#[derive(Clone, Debug, Default)]
pub(crate) struct PageNotes {
    /// The names that were removed, such as `a//b` and `a/`.
    pub(crate) foreign_names: Vec<String>,
    /// Whether the page is from an Azure account with a hierarchical namespace.
    pub(crate) is_hierarchical: bool,
    /// The generation of each object on Google, by its name.
    pub(crate) generations: HashMap<String, String>,
}

/// Reads a page, removes the entries with foreign names, and adds [`PageNotes`].
pub(crate) async fn read(response: HttpResponse) -> Result<HttpResponse, HttpError> {
    let (mut head, body) = response.into_parts();
    let page = String::from_utf8_lossy(&body.bytes().await?).into_owned();
    let mut foreign_names = Vec::new();
    let is_hierarchical = page.contains("<ResourceType>");
    let generations = page.split("<Contents>").filter_map(name_and_generation).collect();
    let page = without_foreign_names(&page, "Contents", "Key", &mut foreign_names);
    let page = without_foreign_names(&page, "Blob", "Name", &mut foreign_names);
    let page = without_foreign_names(&page, "CommonPrefixes", "Prefix", &mut foreign_names);
    let page = without_foreign_names(&page, "BlobPrefix", "Name", &mut foreign_names);
    // On Azure, `object_store` omits the name that equals the prefix, because it is not longer. It
    // removes a leading slash only after that comparison.
    let page = page.replace("<Name>", "<Name>/");
    head.extensions.insert(PageNotes { foreign_names, is_hierarchical, generations });
    Ok(HttpResponse::from_parts(head, page.into()))
}

/// Reads an entry of a list of Google. Returns `None` if it has no generation.
///
/// See <https://cloud.google.com/storage/docs/xml-api/get-bucket-list>.
fn name_and_generation(entry: &str) -> Option<(String, String)> {
    let text = |tag| Some(entry.split_once(tag)?.1.split_once('<')?.0);
    Some((quick_xml::escape::unescape(text("<Key>")?).ok()?.into_owned(), text("<Generation>")?.to_owned()))
}

/// Removes each element `entry` whose child `name` is not a path, and adds its name to `removed`.
///
/// XML escapes `<` in texts, so no name can contain a tag.
fn without_foreign_names(page: &str, entry: &str, name: &str, removed: &mut Vec<String>) -> String {
    let (entry_start, entry_end) = (format!("<{entry}>"), format!("</{entry}>"));
    let (name_start, name_end) = (format!("<{name}"), format!("</{name}>"));
    let mut kept = String::with_capacity(page.len());
    for piece in page.split_inclusive(&entry_end) {
        let foreign = piece.split_once(&entry_start).and_then(|(before, element)| {
            let (attributes, text) =
                element.split_once(&name_end)?.0.split_once(&name_start)?.1.split_once('>')?;
            let name = quick_xml::escape::unescape(text).ok();
            let is_valid = |name: &str| match entry.contains("Prefix") {
                true => name.strip_suffix('/').is_some_and(|folder| !folder.is_empty() && is_path(folder)),
                false => is_path(name),
            };
            // Azure encodes names that XML cannot represent.
            let is_foreign = attributes.contains("true") || !name.as_deref().is_some_and(is_valid);
            is_foreign.then(|| (before, name.as_deref().unwrap_or(text).to_owned()))
        });
        kept.push_str(foreign.as_ref().map_or(piece, |(before, _)| before));
        removed.extend(foreign.map(|(_, name)| name));
    }
    kept
}

fn is_path(name: &str) -> bool {
    Path::parse(name).is_ok_and(|path| path.as_ref() == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_with_foreign_names_are_removed() {
        let page = |names: &[&str]| {
            let blobs = names.iter().map(|name| format!("<Blob><Name{name}</Name><Size>1</Size></Blob>"));
            format!("<Blobs>{}</Blobs><NextMarker>a//b</NextMarker>", blobs.collect::<Vec<_>>().concat())
        };
        let all = page(&[">/a", ">a&amp;b", ">a/", ">a//b", ">a&#xA;", " Encoded=\"true\">%EF", ">z"]);
        let mut removed = Vec::new();
        assert_eq!(without_foreign_names(&all, "Blob", "Name", &mut removed), page(&[">a&amp;b", ">z"]));
        assert_eq!(removed, ["/a", "a/", "a//b", "a\n", "%EF"]);

        let page = |names: &[&str]| {
            String::from_iter(names.iter().map(|it| format!("<BlobPrefix><Name>{it}</Name></BlobPrefix>")))
        };
        let all = page(&["/", "a/", "a//", "../"]);
        assert_eq!(without_foreign_names(&all, "BlobPrefix", "Name", &mut removed), page(&["a/"]));
    }
}

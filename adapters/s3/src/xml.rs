//! Parses the XML documents of responses.

use leasehold_core::{Error, ErrorKind, Result};
use quick_xml::{Reader, events::Event};
use serde::de::DeserializeOwned;

/// Parses a document whose root element is `root`.
///
/// # Errors
/// [`Unexpected`](ErrorKind::Unexpected) for any other document. Some servers send an error or a
/// web page with status 200.
pub(crate) fn parse<T: DeserializeOwned>(document: &[u8], root: &str) -> Result<T> {
    let unexpected = || {
        let message = format!("the server does not respond as S3 does (no {root}); check the endpoint");
        Error::new(ErrorKind::Unexpected, message)
    };
    let text = std::str::from_utf8(document).map_err(|source| unexpected().with_source(source))?;
    if !has_root(text, root) {
        return Err(unexpected());
    }
    quick_xml::de::from_str(text).map_err(|source| unexpected().with_source(source))
}

/// Returns whether the root element has this name. serde does not check it.
pub(crate) fn has_root(text: &str, root: &str) -> bool {
    let mut reader = Reader::from_str(text);
    loop {
        match reader.read_event() {
            Ok(Event::Start(element) | Event::Empty(element)) => {
                return element.local_name().as_ref() == root;
            }
            Ok(Event::Eof) | Err(_) => return false,
            Ok(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Deserialize, Debug)]
    struct EmptyDocument {}

    #[test]
    fn parse_accepts_only_the_expected_root() {
        for (text, is_list) in [
            ("<List/>", true),
            ("\n<?xml version=\"1.0\"?><!-- x --><List xmlns=\"u\"></List>", true),
            ("<s3:List xmlns:s3=\"u\"></s3:List>", true),
            ("<Error><List/></Error>", false),
            ("<html><body>List</body></html>", false),
            ("List", false),
            ("", false),
        ] {
            assert_eq!(parse::<EmptyDocument>(text.as_bytes(), "List").is_ok(), is_list, "{text}");
        }
        assert!(parse::<EmptyDocument>(b"\xff<List/>", "List").is_err());
    }
}

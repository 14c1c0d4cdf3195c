//! The query parameters of a request.

use http::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use s3s::{S3Result, s3_error};

/// The characters that are percent-encoded in a query: all that RFC 3986 does not call unreserved.
pub(crate) const ENCODED_IN_QUERY: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The largest number of parameters. Requests of S3 have fewer than 30.
const MAX_PARAMETERS: usize = 100;

/// Names and values without their percent-encoding. A parameter without a value has an empty one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    /// Parses the query of `uri`.
    ///
    /// # Errors
    /// Returns `InvalidURI` if a name or a value is not UTF-8, if a name occurs twice, or if there
    /// are too many. Not all code would use the same of two values.
    pub(crate) fn parse(uri: &Uri) -> S3Result<Self> {
        let decode = |text: &str| {
            let text = text.replace('+', " ");
            let decoded = percent_decode_str(&text).decode_utf8();
            decoded.map(Into::into).map_err(|_| s3_error!(InvalidURI, "the query is not UTF-8"))
        };
        let pairs = uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let mut query = Self::default();
        for pair in pairs {
            // This runs before the signature is checked, so it must be fast.
            if query.0.len() == MAX_PARAMETERS {
                return Err(s3_error!(InvalidURI, "the query has more than {MAX_PARAMETERS} parameters"));
            }
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name: String = decode(name)?;
            if query.get(&name).is_some() {
                return Err(s3_error!(InvalidURI, "a query parameter occurs twice"));
            }
            query.0.push((name, decode(value)?));
        }
        Ok(query)
    }

    /// Returns the value of a parameter.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the parameters whose names fulfil `filter`, percent-encoded and in ascending order.
    pub(crate) fn encoded_and_sorted(&self, filter: impl Fn(&str) -> bool) -> String {
        let encode = |text| utf8_percent_encode(text, ENCODED_IN_QUERY).to_string();
        let pairs = self.iter().filter(|(name, _)| filter(name));
        let mut pairs: Vec<_> = pairs.map(|(name, value)| [encode(name), encode(value)]).collect();
        pairs.sort_unstable();
        pairs.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_is_decoded_and_encoded() {
        let query = Query::parse(&"/?z&b=%C3%A9%2f&&a=1+2%2B".parse().unwrap()).unwrap();
        assert_eq!((query.get("b"), query.get("z"), query.get("y")), (Some("é/"), Some(""), None));
        assert_eq!(query.encoded_and_sorted(|name| name != "z"), "a=1%202%2B&b=%C3%A9%2F");
        let many: String = (0..=MAX_PARAMETERS).map(|number| format!("{number}&")).collect();
        for invalid in ["/?a=%ff", "/?a=1&%61=2", &format!("/?{many}")] {
            assert!(Query::parse(&invalid.parse().unwrap()).is_err(), "{invalid}");
        }
    }
}

//! Selects the requests that a fault affects.

use http::request::Parts;
use http::{HeaderMap, HeaderName, Method};

/// A set of conditions for requests. A request matches if it meets all of them.
#[derive(Debug, Clone, Default)]
pub struct RequestMatcher {
    method: Option<Method>,
    path_part: Option<String>,
    query_part: Option<String>,
    header: Option<HeaderName>,
}

impl RequestMatcher {
    /// Matches every request.
    #[must_use]
    pub fn any() -> Self {
        Self::default()
    }

    /// Matches requests with this method.
    ///
    /// # Panics
    ///
    /// Panics if `method` is not a valid HTTP method.
    #[must_use]
    pub fn method(method: &str) -> Self {
        Self { method: Some(method.parse().expect("a valid HTTP method")), ..Self::default() }
    }

    /// Requires that the percent-encoded path contains `part`.
    #[must_use]
    pub fn path_contains(mut self, part: impl Into<String>) -> Self {
        self.path_part = Some(part.into());
        self
    }

    /// Requires that the percent-encoded query contains `part`, for example `uploadId=`.
    #[must_use]
    pub fn query_contains(mut self, part: impl Into<String>) -> Self {
        self.query_part = Some(part.into());
        self
    }

    /// Requires that the request has the header `name`, for example `if-none-match`.
    ///
    /// # Panics
    ///
    /// Panics if `name` is not a valid header name in lower case.
    #[must_use]
    pub fn header(mut self, name: &'static str) -> Self {
        self.header = Some(HeaderName::from_static(name));
        self
    }

    pub(crate) fn matches(&self, head: &Parts) -> bool {
        self.matches_parts(&head.method, head.uri.path(), head.uri.query(), &head.headers)
    }

    pub(crate) fn matches_parts(
        &self,
        method: &Method,
        path: &str,
        query: Option<&str>,
        headers: &HeaderMap,
    ) -> bool {
        self.method.as_ref().is_none_or(|required| required == method)
            && self.path_part.as_ref().is_none_or(|part| path.contains(part))
            && self.query_part.as_ref().is_none_or(|part| query.is_some_and(|query| query.contains(part)))
            && self.header.as_ref().is_none_or(|name| headers.contains_key(name))
    }
}

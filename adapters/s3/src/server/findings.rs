//! The result of the test of a server, as it is saved and printed.

use serde::{Deserialize, Serialize};

/// How a server differs from S3. A part is `None` if it has not run, or was denied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Findings {
    pub(super) conditions: Option<Conditions>,
    pub(super) keys: Option<Keys>,
}

/// How a server treats the conditions of a put. The default is S3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Conditions {
    pub(super) ignores_if_none_match: bool,
    pub(super) ignores_if_match: bool,
    pub(super) matches_missing_key: bool,
    pub(super) needs_unquoted_etag: bool,
}

/// How a server treats the names of keys. The default is S3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Keys {
    /// The revision of the test that has found this. Release 0.2.0 neither writes nor reads it.
    #[serde(default)]
    pub(super) revision: u8,
    /// The server does not list both `a` and `a/b`.
    pub(super) hides_nested: bool,
    /// The server lists keys in another order than that of their bytes.
    pub(super) is_unordered: bool,
    /// Whether the server changes or refuses such keys, in the order of [`Spelling::ALL`].
    pub(super) alters: [bool; Spelling::ALL.len()],
}

impl Keys {
    /// Revision 0 can miss that a MinIO with several erasure sets hides keys.
    pub(super) const REVISION: u8 = 1;
}

/// A way to write a key that a server can take for a part of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spelling {
    EmptySegment,
    DotSegment,
    Backslash,
    /// An empty value whose key ends with a slash.
    FolderMarker,
    /// Any other value with such a key.
    FinalSlash,
}

impl Spelling {
    pub(super) const ALL: [Self; 5] =
        [Self::EmptySegment, Self::DotSegment, Self::Backslash, Self::FolderMarker, Self::FinalSlash];

    /// Returns the spellings that `key` has.
    pub(super) fn of(key: &str, is_empty: bool) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |spelling| match spelling {
            Self::EmptySegment => key.starts_with('/') || key.contains("//"),
            Self::DotSegment => key.split('/').any(|segment| matches!(segment, "." | "..")),
            Self::Backslash => key.contains('\\'),
            Self::FolderMarker => is_empty && key.ends_with('/'),
            Self::FinalSlash => !is_empty && key.ends_with('/'),
        })
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Self::EmptySegment => "keys with an empty segment, such as a//b",
            Self::DotSegment => "keys with the segment . or ..",
            Self::Backslash => "keys with a backslash",
            Self::FolderMarker => "keys that end with a slash",
            Self::FinalSlash => "content under keys that end with a slash",
        }
    }
}

impl Findings {
    pub(super) fn is_complete(self) -> bool {
        self.conditions.is_some() && self.current_keys().is_some()
    }

    /// Returns the findings about keys, unless an outdated test has made them.
    pub(super) fn current_keys(self) -> Option<Keys> {
        self.keys.filter(|it| it.revision >= Keys::REVISION)
    }

    pub(crate) fn needs_unquoted_etag(self) -> bool {
        self.conditions.is_some_and(|it| it.needs_unquoted_etag)
    }

    /// Returns `None` if that is not tested.
    pub(crate) fn is_ordered(self) -> Option<bool> {
        self.keys.map(|it| !it.is_unordered)
    }

    /// Returns one line for each difference from S3, with its consequence.
    pub(crate) fn lines(self) -> Vec<String> {
        let (conditions, keys) = (self.conditions.unwrap_or_default(), self.keys.unwrap_or_default());
        let lines = [
            (self.conditions.is_none(), "conditions are not tested; the next write does that"),
            (conditions.ignores_if_none_match, "ignores If-None-Match, so such writes are refused"),
            (conditions.ignores_if_match, "ignores If-Match, so such writes are refused"),
            (conditions.matches_missing_key, "accepts If-Match for a missing key, so the key is read first"),
            (conditions.needs_unquoted_etag, "needs If-Match without quotes"),
            (self.current_keys().is_none(), "keys are not tested; the next write does that"),
            (keys.hides_nested, "cannot list both a and a/b, so new keys are checked"),
            (keys.is_unordered, "lists keys in another order, so lists of over 1,000 keys can fail"),
        ];
        let altered = Spelling::ALL.into_iter().filter(|it| keys.alters[*it as usize]);
        let altered = altered.map(|it| format!("does not keep {}, so they are refused", it.description()));
        lines.into_iter().filter(|line| line.0).map(|line| line.1.to_owned()).chain(altered).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_match_the_samples() {
        let conditions = Some(Conditions { matches_missing_key: true, ..Conditions::default() });
        let alters = [true, true, false, false, false];
        let keys = |revision| Some(Keys { revision, hides_nested: true, is_unordered: false, alters });
        let old = include_str!("../../../../tests/samples/0.2.0/server.json");
        assert_eq!(serde_json::from_str::<Findings>(old).unwrap(), Findings { conditions, keys: keys(0) });

        let sample = include_str!("../../../../tests/samples/0.3.0/server.json").trim_end();
        let findings = Findings { conditions, keys: keys(Keys::REVISION) };
        assert_eq!(serde_json::from_str::<Findings>(sample).unwrap(), findings);
        assert_eq!(serde_json::to_string(&findings).unwrap(), sample);
    }
}

//! The patterns of `--exclude`, which mean what they do for rsync and rclone.

use std::{
    path::{Path, absolute},
    str::FromStr,
};

use glob::{MatchOptions, Pattern};

/// The explanation for `--help`.
pub(in crate::commands::data) const HELP: &str = "\
A PATTERN matches the end of a path below DIR, or all of it if it starts with a slash. * and ? do not \
match a slash, and ** matches any number of directories. A directory is excluded with its content. \
With a slash at its end, a PATTERN matches only directories. For import, it can also be the path of \
an existing file or directory in DIR, as the shell completes it.";

const OPTIONS: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

/// A pattern for the paths that are not copied.
#[derive(Clone, Debug)]
pub(super) struct Exclude {
    text: String,
    pattern: Pattern,
    is_for_directories: bool,
}

impl Exclude {
    /// Reads the text as a path, as a shell completes it. Returns the pattern for that file, if it
    /// exists below `directory`, and the text names no file as a pattern.
    pub(super) fn as_path_in(&self, directory: &Path) -> Option<Self> {
        if directory.join(self.text.trim_start_matches('/')).symlink_metadata().is_ok() {
            return None;
        }
        let path = absolute(&self.text).ok().filter(|path| path.symlink_metadata().is_ok())?;
        let relative = path.strip_prefix(absolute(directory).ok()?).ok()?.to_str()?;
        format!("/{}", Pattern::escape(relative)).parse().ok()
    }

    /// Returns whether the pattern matches a relative path, or a directory above it.
    ///
    /// The path of a directory ends with a slash.
    pub(super) fn matches(&self, path: &str) -> bool {
        let matches = |path| self.pattern.matches_with(path, OPTIONS);
        path.match_indices('/').any(|(end, _)| matches(&path[..end]))
            || !self.is_for_directories && matches(path)
    }
}

impl FromStr for Exclude {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let anchored = text.strip_prefix('/').or_else(|| text.strip_prefix("./"));
        let path = anchored.unwrap_or(text).trim_end_matches('/');
        if path.is_empty() {
            return Err("it names no file; use a pattern such as '*.tmp' or '/build/'".to_owned());
        }
        // rclone reads braces as alternatives. As plain characters, they would exclude nothing.
        if path.replace("[{]", "").contains('{') {
            return Err("braces are not supported; repeat --exclude, or write [{] for a brace".to_owned());
        }
        let pattern = if anchored.is_some() { path.to_owned() } else { format!("**/{path}") };
        let pattern = Pattern::new(&pattern).map_err(|error| error.msg.to_owned())?;
        Ok(Self { text: text.to_owned(), pattern, is_for_directories: text.ends_with('/') })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_matches_ends_of_paths_and_whole_directories() {
        let cases: [(_, &[_], &[_]); 8] = [
            ("*.tmp", &["a.tmp", ".tmp", "a/b/c.tmp", "a.tmp/b"], &["a.tmp2", "a.TMP"]),
            (".git", &[".git", ".git/", "a/.git/b/c"], &["a.git", ".github/a"]),
            ("build/", &["build/", "build/a", "a/build/b"], &["build", "a/build"]),
            ("/a", &["a", "a/b"], &["b/a", "ab"]),
            ("./a/*/", &["a/b/", "a/b/c"], &["a/", "a/b", "c/a/b/"]),
            ("a/*.c", &["a/b.c", "d/a/b.c"], &["a/d/b.c", "da/b.c"]),
            ("a/**", &["a/", "a/b", "a/b/c"], &["a", "ab/c"]),
            ("[{]?[0-9]", &["{ä1"], &["{/1", "{ab"]),
        ];
        for (text, excluded, copied) in cases {
            let pattern: Exclude = text.parse().unwrap();
            excluded.iter().for_each(|path| assert!(pattern.matches(path), "{text} misses {path}"));
            copied.iter().for_each(|path| assert!(!pattern.matches(path), "{text} matches {path}"));
        }
    }

    #[test]
    fn pattern_that_would_match_nothing_is_refused() {
        for text in ["", "/", "*.{a,b}", "[a", "a**"] {
            assert!(text.parse::<Exclude>().is_err(), "{text}");
        }
    }
}

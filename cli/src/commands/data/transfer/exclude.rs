//! The patterns of `--exclude`, which mean what they do for rsync and rclone.

use std::{
    path::{Path, PathBuf, absolute},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use glob::{MatchOptions, Pattern};

use super::resolve;

/// The explanation for `--help`.
pub(in crate::commands::data) const HELP: &str = "\
A PATTERN matches the end of a path below DIR, or all of it if it starts with a slash. * and ? do not \
match a slash, and ** matches any number of directories. A directory is excluded with its content. \
With a slash at its end, a PATTERN matches only directories. For import, the path of an existing \
file or directory in DIR means that path, also as the shell completes it.";

const OPTIONS: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

/// A pattern for the paths that are not copied.
#[derive(Clone, Debug)]
pub(super) struct Exclude {
    text: String,
    /// The error says why the text is no pattern. It can still be a path.
    patterns: Result<Vec<Pattern>, String>,
    has_matched: Arc<AtomicBool>,
}

impl Exclude {
    /// Reads the text as a path if that exists below `directory`, or as a shell completes it.
    pub(super) fn read_as_path_in(&mut self, directory: &Path) {
        let exists = |path: &PathBuf| path.symlink_metadata().is_ok();
        let escaped = |text: &str| Pattern::escape(text).replace('{', "[{]");
        let completed = || {
            let path = absolute(&self.text).ok().filter(exists)?;
            let path = resolve(path.parent()?).join(path.file_name()?);
            pattern(&format!("/{}", escaped(path.strip_prefix(resolve(directory)).ok()?.to_str()?))).ok()
        };
        let path = match exists(&directory.join(self.text.trim_start_matches('/'))) {
            true => pattern(&escaped(&self.text)).ok(),
            false => completed(),
        };
        // As a pattern, `app/[id]` would match `app/d`. But a file with the name `*.pem` must not
        // disable the pattern `*.pem`.
        let is_only_path = self.text.contains(['[', '{']) && !self.text.contains(['*', '?']);
        match (&mut self.patterns, path) {
            (Ok(patterns), Some(path)) if !is_only_path => patterns.push(path),
            (patterns, Some(path)) => *patterns = Ok(vec![path]),
            (_, None) => return,
        }
        // Another pattern can exclude the directory that has the path.
        self.has_matched.store(true, Ordering::Relaxed);
    }

    /// Returns an error if the text is neither a pattern nor a path.
    pub(super) fn check(&self) -> Result<(), String> {
        self.patterns.as_ref().map(drop).map_err(|reason| format!("--exclude {:?}: {reason}", self.text))
    }

    /// Returns whether the pattern matches a relative path, or a directory above it.
    ///
    /// The path of a directory ends with a slash.
    pub(super) fn matches(&self, path: &str) -> bool {
        let matches = |path| self.patterns.iter().flatten().any(|it| it.matches_with(path, OPTIONS));
        let is_match = path.match_indices('/').any(|(end, _)| matches(&path[..end]))
            || !self.text.ends_with('/') && matches(path);
        self.has_matched.fetch_or(is_match, Ordering::Relaxed);
        is_match
    }

    /// Returns the text if it has matched no path so far.
    pub(super) fn if_unused(&self) -> Option<&str> {
        (!self.has_matched.load(Ordering::Relaxed)).then_some(&self.text)
    }
}

impl From<&str> for Exclude {
    fn from(text: &str) -> Self {
        // A folder such as `Taxes [2025]` can be anywhere, and an export does not know it yet.
        let literal = pattern(&Pattern::escape(text));
        let patterns = pattern(text).map(|pattern| [pattern].into_iter().chain(literal).collect());
        Self { text: text.to_owned(), patterns, has_matched: Arc::default() }
    }
}

fn pattern(text: &str) -> Result<Pattern, String> {
    let is_anchored = text.starts_with('/') || text.starts_with("./");
    let path = Vec::from_iter(text.split('/').filter(|segment| !matches!(*segment, "" | "."))).join("/");
    if path.is_empty() {
        return Err("it names no file; use a pattern such as '*.tmp' or '/build/'".to_owned());
    }
    // rclone reads braces as alternatives. As plain characters, they would exclude nothing.
    if path.replace("[{]", "").contains('{') {
        return Err("braces are not supported; repeat --exclude, or write [{] for a brace".to_owned());
    }
    Pattern::new(&if is_anchored { path } else { format!("**/{path}") }).map_err(|error| error.msg.to_owned())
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
            let pattern = Exclude::from(text);
            excluded.iter().for_each(|path| assert!(pattern.matches(path), "{text} misses {path}"));
            copied.iter().for_each(|path| assert!(!pattern.matches(path), "{text} matches {path}"));
        }
    }

    #[test]
    fn pattern_that_would_match_nothing_is_refused() {
        for text in ["", "/", "*.{a,b}", "[a", "a**"] {
            assert!(Exclude::from(text).check().is_err(), "{text}");
        }
    }
}

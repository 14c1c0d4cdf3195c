//! The environment variables that configure a bucket.

use std::{collections::HashMap, env, path::PathBuf};

/// The environment variables of this process, with those that the program has replaced.
#[derive(Clone, Default)]
pub(crate) struct Variables {
    /// `None` hides a variable.
    replaced: HashMap<String, Option<String>>,
    /// `true` in tests, which must not depend on the variables of this process.
    is_isolated: bool,
}

impl Variables {
    pub(crate) fn replace(&mut self, name: String, value: Option<String>) {
        self.replaced.insert(name, value);
    }

    /// Returns the value of a variable, or `None` if it is unset or empty.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        self.get_even_if_empty(name).filter(|value| !value.is_empty())
    }

    /// Returns the value of a variable that hides a file or a setting if it is empty.
    pub(crate) fn get_even_if_empty(&self, name: &str) -> Option<String> {
        let of_process = || env::var(name).ok().filter(|_| !self.is_isolated);
        self.replaced.get(name).cloned().unwrap_or_else(of_process)
    }

    /// Replaces `~` at the start of `path` with the home directory, if there is one.
    pub(crate) fn expand_home(&self, path: &str) -> String {
        let home = if self.is_isolated { self.get("HOME").map(PathBuf::from) } else { env::home_dir() };
        match (path.strip_prefix('~').filter(|rest| rest.starts_with(['/', '\\'])), home) {
            (Some(rest), Some(home)) => format!("{}{rest}", home.display()),
            _ => path.to_owned(),
        }
    }

    /// Replaces `$NAME`, `${NAME}` and `~` in the path of a configuration file, as the AWS CLI
    /// does.
    pub(crate) fn expand(&self, path: &str) -> String {
        let mut parts = path.split('$');
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let end = part.find(|next: char| !next.is_ascii_alphanumeric() && next != '_');
            let in_braces = part.strip_prefix('{').and_then(|part| part.split_once('}'));
            let (name, rest) = in_braces.unwrap_or_else(|| part.split_at(end.unwrap_or(part.len())));
            match self.get_even_if_empty(name) {
                Some(value) => expanded.extend([&value, rest]),
                None => expanded.extend(["$", part]),
            }
        }
        self.expand_home(&expanded)
    }
}

#[cfg(test)]
impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for Variables {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        let replaced = pairs.into_iter().map(|(name, value)| (name.into(), Some(value.into()))).collect();
        Self { replaced, is_isolated: true }
    }
}

//! Parses one configuration file by the rules of Python's `configparser`, which the AWS CLI uses.
//!
//! It also accepts a byte order mark, a comment after a value, and a repeated section or setting.
//! The AWS CLI cannot use such files, so they cannot mean another identity there.

use std::{collections::HashMap, fs, io};

use leasehold_core::{Error, ErrorKind, Result};

/// The sections of a file. It has no `Debug`, because it contains secrets.
#[derive(Default)]
pub(crate) struct ConfigFile {
    pub(crate) path: String,
    /// The titles and their sections, in the order of the file.
    pub(crate) sections: Vec<(String, Section)>,
    /// The reason why an existing file was skipped.
    pub(crate) skipped: Option<io::Error>,
}

/// The settings below one title.
#[derive(Default)]
pub(crate) struct Section {
    /// A nested setting has the name of its parent in front, as in `s3.endpoint_url`.
    pub(crate) settings: HashMap<String, String>,
    /// A mistake that makes only this section unusable, with its remedy.
    pub(super) mistake: Option<String>,
}

/// The last setting that is not nested. Lines with more indentation belong to it.
struct Parent {
    name: String,
    indentation: usize,
}

impl ConfigFile {
    /// Reads a file. It counts as empty if it is missing or forbidden, as for the AWS CLI.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if it is not UTF-8, or has an invalid line.
    /// - [`Unavailable`](ErrorKind::Unavailable) if reading fails for another reason.
    pub(crate) fn read(path: String) -> Result<Self> {
        use io::ErrorKind::{InvalidData, IsADirectory, NotADirectory, NotFound, PermissionDenied};
        let error = match fs::read_to_string(&path) {
            Ok(text) => return Self::parse(&text, path),
            Err(error) => error,
        };
        match error.kind() {
            NotFound | NotADirectory => Ok(Self { path, ..Self::default() }),
            PermissionDenied | IsADirectory => Ok(Self { path, skipped: Some(error), ..Self::default() }),
            InvalidData => {
                Err(Error::invalid_input(format!("{path} is not UTF-8; save it in that encoding")))
            }
            _ => {
                Err(Error::new(ErrorKind::Unavailable, format!("{path} cannot be read: {error}; try again")))
            }
        }
    }

    /// Returns the section with this title.
    pub(crate) fn section(&self, title: &str) -> Option<&Section> {
        self.sections.iter().find_map(|(other, section)| (other == title).then_some(section))
    }

    /// Returns the position of the section with this title. Adds the section if it is missing.
    pub(crate) fn add_section(&mut self, title: &str) -> usize {
        self.sections.iter().position(|(other, _)| other == title).unwrap_or_else(|| {
            self.sections.push((title.to_owned(), Section::default()));
            self.sections.len() - 1
        })
    }

    pub(super) fn parse(text: &str, path: String) -> Result<Self> {
        let mut file = Self { path, ..Self::default() };
        let (mut position, mut parent) = (None, None::<Parent>);
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
            let content = line.trim();
            if content.is_empty() || content.starts_with(['#', ';']) {
                continue;
            }
            let indentation = line.chars().take_while(|next| next.is_whitespace()).count();
            let continued = parent.as_ref().filter(|parent| indentation > parent.indentation);
            if let (None, Some(title)) = (continued, title(content)) {
                (position, parent) = (Some(file.add_section(title)), None);
                continue;
            }
            // Any text of the file can be a secret, so an error has only the number of the line.
            let invalid = |advice: &str| {
                Error::invalid_input(format!("line {number} of {} is invalid; {advice}", file.path))
            };
            let position =
                position.ok_or_else(|| invalid("start the file with a title, such as [default]"))?;
            let section = &mut file.sections[position].1;
            if let Some(parent) = continued {
                section
                    .add_indented(&parent.name, content, number)
                    .ok_or_else(|| invalid("write name = value"))?;
            } else {
                let (name, value) =
                    setting(content, &['=', ':']).ok_or_else(|| invalid("write [title] or name = value"))?;
                section.insert(name.clone(), value);
                parent = Some(Parent { name, indentation });
            }
        }
        file.inherit_defaults();
        Ok(file)
    }

    /// Adds the settings of `[DEFAULT]` to all other sections. It is not the profile `default`.
    fn inherit_defaults(&mut self) {
        let Some(position) = self.sections.iter().position(|(title, _)| title == "DEFAULT") else { return };
        let (_, defaults) = self.sections.remove(position);
        for (_, section) in &mut self.sections {
            for (name, value) in &defaults.settings {
                section.settings.entry(name.clone()).or_insert_with(|| value.clone());
            }
            section.mistake = section.mistake.take().or_else(|| defaults.mistake.clone());
        }
    }
}

impl Section {
    /// Returns the value of a setting, even if it is empty.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    fn insert(&mut self, name: String, value: &str) {
        if self.settings.insert(name.clone(), value.to_owned()).is_some_and(|other| other != value) {
            self.mistake = Some(format!("has two different values for {name}; remove one of them"));
        }
    }

    /// Adds a line that belongs to the setting `parent`. Returns `None` if the line is invalid.
    fn add_indented(&mut self, parent: &str, content: &str, number: usize) -> Option<()> {
        let value = self.settings.get_mut(parent)?;
        if value.is_empty() {
            let (name, value) = setting(content, &['='])?;
            self.insert(format!("{parent}.{name}"), value);
        } else if parent == "credential_process" {
            value.extend([" ", content]);
        } else if content.contains(['=', ':']) {
            // The AWS CLI appends the line to the value, and so loses two settings.
            self.mistake = Some(format!("continues {parent} in line {number}; indent both lines equally"));
        }
        Some(())
    }
}

fn title(content: &str) -> Option<&str> {
    let (title, _) = content.strip_prefix('[')?.rsplit_once(']')?;
    (!title.is_empty()).then_some(title)
}

/// Returns the name of a setting in lower case, and its value.
fn setting<'a>(content: &'a str, delimiters: &[char]) -> Option<(String, &'a str)> {
    let (name, value) = content.split_once(delimiters)?;
    (!name.is_empty()).then(|| (name.trim_end().to_lowercase(), without_comment(value)))
}

/// Removes a comment, which starts after a space and outside of quotes.
fn without_comment(value: &str) -> &str {
    let mut starts = value.match_indices(['#', ';']).map(|(index, _)| &value[..index]);
    starts.find(|start| start.ends_with([' ', '\t']) && shlex::split(start).is_some()).unwrap_or(value).trim()
}

//! Lists a bucket on Google or Azure page by page, in byte order.
//!
//! An Azure account with a hierarchical namespace sorts `/` before all other characters, except in
//! lists with a delimiter. So a list with one page is sorted here, and a longer one is read folder
//! by folder.
//!
//! Every Azure account also compares names as UTF-16. The *late* characters, from U+E000 to U+FFFF,
//! then follow the supplementary ones, such as emoji, instead of preceding them. If a page ends
//! between such names, the names with a late character are read first, in a list of their own.

use std::{borrow::Cow, future::ready, ops::Range, sync::Arc};

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{ListOptions, Result};
use object_store::{
    ObjectMeta,
    list::{PaginatedListOptions, PaginatedListStore},
};

use crate::{error, list_page::PageNotes};

/// The characters that precede all supplementary characters in UTF-8, and follow them in UTF-16.
const LATE: Range<char> = '\u{e000}'..'\u{10000}';

/// The greatest supplementary character that is allowed in a text.
const BEFORE_LATE: char = '\u{10fffd}';

/// The lists of a service.
#[derive(Clone)]
pub(crate) struct PagedLists {
    pub(crate) store: Arc<dyn PaginatedListStore>,
    pub(crate) is_azure: bool,
}

/// An item of a list. A folder has a final slash, and appears only in the list of one level.
pub(super) enum Listed {
    Object(ObjectMeta),
    Folder(String),
}

enum Step {
    Item(Listed),
    Page(PageRequest),
}

#[derive(Clone)]
struct PageRequest {
    prefix: String,
    token: Option<String>,
    kind: ListKind,
    /// Whether the list has only the names in which a late character follows the prefix.
    only_late: bool,
    /// The list omits the names in which a late character follows one of these texts.
    omitted_stems: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ListKind {
    /// All objects under the prefix, in an order that is not known yet.
    Undecided,
    /// All objects under the prefix, in byte order.
    Flat,
    /// The objects and folders directly under the prefix.
    OneLevel,
    /// The same, but the folders are not read.
    OnlyLevel,
}

impl PagedLists {
    /// Returns the objects that match `options`, and possibly some before them.
    pub(super) fn list(&self, options: &ListOptions) -> BoxStream<'static, Result<ObjectMeta>> {
        let kind = if self.is_azure { ListKind::Undecided } else { ListKind::Flat };
        let object = |item| ready(Ok(if let Listed::Object(object) = item { Some(object) } else { None }));
        self.items(options, kind).try_filter_map(object).boxed()
    }

    /// Works like [`list`](Self::list) for the objects and folders directly under the prefix.
    pub(super) fn level(&self, options: &ListOptions) -> BoxStream<'static, Result<Listed>> {
        self.items(options, ListKind::OnlyLevel)
    }

    fn items(&self, options: &ListOptions, kind: ListKind) -> BoxStream<'static, Result<Listed>> {
        let first = PageRequest::new(options.prefix.as_str().to_owned(), kind);
        // The next step is the last one in the vector.
        let state = (self.clone(), options.clone(), vec![Step::Page(first)]);
        stream::try_unfold(state, async |(lists, options, mut steps)| {
            loop {
                match steps.pop() {
                    None => return Ok(None),
                    Some(Step::Item(item)) => return Ok(Some((item, (lists, options, steps)))),
                    Some(Step::Page(page)) => {
                        steps.extend(lists.read(page, &options).await?.into_iter().rev())
                    }
                }
            }
        })
        .boxed()
    }

    /// Reads one page. Returns the steps that replace it, in byte order.
    async fn read(&self, mut request: PageRequest, options: &ListOptions) -> Result<Vec<Step>> {
        let start_after = options.start_after.as_ref().map(|key| key.as_str());
        let before_late = request.only_late.then(|| format!("{}{BEFORE_LATE}", request.prefix));
        let flat_offset = before_late.as_deref().or_else(|| {
            let key = start_after.filter(|key| *key > request.prefix.as_str())?;
            Some(cut_before(key, &request.prefix, |character| self.is_azure && LATE.contains(&character)))
        });
        let offset = match request.kind {
            // With a delimiter, Azure supports only an offset in the listed level.
            ListKind::OnlyLevel if self.is_azure => {
                flat_offset.map(|key| cut_before(key, &request.prefix, |character| character == '/'))
            }
            ListKind::Flat | ListKind::OnlyLevel => flat_offset,
            // For example, `app/config` follows `app.json`, but a hierarchical account lists it
            // earlier.
            ListKind::Undecided => {
                flat_offset.map(|key| cut_before(key, &request.prefix, |character| character < '/'))
            }
            ListKind::OneLevel => None,
        };
        let page_options = PaginatedListOptions {
            offset: offset.filter(|offset| !offset.is_empty()).map(str::to_owned),
            delimiter: matches!(request.kind, ListKind::OneLevel | ListKind::OnlyLevel).then(|| "/".into()),
            page_token: request.token.clone(),
            ..PaginatedListOptions::default()
        };
        let prefix = Some(request.prefix.as_str()).filter(|prefix| !prefix.is_empty());
        let mut page = self.store.list_paginated(prefix, page_options).await.map_err(error::list_error)?;
        let mut notes = page.result.extensions.remove::<PageNotes>().unwrap_or_default();
        for object in &mut page.result.objects {
            object.version = notes.generations.remove(object.location.as_ref());
        }
        if request.kind == ListKind::Undecided && page.page_token.is_some() {
            let restart = |kind| Ok(vec![Step::Page(PageRequest { token: None, kind, ..request.clone() })]);
            match (notes.is_hierarchical, page.result.objects.is_empty()) {
                (true, _) => return restart(ListKind::OneLevel),
                (false, true) => {}
                (false, false) if offset != flat_offset => return restart(ListKind::Flat),
                (false, false) => request.kind = ListKind::Flat,
            }
        }
        let is_wanted = |name: &str| start_after.is_none_or(|key| name > key);
        let folders = page.result.common_prefixes.iter().map(|folder| format!("{folder}/"));
        let mut steps: Vec<Step> = folders
            .filter(|folder| is_wanted(folder) || start_after.is_some_and(|key| key.starts_with(folder)))
            .map(|prefix| match request.kind {
                ListKind::OnlyLevel => Step::Item(Listed::Folder(prefix)),
                _ => Step::Page(PageRequest::new(prefix, ListKind::Undecided)),
            })
            .chain(page.result.objects.into_iter().map(Listed::Object).map(Step::Item))
            .filter(|step| request.includes(&step.name()))
            .collect();
        if self.is_azure && page.page_token.is_some() {
            request.split_off_late_names(&mut steps);
        }
        let foreign_names =
            notes.foreign_names.iter().filter(|name| is_wanted(name) && request.includes(name));
        options.report_omitted(foreign_names.count() as u64);
        steps.sort_by(|a, b| a.name().cmp(&b.name()));
        steps.extend(page.page_token.map(|token| Step::Page(PageRequest { token: Some(token), ..request })));
        Ok(steps)
    }
}

impl PageRequest {
    fn new(prefix: String, kind: ListKind) -> Self {
        Self { prefix, token: None, kind, only_late: false, omitted_stems: Vec::new() }
    }

    /// Returns whether a name in the response belongs to this list.
    fn includes(&self, name: &str) -> bool {
        (!self.only_late || is_late(name, &self.prefix))
            && !self.omitted_stems.iter().any(|stem| is_late(name, stem))
    }

    /// Adds lists for the names on later pages that could precede some of `steps` in byte order.
    ///
    /// Such a name differs from a step first at a late character, where the step has a
    /// supplementary one. The last name of the page lies between the two, so it starts with their
    /// common stem.
    fn split_off_late_names(&mut self, steps: &mut Vec<Step>) {
        let last = steps.iter().map(Step::name).max_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
        let Some(last) = last.map(Cow::into_owned) else { return };
        self.omitted_stems.retain(|stem| last.starts_with(stem));
        for (index, character) in last.char_indices() {
            let stem = &last[..index];
            let is_supplementary = |step: &Step| character_after(&step.name(), stem) >= Some(LATE.end);
            if index >= self.prefix.len()
                && character >= LATE.start
                && !self.omitted_stems.iter().any(|omitted| omitted == stem)
                && steps.iter().any(is_supplementary)
            {
                steps.retain(|step| !is_late(&step.name(), stem));
                steps.push(Step::Page(Self { only_late: true, ..Self::new(stem.to_owned(), self.kind) }));
                self.omitted_stems.push(stem.to_owned());
            }
        }
    }
}

impl Listed {
    pub(super) fn name(&self) -> &str {
        match self {
            Self::Object(object) => object.location.as_ref(),
            Self::Folder(name) => name,
        }
    }
}

impl Step {
    /// Returns the name of the object, or the least name that the list can have.
    fn name(&self) -> Cow<'_, str> {
        match self {
            Self::Item(item) => Cow::Borrowed(item.name()),
            Self::Page(page) if page.only_late => format!("{}{}", page.prefix, LATE.start).into(),
            Self::Page(page) => Cow::Borrowed(&page.prefix),
        }
    }
}

fn character_after(name: &str, stem: &str) -> Option<char> {
    name.strip_prefix(stem)?.chars().next()
}

/// Returns whether `name` starts with `stem` and a late character.
fn is_late(name: &str, stem: &str) -> bool {
    character_after(name, stem).is_some_and(|character| LATE.contains(&character))
}

/// Returns the longest start of `key` that the service lists before all later keys with `prefix`.
///
/// `is_moved` returns whether the service sorts a character after one that follows it in byte
/// order.
fn cut_before<'a>(key: &'a str, prefix: &str, is_moved: impl Fn(char) -> bool) -> &'a str {
    let shared = if key.starts_with(prefix) { prefix.len() } else { 0 };
    key[shared..].find(is_moved).map_or(key, |index| &key[..shared + index])
}

#[cfg(test)]
mod tests;

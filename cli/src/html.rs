//! [`Html`]: markup in which text from a store cannot become an element.

use std::fmt::Write;

/// A piece of HTML.
///
/// Markup comes only from `&'static str`, so it is part of the program. All other text is escaped.
#[derive(Clone, Debug, Default)]
pub(crate) struct Html(String);

impl Html {
    /// Returns markup that is part of the program.
    pub(crate) fn markup(markup: &'static str) -> Self {
        Self(markup.to_owned())
    }

    /// Returns `<tag name="value">content</tag>`.
    pub(crate) fn element(
        tag: &'static str,
        attributes: &[(&'static str, &str)],
        content: impl Into<Self>,
    ) -> Self {
        let mut html = format!("<{tag}");
        for (name, value) in attributes {
            let _ = write!(html, " {name}=\"{}\"", Self::from(*value).0);
        }
        let _ = write!(html, ">{}</{tag}>", content.into().0);
        Self(html)
    }

    pub(crate) fn push(&mut self, next: Self) {
        self.0.push_str(&next.0);
    }

    pub(crate) fn into_string(self) -> String {
        self.0
    }
}

impl From<&str> for Html {
    fn from(text: &str) -> Self {
        let mut html = String::with_capacity(text.len());
        for character in text.chars() {
            match character {
                '&' => html.push_str("&amp;"),
                '<' => html.push_str("&lt;"),
                '>' => html.push_str("&gt;"),
                '"' => html.push_str("&quot;"),
                '\'' => html.push_str("&#39;"),
                _ if is_invisible(character) => html.extend(character.escape_unicode()),
                _ => html.push(character),
            }
        }
        Self(html)
    }
}

impl From<String> for Html {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl<const N: usize> From<[Html; N]> for Html {
    fn from(pieces: [Html; N]) -> Self {
        pieces.into_iter().collect()
    }
}

impl FromIterator<Html> for Html {
    fn from_iter<I: IntoIterator<Item = Html>>(pieces: I) -> Self {
        Self(pieces.into_iter().map(Self::into_string).collect())
    }
}

/// Returns `true` for characters that make a name look like another one, or reverse the text.
fn is_invisible(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn element_escapes_text_and_attributes() {
        let html = Html::element("p", &[("title", "\" x='")], "<b>&\u{202e}\n");
        assert_eq!(html.into_string(), r#"<p title="&quot; x=&#39;">&lt;b&gt;&amp;\u{202e}\u{a}</p>"#);
    }
}

//! Web pages. All use one template, which escapes every text and needs no script and no further
//! request.

use askama::Template;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use qrcode::render::svg;
use qrcode::{EcLevel, QrCode};

/// There is no `form-action`: browsers also apply it to the redirect to an identity provider.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; \
    img-src data:; base-uri 'none'; frame-ancestors 'none'";

/// Page whose parts appear in the order in which they were added.
#[derive(Template)]
#[template(path = "page.html")]
#[must_use]
pub struct Page {
    status: StatusCode,
    title: String,
    parts: Vec<Part>,
}

enum Part {
    Heading(String),
    Text(String),
    Warning(String),
    Command(String),
    Facts(Vec<(&'static str, String)>),
    Link { label: String, url: String, is_button: bool },
    Form(Form),
    QrCode { caption: &'static str, svg: String },
}

impl Page {
    /// Creates a page with status 200.
    pub fn new(title: impl Into<String>) -> Self {
        Self { status: StatusCode::OK, title: title.into(), parts: Vec::new() }
    }

    /// Sets the status of the response.
    pub fn status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    /// Starts a section.
    pub fn heading(self, text: impl Into<String>) -> Self {
        self.with(Part::Heading(text.into()))
    }

    /// Adds a paragraph.
    pub fn text(self, text: impl Into<String>) -> Self {
        self.with(Part::Text(text.into()))
    }

    /// Adds a highlighted paragraph.
    pub fn warning(self, text: impl Into<String>) -> Self {
        self.with(Part::Warning(text.into()))
    }

    /// Adds a line to copy.
    pub fn command(self, line: impl Into<String>) -> Self {
        self.with(Part::Command(line.into()))
    }

    /// Adds a named value, unless it is empty. Adjacent facts form one list.
    pub fn fact(mut self, name: &'static str, value: impl Into<String>) -> Self {
        let value = value.into();
        match self.parts.last_mut() {
            _ if value.is_empty() => {}
            Some(Part::Facts(facts)) => facts.push((name, value)),
            _ => self.parts.push(Part::Facts(vec![(name, value)])),
        }
        self
    }

    /// Adds a link.
    pub fn link(self, label: impl Into<String>, url: impl Into<String>) -> Self {
        self.with(Part::Link { label: label.into(), url: url.into(), is_button: false })
    }

    /// Adds a link that looks like a button.
    pub fn button(self, label: impl Into<String>, url: impl Into<String>) -> Self {
        self.with(Part::Link { label: label.into(), url: url.into(), is_button: true })
    }

    /// Adds a form.
    pub fn form(self, form: Form) -> Self {
        self.with(Part::Form(form))
    }

    /// Adds a QR code of `url`, unless the URL is too long for one.
    pub fn qr_code(self, caption: &'static str, url: &str) -> Self {
        let Ok(code) = QrCode::with_error_correction_level(url, EcLevel::L) else {
            return self;
        };
        let mut document = code.render::<svg::Color<'_>>().module_dimensions(1, 1).build();
        // HTML allows no XML declaration.
        let svg = document.split_off(document.find("<svg").unwrap_or(0));
        self.with(Part::QrCode { caption, svg })
    }

    fn with(mut self, part: Part) -> Self {
        self.parts.push(part);
        self
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        let headers = [
            (header::CACHE_CONTROL, "no-store"),
            (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        ];
        (self.status, headers, Html(self.to_string())).into_response()
    }
}

/// Form that the browser sends by POST.
#[derive(Default)]
#[must_use]
pub struct Form {
    action: String,
    hidden: Vec<(&'static str, String)>,
    inputs: Vec<(&'static str, &'static str)>,
    buttons: Vec<(&'static str, String)>,
}

impl Form {
    /// Creates a form that is sent to the URL `action`.
    pub fn new(action: impl Into<String>) -> Self {
        Self { action: action.into(), ..Self::default() }
    }

    /// Adds a field that the user does not see.
    pub fn hidden(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.hidden.push((name, value.into()));
        self
    }

    /// Adds a text field that the user must fill in.
    pub fn input(mut self, name: &'static str, label: &'static str) -> Self {
        self.inputs.push((name, label));
        self
    }

    /// Adds a button that sets the field `decision`. The first button is highlighted.
    pub fn button(mut self, decision: &'static str, label: impl Into<String>) -> Self {
        self.buttons.push((decision, label.into()));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_in_any_text_stays_text() {
        let text = "\"<i>";
        let form = Form::new(text).hidden("a", text).button("b", text);
        let page = Page::new(text)
            .heading(text)
            .text(text)
            .warning(text)
            .command(text)
            .fact("a", text)
            .link(text, text)
            .form(form);
        assert_eq!(page.to_string().matches("&#34;&#60;i&#62;").count(), 12);
    }

    #[test]
    fn a_page_with_the_longest_host_name_in_its_qr_code_is_below_50_kb() {
        let url = format!("https://{}/register/{}", "a".repeat(253), "b".repeat(38));
        let html = Page::new("Sign in").qr_code("Scan", &url).to_string();
        assert!(html.contains("<svg") && html.len() < 50_000, "{}", html.len());
    }
}

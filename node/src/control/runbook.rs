//! The runbook as a page of the node, so that an alert can link to its section.

use std::sync::LazyLock;

use axum::response::Response;
use pulldown_cmark::{Event, Options, Parser, Tag, html};

use super::console;

/// The text of docs/runbook.md.
const TEXT: &str = include_str!(concat!("../../", env!("RUNBOOK")));

const HEAD: &str = "<!doctype html>
<html lang=\"en\">
<head>
<meta charset=\"utf-8\">
<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">
<meta name=\"color-scheme\" content=\"light dark\">
<title>zmesh runbook</title>
<link rel=\"icon\" href=\"console/icon.svg\" type=\"image/svg+xml\">
<link rel=\"stylesheet\" href=\"console/console.css\">
</head>
<body class=\"document\">
<main>
";

/// `GET /runbook`.
pub(super) async fn page() -> Response {
    static PAGE: LazyLock<String> = LazyLock::new(|| render(TEXT));
    console::answer("text/html; charset=utf-8", PAGE.as_str())
}

/// Renders Markdown as a page. Each heading gets the id that links in the text use: `## ZmeshDrops`
/// is `#zmeshdrops`.
fn render(text: &str) -> String {
    let mut events: Vec<Event> = Parser::new_ext(text, Options::ENABLE_TABLES).collect();
    for at in 1..events.len() {
        if let [Event::Start(Tag::Heading { id, .. }), Event::Text(title)] =
            &mut events[at - 1..=at]
        {
            *id = Some(title.to_lowercase().replace(' ', "-").into());
        }
    }
    let mut page = String::from(HEAD);
    html::push_html(&mut page, events.into_iter());
    page + "</main>\n</body>\n</html>\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_link_of_the_runbook_leads_to_a_heading_of_it() {
        let page = render(TEXT);
        let links: Vec<&str> = page
            .split("<a href=\"")
            .skip(1)
            .filter_map(|rest| rest.split('"').next())
            .collect();
        assert!(!links.is_empty());
        for link in links {
            let id = link.strip_prefix('#').unwrap_or_else(|| panic!("{link}"));
            assert!(page.contains(&format!("<h2 id=\"{id}\">")), "{link}");
        }
    }
}

//! The layout around every page: head, top bar, navigation, and the line of running jobs.

use std::time::Duration;

use maud::{DOCTYPE, Html, html};

use super::job_line;
use super::text::{Visible, thousands, time};
use super::widgets::hidden_fields;
use crate::ConsoleOptions;
use crate::objects::{section_page, served_kinds};
use crate::pages::dead_letters::count_of_gateways;
use crate::web::assets::address;
use crate::web::reply::Page;
use crate::web::request::PageRequest;

/// Longest wait for the numbers of the frame. No page should be slow because of them.
const FRAME_DEADLINE: Duration = Duration::from_millis(1_500);
/// Namespaces in the top bar. Others are reached by `ns` in the address.
const NAMESPACES_MAX: usize = 200;
/// Page, label, and the key that leads there after `g`.
const SECTIONS: [(&str, &str, char); 14] = [
    ("overview", "Overview", 'o'),
    ("queues", "Queues", 'q'),
    ("topics", "Topics", 't'),
    ("exchanges", "Exchanges", 'e'),
    ("consumer-groups", "Consumer groups", 'r'),
    ("sessions", "Sessions", 'i'),
    ("dead-letters", "Dead letters", 'd'),
    ("schedules", "Schedules", 's'),
    ("cluster", "Cluster", 'c'),
    ("connections", "Connections", 'n'),
    ("objects", "Gateways", 'w'),
    ("policies", "Policies", 'p'),
    ("access", "Access", 'a'),
    ("activity", "Activity", 'y'),
];

/// Pages that are offered only while a gateway runs that has something for them.
const GATEWAY_PAGES: [&str; 5] = ["exchanges", "consumer-groups", "sessions", "connections", "objects"];

/// What the frame shows of the cluster. What could not be read is left out.
#[derive(Clone, Debug, Default)]
pub struct FrameData {
    namespaces: Vec<String>,
    dead_letters: u64,
    gateway_pages: Vec<&'static str>,
}

impl FrameData {
    pub async fn read(request: &PageRequest) -> Self {
        let read = async {
            let mut query = request.queue_query();
            query.limit = 1;
            let (of_gateways, kinds, namespaces, stats) = tokio::join!(
                tokio::time::timeout(FRAME_DEADLINE, Box::pin(count_of_gateways(request))),
                tokio::time::timeout(FRAME_DEADLINE, served_kinds(request)),
                tokio::time::timeout(FRAME_DEADLINE, request.admin.list_namespaces()),
                tokio::time::timeout(FRAME_DEADLINE, request.queue_stats(&query)),
            );
            let mut namespaces = namespaces.ok().and_then(Result::ok).unwrap_or_default();
            namespaces.truncate(NAMESPACES_MAX);
            let dead_letters = stats.ok().and_then(Result::ok).map_or(0, |stats| stats.totals.dead_letters)
                + of_gateways.ok().and_then(Result::ok).unwrap_or(0);
            let kinds = kinds.unwrap_or_else(|_| request.protocols().kinds().collect());
            let gateway_pages =
                kinds.iter().flat_map(|(_, kind)| [section_page(kind.section).0, "objects"]).collect();
            Self { namespaces, dead_letters, gateway_pages }
        };
        request.viewer.frame.get(request.namespace(), read).await
    }

    fn sections(&self) -> impl Iterator<Item = (&'static str, &'static str, char)> {
        SECTIONS
            .into_iter()
            .filter(|(page, ..)| !GATEWAY_PAGES.contains(page) || self.gateway_pages.contains(page))
    }
}

pub fn render(request: &PageRequest, data: &FrameData, page: Page) -> Html {
    let options = &request.console.options;
    let jobs = job_line::recent(request);
    // A page that does not refresh itself still follows its jobs.
    let refresh = match (page.is_live, jobs.is_empty()) {
        (true, _) => Some(request.here()),
        (false, false) => Some(request.link("jobs")),
        (false, true) => None,
    };
    html! {
        (DOCTYPE)
        html lang="en" {
            (head(options, &page.title))
            body data-refresh=[refresh] data-failed[page.is_live && page.status.is_server_error()] {
                a.skip href="#main" { "Skip to the content" }
                (top_bar(request, data, &page))
                (navigation(request, data, page.section))
                main #main tabindex="-1" {
                    (request.console.notices.take(request.params.text("notice")).unwrap_or_default())
                    (page.content)
                }
                aside #jobs data-live aria-label="Jobs" {
                    @for job in &jobs { (job_line::render(request, job)) }
                }
                (key_help(data))
            }
        }
    }
}

pub fn render_without_session(options: &ConsoleOptions, title: &str, content: Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            (head(options, title))
            body.alone { header.top { (brand(options)) } main #main { (content) } }
        }
    }
}

fn head(options: &ConsoleOptions, title: &str) -> Html {
    let cluster = if options.cluster_name.is_empty() { "Phalanx" } else { &options.cluster_name };
    html! {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            title { (Visible(title)) " · " (Visible(cluster)) }
            link rel="stylesheet" href=(address("console.css"));
            link rel="icon" href=(address("icon.svg"));
            @for script in ["live.js", "keys.js", "forms.js"] {
                script type="module" src=(address(script)) {}
            }
        }
    }
}

fn brand(options: &ConsoleOptions) -> Html {
    html! {
        b.brand { img src=(address("icon.svg")) alt="" width="20" height="20"; "Phalanx" }
        span.cluster { (Visible(&options.cluster_name)) }
    }
}

fn top_bar(request: &PageRequest, data: &FrameData, page: &Page) -> Html {
    let current = request.namespace();
    html! {
        header.top {
            (brand(&request.console.options))
            form #namespace action=(if page.section.is_empty() { "overview" } else { page.section }) {
                select name="ns" aria-label="Namespace" {
                    option value=(current) selected { (Visible(current)) }
                    @for name in data.namespaces.iter().filter(|name| *name != current) {
                        option value=(name) { (Visible(name)) }
                    }
                }
                button { "Go" }
            }
            form.find action="find" role="search" {
                (hidden_fields(&request.link("find")))
                input #find type="search" name="q" placeholder="Find a name, ARN or message    /"
                    aria-label="Find a name, URL, ARN or message" autocomplete="off" autocapitalize="none";
            }
            span.as-of {
                span #as-of data-live[page.is_live] { "as of " (time(request.now)) }
                b #silent.bad hidden { "no answer since" }
            }
            @if let Some(name) = &request.viewer.name { span.user { (Visible(name)) } }
            @if !request.console.sessions.is_open() {
                form method="post" action="sign-out" { button.link { "Sign out" } }
            }
        }
    }
}

fn navigation(request: &PageRequest, data: &FrameData, section: &str) -> Html {
    html! {
        nav.side aria-label="Pages" {
            @for (page, label, key) in data.sections() {
                @if page == "cluster" { small { "Operate" } }
                @let current = (page == section).then_some("page");
                a href=(request.link(page)) data-key=(key) aria-current=[current] {
                    (label)
                    @if page == "dead-letters" {
                        " " b #dead-letters data-live {
                            @if data.dead_letters > 0 { (thousands(data.dead_letters)) }
                        }
                    }
                }
            }
            button #show-keys.link type="button" hidden { "Keyboard shortcuts" }
        }
    }
}

fn key_help(data: &FrameData) -> Html {
    let keys = [
        ("/", "find a name, URL or ARN"),
        ("j k", "go to the next or the previous row"),
        ("x", "select the message or queue of this row"),
        ("?", "show these keys"),
    ];
    html! {
        dialog #keys.card aria-labelledby="keys-title" {
            header { h2 #keys-title { "Keyboard shortcuts" } form method="dialog" { button { "Close" } } }
            dl.facts {
                @for (keys, meaning) in keys { dt { kbd { (keys) } } dd { (meaning) } }
                @for (_, label, key) in data.sections() { dt { kbd { "g " (key) } } dd { (label) } }
            }
            footer { label.check { input #use-keys type="checkbox" checked; "Use these keys" } }
        }
    }
}

//! Generates the tables of docs/reference/settings.md, and checks that the page is up to date.

use std::fmt::Write as _;

use super::{Category, Kind, SETTINGS, Setting, Value};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/settings.md");
/// The heading after the tables of the settings for programs.
const END: &str = "## Values and names";
/// The settings of gateways are the last table of the page, and begin with this.
const GATEWAYS_HEAD: &str =
    "| Setting | Gateway | Applies to | Default | Limit | What it does |\n|---|---|---|---|---|---|\n";
/// Each heading, and whether queues, subscriptions and topics have its settings.
const SECTIONS: [(&str, [bool; 3]); 6] = [
    ("## Queues and subscriptions", [true, true, false]),
    ("## Queues and topics", [true, false, true]),
    ("## Queues, subscriptions and topics", [true, true, true]),
    ("## Queues only", [true, false, false]),
    ("## Subscriptions only", [false, true, false]),
    ("## Topics only", [false, false, true]),
];

fn text(value: &Value) -> String {
    match value {
        Value::Size(bytes) if bytes.is_multiple_of(1 << 40) => format!("{}TiB", bytes >> 40),
        other => other.form_text(),
    }
}

fn row(setting: &Setting) -> String {
    let default = match setting.kind {
        Kind::Switch => "off".to_owned(),
        _ => setting.defaults_text(text),
    };
    let bound = |bound: Option<u64>| bound.map(|number| text(&setting.kind.number(number)));
    let bounds = [bound(setting.min), bound(setting.max)];
    let limits = [
        Some(bounds.into_iter().flatten().collect::<Vec<_>>().join(" to ")).filter(|text| !text.is_empty()),
        setting.is_fixed.then(|| "fixed at creation".to_owned()),
        (setting.level > 1).then(|| format!("needs feature level {}", setting.level)),
    ];
    let limits = limits.into_iter().flatten().collect::<Vec<_>>().join("; ");
    // The table's links name pages of the guide.
    let effect = setting.guide.replace("](", "](../guide/");
    let of_gateways = setting.gateways.map_or_else(String::new, |gateways| {
        let nouns = ["queues", "subscriptions", "topics"].into_iter().zip(holders(setting));
        let nouns: Vec<_> = nouns.filter_map(|(noun, has_it)| has_it.then_some(noun)).collect();
        format!(" {gateways} | {} |", nouns.join(", "))
    });
    format!("| `--{}` |{of_gateways} {default} | {limits} | {effect} |\n", setting.flag)
        .replace("|  |", "| |")
}

fn holders(setting: &Setting) -> [bool; 3] {
    [setting.queue.is_some(), setting.subscription.is_some(), setting.topic.is_some()]
}

fn gateways_table() -> String {
    let mut settings: Vec<_> = SETTINGS.iter().filter(|one| one.category == Category::Gateways).collect();
    settings.sort_by_key(|setting| setting.gateways);
    format!("{GATEWAYS_HEAD}{}", settings.into_iter().map(row).collect::<String>())
}

fn tables() -> String {
    let for_programs = || SETTINGS.iter().filter(|setting| setting.category != Category::Gateways);
    let mut tables = String::new();
    for (heading, of) in SECTIONS {
        let rows: String = for_programs().filter(|setting| holders(setting) == of).map(row).collect();
        let head = "| Setting | Default | Limit | What it does |\n|---|---|---|---|";
        writeln!(tables, "{heading}\n\n{head}\n{rows}").unwrap();
    }
    assert_eq!(tables.matches("\n| `--").count(), for_programs().count(), "a setting fits no section");
    tables
}

#[test]
fn golden_guide_has_the_rows_of_the_table() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let mut wanted = page.clone();
    wanted.replace_range(page.find(GATEWAYS_HEAD).unwrap().., &gateways_table());
    wanted.replace_range(page.find(SECTIONS[0].0).unwrap()..page.find(END).unwrap(), &tables());
    if std::env::var_os("PHALANX_GOLDEN").is_some_and(|value| value == "add") {
        std::fs::write(PAGE, wanted).unwrap();
    } else {
        assert!(page == wanted, "{PAGE} differs from the table (PHALANX_GOLDEN=add writes it):\n{wanted}");
    }
}

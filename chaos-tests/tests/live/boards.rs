//! The Grafana boards, and the page that lists all metrics.

use std::collections::BTreeSet;
use std::fs;

use chaos_tests::boards::{PROCESS_METRICS, check, metrics_page, read_all};
use chaos_tests::live::Mesh;
use chaos_tests::root;

#[test]
fn boards_use_existing_metrics_and_panels_do_not_overlap() {
    let boards = read_all().unwrap();
    let wrong = boards
        .iter()
        .flat_map(|(name, board)| check::complaints(name, board));
    let wrong: Vec<String> = wrong.collect();
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

#[test]
fn every_metric_is_on_a_board_or_listed_with_a_reason() {
    let wrong = check::not_shown(&read_all().unwrap());
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

#[test]
fn the_page_of_metrics_is_up_to_date() {
    let made = metrics_page::page(&read_all().unwrap());
    let page = fs::read_to_string(root().join("docs/metrics.md")).unwrap_or_default();
    let command = "cargo run -p chaos-tests -- metrics > docs/metrics.md";
    assert!(
        page == made,
        "docs/metrics.md is outdated; generate it with: {command}"
    );
}

#[test]
#[cfg(target_os = "linux")]
fn the_list_of_process_metrics_matches_a_real_node() {
    let mesh = Mesh::start(1);
    let page = mesh.nodes[0].page("/metrics").unwrap();
    let types = page.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let answered: BTreeSet<&str> = types.filter(|it| it.starts_with("process_")).collect();
    let listed: Vec<String> = PROCESS_METRICS
        .iter()
        .map(|(name, kind, _)| format!("{name} {kind}"))
        .collect();
    assert_eq!(answered, listed.iter().map(String::as_str).collect());
}

#[test]
#[cfg(target_os = "linux")]
fn cpu_time_has_fractions_of_seconds() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0].client;
    let used = || chaos_tests::live::http::metric(node, "process_cpu_seconds_total", "").unwrap();
    let (first, second) = (used(), used());
    assert!(0.0 < first && first < second, "{first} {second}");
}

#[test]
fn mistakes_in_a_board_are_found() {
    let (name, mut board) = read_all().unwrap().remove(0);
    board.panels[1].grid_pos = board.panels[0].grid_pos;
    board.panels[1].id = board.panels[0].id;
    board.panels[2].kind = "graph".into();
    board.templating.list[1].name = "colour".into();
    board.panels[3].targets[0].expr = "sum by (colour) (zmesh_nothing)".into();
    board.panels[3].targets[0].legend_format = "{{node}}".into();
    board.templating.list[0].current.take();
    board.panels[4].targets[0].expr += " or 0 * count(zmesh_ready)";
    let graph = board.panels.last_mut().unwrap();
    graph.targets.truncate(1);
    graph.targets[0].expr = "topk(1, increase(zmesh_links{}[$__rate_interval])) > 0".into();
    graph.field_config.overrides.clear();
    graph.field_config.defaults.unit = "percentunit".into();
    board.panels[0].field_config.defaults.thresholds["steps"][0]["color"] = "green".into();
    board.panels[0].field_config.defaults.unit = "cps".into();
    let wrong = check::complaints(name, &board).join("\n");
    for part in [
        "the default source",
        "a series for each node",
        "count several times",
        "green while",
        "a line at zero",
        "absent data as zero",
        "chooses anew",
        "no maximum",
        "no fixed colours",
        "what is counted",
        "overlaps",
        "the same id",
        "the type graph",
        "zmesh_nothing does not exist",
        "has the label colour",
        "the legend uses node",
        "does not filter by $cluster",
        "no panel uses its variable colour",
    ] {
        assert!(wrong.contains(part), "{part} is not in:\n{wrong}");
    }
}

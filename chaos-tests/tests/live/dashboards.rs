//! Tests `dashboards/` with a real Prometheus and Alertmanager: rules, boards and alerts of a real
//! mesh. `live/sooner.rs` shortens the times.

use chaos_tests::boards::expression::{filled, legend_labels};
use chaos_tests::boards::model::{Board, Target};
use chaos_tests::boards::read_all;
use chaos_tests::live::alertmanager::Alertmanager;
use chaos_tests::live::network::Network;
use chaos_tests::live::prometheus::{Prometheus, Series};
use chaos_tests::live::raw::Raw;
use chaos_tests::live::socket::publisher;
use chaos_tests::live::sooner::yaml;
use chaos_tests::live::stored::StoredMesh;
use chaos_tests::live::traffic::Traffic;
use chaos_tests::live::{Mesh, Node, http, wait};
use chaos_tests::root;
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::Command;

/// Number of time-outs that a test waits for a condition. Prometheus needs seconds for each step,
/// and longer if it first has to drop old data.
const TURNS: usize = 4;

#[track_caller]
fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let came = (0..TURNS).any(|_| wait::comes_true(&mut condition));
    assert!(came, "timed out while waiting for {what}");
}

/// Whether this alert fires once, and no other page is even pending.
fn pages_only(prometheus: &Prometheus, name: &str) -> bool {
    let pages = prometheus.query(r#"ALERTS{severity="page"}"#);
    matches!(&pages.unwrap_or_default()[..], [page]
        if page.labels["alertname"] == name && page.labels["alertstate"] == "firing")
}

/// Waits until Prometheus has scraped all nodes and evaluated all rules without errors.
fn wait_watching(prometheus: &Prometheus, nodes: usize) {
    wait::until_true("every node to be scraped", || {
        prometheus.number("count(up == 1)") == Some(nodes as f64)
    });
    wait::until_true("every rule to be evaluated", || {
        let rules = prometheus.rules().unwrap_or_default();
        let bad = rules.iter().find(|it| it.health == "err");
        assert!(bad.is_none(), "{bad:?}");
        !rules.is_empty() && rules.iter().all(|it| it.health == "ok")
    });
}

#[test]
fn a_killed_node_pages_once_until_it_is_back_and_every_panel_has_data() {
    // Topics with one order move to another owner, which a panel shows.
    let flags = ["--queue-size", "64KiB", "--topic", "STOCK.=topic"];
    let mut stored = StoredMesh::start(3, &flags);
    let mesh = &mut stored.mesh;
    let alertmanager = Alertmanager::start();
    let clients: Vec<String> = mesh.nodes.iter().map(|it| it.client.clone()).collect();
    let prometheus = Prometheus::start(&clients, Some(alertmanager.address()), None);
    wait_watching(&prometheus, 3);
    let endpoints: Vec<String> = mesh.nodes[..2].iter().map(Node::endpoint).collect();
    let traffic = Traffic::start(&endpoints);
    drop(Raw::stuck(&mesh.nodes[0], "BULK"));
    eventually("no alert before the fault", || {
        alertmanager.alerts() == Some(BTreeSet::new())
    });
    fill_an_outbox(&mesh.nodes[0], &mesh.nodes[2]);
    mesh.nodes[2].kill();
    eventually("the alert of a dead member, and no other page", || {
        let held = alertmanager.alerts().unwrap_or_default();
        held.contains("ZmeshMemberDead") && pages_only(&prometheus, "ZmeshMemberDead")
    });
    mesh.nodes[2].restart();
    mesh.settle();
    eventually("the alerts to go", || {
        alertmanager.alerts() == Some(BTreeSet::new())
    });
    expect_none(panels_without_data(&prometheus, &mesh.cluster));
    drop(traffic);
    eventually("the counters to balance", || {
        prometheus.number("zmesh:messages_unaccounted") == Some(0.0)
    });
    // The counters have always balanced with the messages that the nodes reported as in flight.
    let unexplained = prometheus.since_start("zmesh:messages_unexplained");
    let unexplained = unexplained.expect("an answer");
    let numbers: Vec<f64> = unexplained.iter().flat_map(Series::numbers).collect();
    assert!(!numbers.is_empty() && numbers.iter().all(|it| *it == 0.0));
}

#[test]
fn a_drained_member_does_not_count_as_missing_but_killed_ones_fire_an_alert() {
    let mut mesh = Mesh::start(3);
    let clients: Vec<String> = mesh.nodes.iter().map(|it| it.client.clone()).collect();
    let prometheus = Prometheus::start(&clients, None, None);
    wait_watching(&prometheus, 3);
    mesh.nodes[2].signal("TERM");
    assert_eq!(mesh.nodes[2].wait_end(), Some(0));
    mesh.nodes.truncate(2);
    mesh.settle();
    // The alert of a dead member is faster than this one, so it would be active now, too.
    eventually("the alert of a silent node", || {
        pages_only(&prometheus, "ZmeshNodeDown")
    });
    expect_its_section(&prometheus, "ZmeshNodeDown");
    let goodbyes = "max(increase(zmesh_gossip_leaves_total[1m]))";
    eventually("the leave to be scraped", || {
        prometheus.number(goodbyes).is_some_and(|it| it > 0.0)
    });
    let missing = prometheus.since_start("zmesh:members_missing > 0");
    assert_eq!(missing.expect("an answer").len(), 0);
    mesh.nodes.iter_mut().for_each(Node::kill);
    eventually("the alert of no node at all", || {
        pages_only(&prometheus, "ZmeshNoNodes")
    });
    // There is no Alertmanager, which must not cause errors.
    let errors = prometheus.errors();
    assert!(errors.is_empty(), "{errors:#?}");
}

/// Follows the link of a firing alert into the runbook.
fn expect_its_section(prometheus: &Prometheus, name: &str) {
    let firing = prometheus.firing().expect("an answer");
    let alert = firing
        .iter()
        .find(|it| it.name() == name)
        .expect("it fires");
    let link = &alert.annotations["runbook_url"];
    let address = link.strip_prefix("http://").expect("a link");
    let (node, rest) = address.split_once('/').expect("a path");
    let (path, section) = rest.split_once('#').expect("a section");
    let (status, page) = http::page(node, &format!("/{path}")).expect("a living node");
    assert_eq!(status, 200);
    assert!(
        page.contains(&format!("<h2 id=\"{section}\">{name}</h2>")),
        "{link}"
    );
}

/// Pauses `owner`, and publishes on topics with one order until some wait for it. Only streams with
/// such messages are counted when they move to another owner.
fn fill_an_outbox(node: &Node, owner: &Node) {
    let sender = publisher(&zmq::Context::new(), node.endpoint());
    owner.signal("STOP");
    let mut topics = (0..).map(|number| format!("STOCK.{number}"));
    wait::until_true("messages that wait for their owner", || {
        for topic in topics.by_ref().take(100) {
            sender.send(&topic, 0).unwrap();
        }
        node.metric("zmesh_undone_messages", "") > 100
    });
}

fn expect_none(complaints: Vec<String>) {
    assert!(complaints.is_empty(), "\n{}\n", complaints.join("\n"));
}

/// Panels that have never had a value since the start, or whose series lack a label of the legend.
fn panels_without_data(prometheus: &Prometheus, cluster: &str) -> Vec<String> {
    let boards = read_all().expect("the boards");
    let targets = boards.iter().flat_map(|(name, board)| targets(name, board));
    targets
        .filter_map(|(location, target)| {
            let expression = filled(&target.expr, cluster, 4);
            // Panels that show only actual faults must have data even without a fault.
            let expression = expression.strip_suffix(" > 0").unwrap_or(&expression);
            let answer = prometheus.since_start(expression);
            let complaint = match answer {
                Ok(series) => complaint(&series, target)?,
                Err(error) => format!("{error:#}"),
            };
            Some(format!("{location}: {complaint}: {expression}"))
        })
        .collect()
}

fn targets<'a>(
    name: &'a str,
    board: &'a Board,
) -> impl Iterator<Item = (String, &'a Target)> + use<'a> {
    board.panels.iter().flat_map(move |panel| {
        let location = format!("{name}.json, {}", panel.title);
        panel.targets.iter().map(move |it| (location.clone(), it))
    })
}

fn complaint(series: &[Series], target: &Target) -> Option<String> {
    if !series.iter().any(|it| it.numbers().next().is_some()) {
        return Some(format!("no number in {} series", series.len()));
    }
    let legend = legend_labels(&target.legend_format);
    let missing = legend
        .into_iter()
        .find(|label| series.iter().any(|it| !it.labels.contains_key(*label)));
    missing.map(|label| format!("a series has no label {label}"))
}

#[test]
fn a_network_partition_pages_once() {
    let mut network = Network::new(3);
    let mesh = Mesh::start_each(3, |host, options| {
        options.on(network.host(host), [5555, 5556, 5557])
    });
    let watcher = network.watcher();
    let clients: Vec<String> = mesh.nodes.iter().map(|it| it.client.clone()).collect();
    let prometheus = Prometheus::start(&clients, None, Some(&watcher));
    wait_watching(&prometheus, 3);
    let disagree = || {
        let firing = prometheus.firing_names()?;
        Some(firing.contains("ZmeshViewsDisagree"))
    };
    eventually("one view at first", || {
        prometheus.number("zmesh:views") == Some(1.0) && disagree() == Some(false)
    });
    network.isolate(&[0]);
    eventually("the alert of two views", || {
        pages_only(&prometheus, "ZmeshViewsDisagree")
    });
    assert_eq!(prometheus.number("zmesh:views"), Some(2.0));
    assert_eq!(
        prometheus.number("count(up == 1)"),
        Some(3.0),
        "all are seen"
    );
    network.heal();
    mesh.settle();
    eventually("the alert to go", || disagree() == Some(false));
    assert_eq!(prometheus.number("zmesh:views"), Some(1.0));
}

/// Runs promtool in `dashboards/`, because the paths in the configurations are relative to it.
#[track_caller]
fn promtool(arguments: &[&str]) {
    let mut command = Command::new("promtool");
    command
        .args(arguments)
        // With the default, its tests spend much of their time on collecting garbage.
        .env("GOGC", "1000")
        .current_dir(root().join("dashboards"));
    let output = command
        .output()
        .expect("promtool: run `make setup`, which installs it");
    let printed = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "promtool {arguments:?}\n{}",
        String::from_utf8_lossy(&printed)
    );
}

#[test]
fn promtool_accepts_rules_and_configurations() {
    promtool(&["check", "rules", "rules/recording.yml", "rules/alerts.yml"]);
    promtool(&["check", "config", "prometheus.yml"]);
    promtool(&["check", "config", "prometheus-dns.yml"]);
}

#[test]
fn the_rules_pass_their_scenarios() {
    promtool(&["test", "rules", "rules/tests.yml", "rules/long-tests.yml"]);
}

#[test]
fn amtool_accepts_the_configuration_of_the_alertmanager() {
    let path = root().join("dashboards/alertmanager.yml");
    let output = Command::new("amtool")
        .arg("check-config")
        .arg(path)
        .output()
        .expect("amtool: run `make setup`, which installs it");
    assert!(output.status.success(), "{output:?}");
}

/// The address of the runbook: at a live node, or in the repository if there is none.
const RUNBOOK: &str = "{{ with query `up{job=~\"zmesh.*\"} == 1` | sortByLabel `instance` }}\
                       http://{{ . | first | label `instance` }}/runbook\
                       {{ else }}docs/runbook.md{{ end }}";

/// Alerts whose value is never 1.
const SEVERAL: [&str; 2] = ["ZmeshNodeRestarts", "ZmeshOwnershipFlapping"];

#[test]
fn alerts_are_grammatical_for_a_single_member() {
    let alerts = yaml("dashboards/rules/alerts.yml").expect("alerts");
    let mut complaints = Vec::new();
    for alert in rules_of(&alerts) {
        let name = alert["alert"].as_str().expect("an alert has a name");
        for text in ["summary", "description"] {
            let text = alert["annotations"][text].as_str().unwrap_or_default();
            let behind = text.split("$value").skip(1);
            let counts = behind.filter_map(|rest| rest.split_once(" }} ")?.1.split(' ').next());
            let plural = counts.into_iter().any(|noun| noun.ends_with('s'));
            if plural && !SEVERAL.contains(&name) {
                complaints.push(format!("{name}: {text}"));
            }
        }
    }
    expect_none(complaints);
}

#[test]
fn every_alert_has_texts_and_a_section_in_the_runbook() {
    let runbook = std::fs::read_to_string(root().join("docs/runbook.md")).expect("a runbook");
    let alerts = yaml("dashboards/rules/alerts.yml").expect("alerts");
    let mut complaints = Vec::new();
    for alert in rules_of(&alerts) {
        let name = alert["alert"].as_str().expect("an alert has a name");
        let texts = &alert["annotations"];
        for text in ["summary", "description"] {
            if texts[text].as_str().is_none_or(str::is_empty) {
                complaints.push(format!("{name} has no {text}"));
            }
        }
        if !["page", "ticket"]
            .iter()
            .any(|it| alert["labels"]["severity"] == **it)
        {
            complaints.push(format!("{name} has the severity {}", alert["labels"]));
        }
        let link = format!("{RUNBOOK}#{}", name.to_lowercase());
        if texts["runbook_url"] != link {
            complaints.push(format!("{name}: its runbook_url is not {link}"));
        }
        if !runbook.lines().any(|line| line == format!("## {name}")) {
            complaints.push(format!("{name} has no section in docs/runbook.md"));
        }
    }
    let names = names_in(&alerts);
    let sections = runbook.lines().filter_map(|line| line.strip_prefix("## "));
    let stray = sections.filter(|it| !names.contains(it));
    complaints.extend(stray.map(|it| format!("the runbook's section {it} has no alert")));
    expect_none(complaints);
}

#[test]
fn every_hand_written_alert_fires_in_a_scenario() {
    let text = std::fs::read_to_string(root().join("dashboards/rules/alerts.yml")).expect("alerts");
    let (by_hand, _) = text.split_once("\n  # Generated").expect("the marker");
    let alerts: Value = serde_yaml_ng::from_str(by_hand).expect("alerts");
    let files = ["tests", "long-tests"].map(|it| yaml(&format!("dashboards/rules/{it}.yml")));
    let fired = files
        .into_iter()
        .flat_map(|it| fired_in(&it.expect("tests")));
    let fired = BTreeSet::from_iter(fired);
    let untested = names_in(&alerts)
        .into_iter()
        .filter(|it| !fired.contains(*it));
    expect_none(untested.map(|it| format!("{it} never fires")).collect());
}

/// Routes and silences of users name these alerts.
const RELEASED: &str = "\
    AcksWait AllRestarted CertificateExpired CertificateExpiring ClientsDenied ClientsRefused \
    ConfigDrift DataAtRisk DataMissing DeadLetters DeadLettersDropped DiskFails DiskFillingUp \
    DiskSlow DrainStuck Drops EdgeAway EdgeDuplicate EndpointDown FileSetAside FindingsAlternate \
    FindingsMissing GossipStarved GroupDrops GroupExpired JoinsRefused LatencyHigh LinkBacklog \
    LinkDown LinkLossy LinkRelayed MaxConnections MemberDead MemberSuspect MembersMissing \
    MessagesUnexplained MoveStuck NoDataDir NoDescriptors NoNodes NoRoomAfterLoss NodeAlone \
    NodeDown NodeLost NodeRestarts NotReady OutboxFull OwnershipFlapping PublishersThrottled \
    QueueBehind QueueFailing QueueFillingUp QueueOutage QueuePaused QueueWithoutCopy \
    ReloadRefused RequestsFail RuleEnding RuleRemoved RuleWithoutKey ScrapePassword SeedsGone \
    ServiceDown ServiceUnknown SingleCopy SlowConsumer Standby StrayQueues SubscriberDuplicate \
    SuspicionStorm TasksDead TasksOverBudget TasksTooOld TasksUnattended UplinkBehind \
    UplinkOffline UplinkRefused ValuesEvicted ValuesFillingUp ValuesLackMemory ViewsDisagree \
    WorkerBroken WrongServerKey";

#[test]
fn released_alerts_keep_their_names() {
    let alerts = yaml("dashboards/rules/alerts.yml").expect("alerts");
    let names = names_in(&alerts);
    let released = RELEASED.split(' ').map(|it| format!("Zmesh{it}"));
    expect_none(released.filter(|it| !names.contains(&**it)).collect());
}

fn names_in(file: &Value) -> BTreeSet<&str> {
    let rules = rules_of(file).into_iter();
    rules.filter_map(|it| it["alert"].as_str()).collect()
}

fn rules_of(file: &Value) -> Vec<&Value> {
    let groups = file["groups"].as_array().expect("groups").iter();
    let rules = groups.flat_map(|group| group["rules"].as_array().expect("rules"));
    rules.collect()
}

/// The alerts that a test expects to fire.
fn fired_in(tests: &Value) -> BTreeSet<String> {
    let tests = tests["tests"].as_array().expect("tests").iter();
    let cases = tests.filter_map(|test| test["alert_rule_test"].as_array());
    let fire = cases.flatten().filter(|case| {
        case["exp_alerts"]
            .as_array()
            .is_some_and(|it| !it.is_empty())
    });
    fire.filter_map(|case| Some(case["alertname"].as_str()?.to_string()))
        .collect()
}

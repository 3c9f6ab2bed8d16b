//! Tests of the rules and their union, with nodes that report no findings of their own.

use std::collections::BTreeSet;

use super::catalogue::{CHECKS, KINDS};
use super::*;
use crate::report::current::{
    Connection, Edge, Endpoint, Member, Mesh, MeshNode, Node, Overview, Queue,
};

fn snapshot(names: &[&str]) -> Mesh {
    let member = |name: &&str| Member {
        name: (*name).into(),
        state: "alive".into(),
        ..Member::default()
    };
    let node = |name: &&str| Node {
        name: (*name).into(),
        state: "ready".into(),
        ..Node::default()
    };
    let overview = |name: &&str| Overview {
        node: node(name),
        ..Overview::default()
    };
    let node = |name: &&str| MeshNode {
        name: (*name).into(),
        error: None,
        overview: Some(overview(name)),
    };
    Mesh {
        node: names[0].into(),
        members: names.iter().map(member).collect(),
        nodes: names.iter().map(node).collect(),
        ..Mesh::default()
    }
}

fn overview(snapshot: &mut Mesh, node: usize) -> &mut Overview {
    snapshot.nodes[node].overview.as_mut().expect("it answers")
}

/// The findings of two snapshots that were both changed in this way.
fn found(members: Option<u32>, change: impl Fn(&mut Mesh)) -> Vec<(Level, String)> {
    let mut snapshots = [snapshot(&["a", "b"]), snapshot(&["a", "b"])];
    snapshots.iter_mut().for_each(change);
    let found = lasting(&snapshots[0], &snapshots[1], members).into_iter();
    found.map(|it| (it.level, it.text)).collect()
}

fn one(members: Option<u32>, change: impl Fn(&mut Mesh)) -> (Level, String) {
    let found = found(members, change);
    assert_eq!(found.len(), 1, "{found:?}");
    found[0].clone()
}

#[test]
fn more_than_250_live_members_are_one_warning() {
    let names = Vec::from_iter((0..252).map(|it| format!("n{it}")));
    let found_with = |live: usize| {
        let mut mesh = snapshot(&Vec::from_iter(names.iter().map(String::as_str)));
        mesh.nodes.truncate(live);
        for member in &mut mesh.members[live..] {
            member.state = "left".into();
        }
        let found = lasting(&mesh, &mesh, None).into_iter();
        Vec::from_iter(found.map(|it| (it.level, it.text)))
    };
    assert_eq!(found_with(250), []);
    let text = "the mesh has 251 members, and zmesh supports 250";
    assert_eq!(found_with(251), [(Level::Warning, text.into())]);
}

#[test]
fn a_healthy_mesh_has_no_findings() {
    assert!(found(None, |_| {}).is_empty());
    assert!(found(Some(2), |_| {}).is_empty());
}

#[test]
fn dead_members_are_critical_unless_the_expected_number_is_alive() {
    let dead = |snapshot: &mut Mesh| snapshot.members[1].state = "dead".into();
    assert_eq!(one(None, dead), (Level::Critical, "b is dead".into()));
    let (level, text) = one(Some(2), dead);
    assert_eq!(level, Level::Critical);
    assert_eq!(text, "1 member instead of 2 (dead: b)");
    assert!(
        found(Some(1), dead).is_empty(),
        "as many as there should be"
    );
    assert_eq!(one(Some(1), |_| {}).0, Level::Warning);
    let suspect = |snapshot: &mut Mesh| snapshot.members[1].state = "suspect".into();
    assert_eq!(one(Some(2), suspect).0, Level::Warning);
}

#[test]
fn views_answers_links_and_phases_are_checked() {
    let views = |snapshot: &mut Mesh| overview(snapshot, 1).node.view_hash = "x".into();
    assert_eq!(
        one(None, views),
        (Level::Critical, "views differ: a / b".into())
    );
    let silent = |snapshot: &mut Mesh| snapshot.nodes[1].error = Some("no".into());
    assert_eq!(one(None, silent).0, Level::Critical);
    let down = |snapshot: &mut Mesh| overview(snapshot, 1).links_down = vec!["a".into()];
    assert_eq!(one(None, down).1, "link from b to a is down");
    let joining =
        |which| move |snapshot: &mut Mesh| overview(snapshot, which).node.state = "joining".into();
    assert_eq!(one(None, joining(0)).0, Level::Critical);
    assert_eq!(one(None, joining(1)).0, Level::Warning);
}

#[test]
fn a_problem_in_only_one_snapshot_is_not_reported() {
    let (first, mut second) = (snapshot(&["a", "b"]), snapshot(&["a", "b"]));
    overview(&mut second, 0).links_down = vec!["b".into()];
    assert!(lasting(&first, &second, None).is_empty());
    assert!(lasting(&second, &first, None).is_empty());
}

#[test]
fn a_member_that_dies_between_the_snapshots_is_reported() {
    let (first, mut second) = (snapshot(&["a", "b"]), snapshot(&["a", "b"]));
    second.members[1].state = "dead".into();
    for (members, name) in [(None, "member_dead"), (Some(2), "members_too_few")] {
        let found = lasting(&first, &second, members);
        assert_eq!(Vec::from_iter(found.iter().map(|it| &*it.name)), [name]);
    }
}

#[test]
fn a_move_warns_from_its_first_snapshot_until_its_node_reports_the_end() {
    let [calm, mut moving, mut silent] = [(); 3].map(|()| snapshot(&["a", "b"]));
    let left = overview(&mut moving, 1).moving.get_or_insert_default();
    (left.tasks, left.topics, left.bytes) = (1200, 1, 3 << 19);
    silent.nodes[1].overview = None;
    for (first, second) in [(&calm, &moving), (&moving, &moving), (&moving, &silent)] {
        let found = lasting(first, second, None);
        let text = "b has 1,200 tasks and 1 topic (1.5 MiB) left to copy to other nodes";
        assert_eq!(
            (found.len(), found[0].level, &*found[0].text),
            (1, Level::Warning, text)
        );
    }
    assert!(lasting(&moving, &calm, None).is_empty());
}

#[test]
fn a_long_move_is_a_fault_only_without_progress() {
    let names = |stalled_seconds| {
        let mut mesh = snapshot(&["a", "b"]);
        let left = overview(&mut mesh, 0).moving.get_or_insert_default();
        left.stalled_seconds = stalled_seconds;
        mesh.queues.push(Queue {
            owner: "a".into(),
            uncopied_for_seconds: Some(600.0),
            ..Queue::default()
        });
        Vec::from_iter(of_mesh(&mesh).into_iter().map(|it| it.name))
    };
    assert_eq!(names(59), ["data_moving"]);
    assert_eq!(names(60), ["move_stuck", "queue_without_replica"]);
}

#[test]
fn drops_are_counted_between_two_snapshots() {
    let (mut first, mut second) = (snapshot(&["a", "b"]), snapshot(&["a", "b"]));
    let count = |snapshot: &mut Mesh, reason: &str, count| {
        let dropped = &mut overview(snapshot, 0).node.dropped_messages;
        dropped.insert(reason.into(), count);
    };
    count(&mut first, "queue_full", 5);
    count(&mut second, "queue_full", 5);
    assert!(lasting(&first, &second, None).is_empty(), "long ago");
    count(&mut second, "queue_full", 7);
    assert_eq!(lasting(&first, &second, None)[0].level, Level::Warning);
    count(&mut second, "queue_full", 1);
    assert_eq!(dropped_between(&first, &second)["queue_full"], 1);
    count(&mut second, "subscriber_gone", 9);
    assert_eq!(lasting(&first, &second, None).len(), 1, "programs end");
    count(&mut second, "unreachable", 1);
    let found = lasting(&first, &second, None);
    assert!(found.iter().any(|it| it.level == Level::Critical));
}

#[test]
fn missing_workers_missing_replicas_and_new_dead_letters_are_reported() {
    let queue = |change: fn(&mut Queue)| {
        move |snapshot: &mut Mesh| {
            let mut queue = Queue {
                name: "thumbs".into(),
                owner: "a".into(),
                ready: 7,
                ..Queue::default()
            };
            queue.staff.workers = 1;
            change(&mut queue);
            snapshot.queues = vec![queue];
        }
    };
    assert!(found(None, queue(|_| {})).is_empty());
    let (level, text) = one(None, queue(|it| it.staff.workers = 0));
    assert_eq!(level, Level::Warning);
    assert_eq!(text, "7 tasks wait in thumbs, which has no workers");
    let late = |it: &mut Queue| it.uncopied_for_seconds = Some(61.0);
    assert!(one(None, queue(late)).1.contains("no complete replica"));
    let soon = |it: &mut Queue| it.uncopied_for_seconds = Some(3.0);
    assert!(found(None, queue(soon)).is_empty(), "it is being made");

    let (first, mut second) = (snapshot(&["a", "b"]), snapshot(&["a", "b"]));
    overview(&mut second, 1).tasks.dead_total = 2;
    let findings = lasting(&first, &second, None);
    assert_eq!((findings.len(), &*findings[0].check), (1, "dead_tasks"));
    assert!(lasting(&second, &second, None).is_empty(), "long ago");
}

#[test]
fn a_slow_subscriber_is_reported() {
    let slow = |snapshot: &mut Mesh| overview(snapshot, 1).slow = vec![Connection::default()];
    assert_eq!(one(None, slow).0, Level::Warning);
}

#[test]
fn a_node_that_nobody_answers_is_named_first() {
    let mut snapshot = snapshot(&["a", "b", "c"]);
    for (silent, first) in [(1, "b does not answer a"), (2, "no member answers a")] {
        snapshot.nodes[silent].error = Some("timeout".into());
        assert!(of_mesh(&snapshot)[0].text.starts_with(first));
    }
}

#[test]
fn only_an_endpoint_that_is_down_is_reported() {
    let endpoints = |mesh: &mut Mesh| {
        let all = Endpoint::STATES.map(|state| Endpoint {
            role: "connect".into(),
            address: "tcp://feed:1".into(),
            state: state.into(),
            last_error: Some("refused".into()),
            ..Endpoint::default()
        });
        overview(mesh, 0).endpoints = all.into();
    };
    let text = "endpoint connect tcp://feed:1 of a is down: refused";
    assert_eq!(one(None, endpoints), (Level::Warning, text.into()));
}

#[test]
fn the_union_has_the_worst_form_of_a_shared_finding_once_and_those_of_later_versions() {
    let mut mesh = snapshot(&["a", "b"]);
    let later = |node: &str| Finding {
        name: "later".into(),
        node: node.into(),
        ..catalogue::DISK_SLOW.found("", node)
    };
    let (some, all) = (catalogue::REQUESTS_FAIL, catalogue::SERVICE_DOWN);
    overview(&mut mesh, 0).findings = Some(vec![some.found("risk", "some"), later("a")]);
    overview(&mut mesh, 1).findings = Some(vec![all.found("risk", "all"), later("b")]);
    let texts = Vec::from_iter(of_mesh(&mesh).into_iter().map(|it| it.text));
    assert_eq!(texts, ["all", "a", "b"]);
}

#[test]
fn findings_that_have_never_changed_an_exit_code_are_minor() {
    let notices = |mesh: &mut Mesh| {
        let node = overview(mesh, 0);
        (
            node.publishers_throttled,
            node.kept.bytes,
            node.kept.limit_bytes,
        ) = (1, 95, 100);
        let (owner, dead) = ("a".into(), 3);
        mesh.queues = vec![Queue {
            owner,
            dead,
            ..Queue::default()
        }];
    };
    let levels = Vec::from_iter(found(None, notices).into_iter().map(|it| it.0));
    assert_eq!(levels, [Level::Minor; 3]);
}

/// The findings about copies at `a`, which has a queue and no replica, after `b` has left.
fn when_alone(change: fn(&mut Mesh, &mut Local)) -> Vec<String> {
    let (mut mesh, mut local) = (snapshot(&["a", "b"]), Local::default());
    mesh.members[1].state = "left".into();
    overview(&mut mesh, 0).tasks.queues = 1;
    local.is_alone = true;
    change(&mut mesh, &mut local);
    let found = of_node(Facts {
        overview: &overview(&mut mesh, 0).clone(),
        members: &mesh.members,
        differences: &[],
        edges: &mesh.edges,
        queues: &[],
        local: &local,
    });
    let found = found.into_iter().filter(|it| it.check == "copies");
    found.map(|it| it.name).collect()
}

#[test]
fn a_single_copy_is_reported_only_for_a_ready_node_with_data_and_former_members() {
    assert_eq!(when_alone(|_, _| {}), ["single_copy"]);
    let harmless: [fn(&mut Mesh, &mut Local); 5] = [
        |_, local| local.is_alone = false,
        |mesh, _| mesh.members.truncate(1),
        |mesh, _| mesh.members[1].state = "alive".into(),
        |mesh, _| overview(mesh, 0).tasks.queues = 0,
        |mesh, _| overview(mesh, 0).node.state = "leaving".into(),
    ];
    for (index, change) in harmless.into_iter().enumerate() {
        assert!(when_alone(change).is_empty(), "case {index}");
    }
}

#[test]
fn acks_that_wait_for_a_replica_are_reported_even_at_a_new_node() {
    let found = when_alone(|mesh, local| {
        mesh.members.truncate(1);
        overview(mesh, 0).tasks.queues = 0;
        local.needs_replica = true;
    });
    assert_eq!(found, ["acks_wait"]);
}

#[test]
fn exactly_the_critical_findings_of_a_node_page() {
    for it in KINDS.iter().filter(|it| it.source == Source::Node) {
        let pages = it.alert.severity == Severity::Page;
        assert_eq!(pages, it.level == Level::Critical, "{}", it.name);
    }
}

#[test]
fn each_finding_has_its_own_name_a_remedy_an_alert_and_a_check() {
    assert_eq!(
        BTreeSet::from_iter(KINDS.iter().map(|it| it.name)).len(),
        KINDS.len()
    );
    for it in KINDS {
        assert!(!it.title.is_empty() && !it.remedy.is_empty(), "{it:?}");
        assert!(it.alert.name.starts_with("Zmesh"), "{it:?}");
        assert!(
            it.level == Level::Minor || CHECKS.contains(&it.check),
            "{it:?}"
        );
    }
}

#[test]
fn a_finding_counts_until_every_node_that_reports_it_has_muted_it() {
    for (muting, level) in [(1, Level::Critical), (2, Level::Minor)] {
        let found = one(None, |mesh| {
            for node in 0..2 {
                let mut found = vec![catalogue::MEMBER_DEAD.found("c", "")];
                if node < muting {
                    mute::apply(&["member_dead:c".into()], &mut found);
                }
                overview(mesh, node).findings = Some(found);
            }
        });
        assert_eq!(found.0, level);
    }
}

#[test]
fn drops_are_muted_by_their_reason() {
    let (first, mut second) = (snapshot(&["a"]), snapshot(&["a"]));
    let drops = ["queue_full", "queue_oldest"].map(|it| (it.to_string(), 1));
    overview(&mut second, 0).node.dropped_messages = drops.into();
    second.mutes = vec!["messages_dropped:queue_oldest".into()];
    let muted = between(&first, &second).into_iter().map(|it| it.muted);
    assert_eq!(Vec::from_iter(muted), [false, true]);
}

#[test]
fn muting_one_absent_edge_leaves_the_warning_about_the_others() {
    let warnings = |mutes: &[&str]| {
        let (mut mesh, mut local) = (snapshot(&["a"]), Local::default());
        local.configured.mutes = mutes.iter().map(ToString::to_string).collect();
        for name in ["van", "shop"] {
            let mut edge = Edge::default();
            edge.name = name.into();
            mesh.edges.edges.push(edge);
            mesh.edges.away += 1;
        }
        let found = of_node(Facts {
            overview: &overview(&mut mesh, 0).clone(),
            members: &mesh.members,
            differences: &[],
            edges: &mesh.edges,
            queues: &[],
            local: &local,
        });
        let warnings = found
            .iter()
            .filter(|it| it.name == "edge_away" && !it.muted);
        String::from_iter(warnings.map(|it| it.text.as_str()))
    };
    assert!(warnings(&[]).contains("2 edges"));
    assert!(warnings(&["edge_away:van"]).contains("1 edge "));
    assert_eq!(warnings(&["edge_away:van", "edge_away:shop"]), "");
    assert_eq!(warnings(&["edge_away"]), "");
}

# promtool test rules dashboards/rules/tests.yml: each alert fires when it should, and only then.
rule_files: [recording.yml, alerts.yml]
evaluation_interval: 15s

tests:
  - interval: 15s
    name: a node does not respond
    input_series:
      - { series: 'up{job="zmesh", instance="a:5555"}', values: "1x4 0x20" }
      - { series: 'up{job="zmesh", instance="b:5555"}', values: "1x24" }
      - { series: 'zmesh_ready{cluster="m", node="a", job="zmesh", instance="a:5555"}', values: "1x4 stale" }
    alert_rule_test:
      - { eval_time: 2m, alertname: ZmeshNodeDown, exp_alerts: [] }
      - eval_time: 2m15s
        alertname: ZmeshNodeDown
        exp_alerts:
          - exp_labels: { severity: page, job: zmesh, instance: "a:5555" }
            exp_annotations:
              summary: "node at a:5555 does not respond to Prometheus"
              description: "Prometheus has had no response from a:5555, a of cluster m, for a minute. Other nodes take over its topics, services and queues, and its clients retry its address. Check the process, its host and the network."
              runbook_url: "http://b:5555/runbook#zmeshnodedown"

  - interval: 15s
    name: no node responds, and then Prometheus has no targets
    input_series:
      - { series: 'up{job="zmesh", instance="a:5555"}', values: "1x4 0x8 stale" }
      - { series: 'up{job="other", instance="x"}', values: "1x40" }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshNoNodes, exp_alerts: [] }
      - eval_time: 2m15s
        alertname: ZmeshNoNodes
        exp_alerts: &nobody
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "no node responds to Prometheus"
              description: "Either all nodes of all clusters are down, or Prometheus has no targets: see Status > Targets in Prometheus. No other alert of zmesh can fire now."
              runbook_url: "docs/runbook.md#zmeshnonodes"
      - { eval_time: 5m, alertname: ZmeshNoNodes, exp_alerts: *nobody }

  - interval: 15s
    name: a node dies, and DNS no longer lists its address
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x40" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x4 stale" }
      # A node of another cluster does not respond.
      - { series: 'up{job="zmesh", instance="x"}', values: "1x10 0x40" }
      - { series: 'zmesh_ready{cluster="other", node="x", instance="x"}', values: "1x10 stale" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x4 stale" }
      # A node on standby is in no view.
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="s", instance="s"}', values: "1x40" }
      - { series: 'zmesh_partitions_owned{cluster="m", node="s", instance="s"}', values: "0x40" }
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "3x4 2x40" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x4 2x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x44" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 1x40" }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshNodeLost, exp_alerts: [] }
      - { eval_time: 3m, alertname: ZmeshNodeDown, exp_alerts: [] }
      - eval_time: 3m
        alertname: ZmeshNodeLost
        exp_alerts:
          - exp_labels: { severity: page, cluster: m }
            exp_annotations:
              summary: "cluster m: dead nodes that Prometheus no longer scrapes: 1"
              description: "They died without draining, and service discovery no longer lists them. `zmesh members` names them. Start them again, or replace them."
              runbook_url: "http://a/runbook#zmeshnodelost"

  - interval: 15s
    name: a node dies, and remains a target
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x40" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x4 0x40" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x4 stale" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x4 2x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x44" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 1x40" }
    alert_rule_test:
      - { eval_time: 3m, alertname: ZmeshNodeLost, exp_alerts: [] }

  - interval: 15s
    name: the network between two nodes is interrupted, and Prometheus reaches both
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x40" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x40" }
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "2x4 1x40" }
      - { series: 'zmesh_view_members{cluster="m", node="b", instance="b"}', values: "2x5 1x40" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "2x4 1x40" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 1x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x44" }
    promql_expr_test:
      - { expr: 'zmesh:members_missing', eval_time: 3m, exp_samples: [ { labels: 'zmesh:members_missing{cluster="m"}', value: 1 } ] }
    alert_rule_test:
      - { eval_time: 2m, alertname: ZmeshNodeLost, exp_alerts: [] }
      - { eval_time: 5m, alertname: ZmeshNodeLost, exp_alerts: [] }

  - interval: 15s
    name: a link is relayed, and two nodes are on standby
    input_series:
      - { series: 'zmesh_link_relayed{cluster="m", node="a", instance="a", peer="b"}', values: "1x40" }
      - { series: 'zmesh_link_relayed{cluster="m", node="a", instance="a", peer="c"}', values: "0x40" }
      - { series: 'zmesh_standby{cluster="m", node="c", instance="c", reason="disk_failing"}', values: "1x40" }
      - { series: 'zmesh_standby{cluster="m", node="d", instance="d", reason="weight_0"}', values: "1x40" }
    alert_rule_test:
      - { eval_time: 45s, alertname: ZmeshLinkRelayed, exp_alerts: [] }
      - eval_time: 3m
        alertname: ZmeshLinkRelayed
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a }
            exp_annotations:
              summary: "a: links relayed for 2 minutes: 1"
              description: "It cannot reach b directly. Nothing is lost, but the relay carries the traffic. `zmesh doctor` tests the addresses."
              runbook_url: "docs/runbook.md#zmeshlinkrelayed"
      - { eval_time: 45s, alertname: ZmeshStandby, exp_alerts: [] }
      - eval_time: 3m
        alertname: ZmeshStandby
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: c, instance: c, reason: disk_failing }
            exp_annotations:
              summary: "c is unfit to own data: disk_failing"
              description: "The other members take its data if they can. `zmesh members` names the remedy."
              runbook_url: "docs/runbook.md#zmeshstandby"

  - interval: 15s
    name: a node cannot join
    input_series:
      - { series: 'zmesh_state{cluster="m", node="c", instance="c", state="joining"}', values: "1x40" }
      - { series: 'zmesh_state{cluster="m", node="a", instance="a", state="joining"}', values: "1x4 0x40" }
      - { series: 'zmesh_joins_refused_total{cluster="m", node="a", instance="a", reason="cluster"}', values: "0x4 0+1x16 16x40" }
      # After its restart it knows only itself, so the rule ignores its count.
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1x4 0x40" }
      - { series: 'zmesh_members{cluster="m", node="c", instance="c", state="alive"}', values: "3x4 1x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="c", instance="c"}', values: "0x44" }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshNotReady, exp_alerts: [] }
      - { eval_time: 5m, alertname: ZmeshMembersMissing, exp_alerts: [] }
      - eval_time: 3m
        alertname: ZmeshNotReady
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: c, instance: c, state: joining }
            exp_annotations:
              summary: "c has been joining for 2 minutes"
              description: "It carries no messages yet, and its clients wait. Unless its join-timeout is nearly that long, the process probably hangs or gets no processor time."
              runbook_url: "docs/runbook.md#zmeshnotready"
      - { eval_time: 1m, alertname: ZmeshJoinsRefused, exp_alerts: [] }
      - eval_time: 5m
        alertname: ZmeshJoinsRefused
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, reason: cluster }
            exp_annotations:
              summary: "a: refused joins, because of a different cluster"
              description: "Refused within 5 minutes: 15. A node was started with wrong settings, or with a seed of another mesh. Its log shows both values."
              runbook_url: "docs/runbook.md#zmeshjoinsrefused"

  - interval: 15s
    name: a view changes, and half of the nodes are scraped half a minute later
    input_series:
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x40" }
      - { series: 'zmesh_view_hash{cluster="m", node="a", instance="a"}', values: "7x4 8x30" }
      - { series: 'zmesh_view_hash{cluster="m", node="b", instance="b"}', values: "7x6 8x30" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: ZmeshViewsDisagree, exp_alerts: [] }
      - { eval_time: 2m, alertname: ZmeshViewsDisagree, exp_alerts: [] }

  - interval: 15s
    name: nodes restart one after another, and half of them are scraped later
    input_series:
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "_x8 1x32" }
      - { series: 'zmesh_view_hash{cluster="m", node="a", instance="a"}', values: "1x4 2+1x9 11x26" }
      - { series: 'zmesh_view_hash{cluster="m", node="b", instance="b"}', values: "1x5 2+1x9 11x25" }
      # Its address is new.
      - { series: 'zmesh_view_hash{cluster="m", node="c", instance="c"}', values: "_x8 5+1x6 11x25" }
    promql_expr_test:
      - { expr: 'max_over_time(zmesh:views[10m])', eval_time: 10m, exp_samples: [ { labels: '{cluster="m"}', value: 1 } ] }
    alert_rule_test:
      - { eval_time: 2m30s, alertname: ZmeshViewsDisagree, exp_alerts: [] }
      - { eval_time: 3m30s, alertname: ZmeshViewsDisagree, exp_alerts: [] }

  - interval: 15s
    name: a network partition begins and ends
    input_series:
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "0x40" }
      - { series: 'zmesh_view_hash{cluster="m", node="a", instance="a"}', values: "7x4 8x16 9x20" }
      - { series: 'zmesh_view_hash{cluster="m", node="b", instance="b"}', values: "7x20 9x20" }
      # A joining node has a different view, and does not count.
      - { series: 'zmesh_view_hash{cluster="m", node="c", instance="c"}', values: "1x40" }
    promql_expr_test:
      - { expr: 'zmesh:views', eval_time: 1m, exp_samples: [ { labels: 'zmesh:views{cluster="m"}', value: 1 } ] }
      - { expr: 'zmesh:views', eval_time: 3m, exp_samples: [ { labels: 'zmesh:views{cluster="m"}', value: 2 } ] }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshViewsDisagree, exp_alerts: [] }
      - eval_time: 3m
        alertname: ZmeshViewsDisagree
        exp_alerts:
          - exp_labels: { severity: page, cluster: m }
            exp_annotations:
              summary: "cluster m: nodes disagree about the members: 2 different views"
              description: "The network between nodes is interrupted, perhaps in one direction only, and each side continues alone. Compare `zmesh members` at several nodes, and repair the network."
              runbook_url: "docs/runbook.md#zmeshviewsdisagree"
      - { eval_time: 6m, alertname: ZmeshViewsDisagree, exp_alerts: [] }

  - interval: 15s
    name: a member is lost
    input_series:
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "3x4 2x40" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x4 2x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x44" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 1x40" }
    promql_expr_test:
      - { expr: 'zmesh:members_missing', eval_time: 5m, exp_samples: [ { labels: 'zmesh:members_missing{cluster="m"}', value: 1 } ] }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshMemberDead, exp_alerts: [] }
      - eval_time: 5m
        alertname: ZmeshMemberDead
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: dead members: 1"
              description: "They died within the last hour without draining. `zmesh members` names them. Start them again. If they were removed permanently, the alert ends after an hour."
              runbook_url: "docs/runbook.md#zmeshmemberdead"
      - eval_time: 5m
        alertname: ZmeshMembersMissing
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: members lost within the last hour: 1"
              description: "They stopped without draining, and no new member has replaced them. `zmesh members` names them."
              runbook_url: "docs/runbook.md#zmeshmembersmissing"
      - { eval_time: 5m, alertname: ZmeshSuspicionStorm, exp_alerts: [] }
      - { eval_time: 5m, alertname: ZmeshOwnershipFlapping, exp_alerts: [] }

  - interval: 15s
    name: a member is drained
    input_series:
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "3x20 2x40" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x20 2x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x20 1x40" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x60" }
    alert_rule_test:
      - { eval_time: 10m, alertname: ZmeshMembersMissing, exp_alerts: [] }
      - { eval_time: 10m, alertname: ZmeshMemberDead, exp_alerts: [] }

  - interval: 15s
    name: a member takes minutes to leave
    input_series:
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x20 2x40" }
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "3x8 2x52" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x20 1x40" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x100" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshMembersMissing, exp_alerts: [] }
      - { eval_time: 10m, alertname: ZmeshMembersMissing, exp_alerts: [] }

  - interval: 15s
    name: two members are lost, and another one joins before they are replaced
    input_series:
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "5x4 3x8 4x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x54" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 2x50" }
      - { series: 'zmesh_members{cluster="m", node="f", instance="f", state="alive"}', values: "_x13 4x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="f", instance="f"}', values: "_x13 0x40" }
      - { series: 'zmesh_ready{cluster="m", node="f", instance="f"}', values: "_x13 1x100" }
      - { series: 'zmesh_members{cluster="m", node="f", instance="f", state="dead"}', values: "_x13 2x40" }
    promql_expr_test:
      - { expr: 'zmesh:members_missing', eval_time: 10m, exp_samples: [ { labels: 'zmesh:members_missing{cluster="m"}', value: 1 } ] }
    alert_rule_test:
      - eval_time: 10m
        alertname: ZmeshMemberDead
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: dead members: 2"
              description: "They died within the last hour without draining. `zmesh members` names them. Start them again. If they were removed permanently, the alert ends after an hour."
              runbook_url: "docs/runbook.md#zmeshmemberdead"

  - interval: 15s
    name: members restart one after another, and then one is lost
    input_series:
      # a restarts first, before any member has left. b restarts later, and its count of leaves is lost.
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "3x4 2x3 3x4 2x3 3x20 2x20" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x4 2x3 3x4 2x3 3x20 2x20" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x8 0x4 1x45" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_view_members{cluster="m", node="b", instance="b"}', values: "3x4 2x3 3x4 _x4 3x20 2x20" }
      - { series: 'zmesh_members{cluster="m", node="b", instance="b", state="alive"}', values: "3x4 2x3 3x4 _x4 3x20 2x20" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="b", instance="b"}', values: "0x4 1x8 _x4 0x40" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x100" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x39 1x20" }
    alert_rule_test:
      - { eval_time: 8m, alertname: ZmeshMembersMissing, exp_alerts: [] }
      - eval_time: 13m
        alertname: ZmeshMembersMissing
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: members lost within the last hour: 1"
              description: "They stopped without draining, and no new member has replaced them. `zmesh members` names them."
              runbook_url: "docs/runbook.md#zmeshmembersmissing"

  - interval: 15s
    name: members restart one after another for the second time within an hour, and then one is lost
    input_series:
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x8 stale 3x8 2x2 3x20 2x30" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "2x8 stale 0x8 1x54" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x8 stale 1x63" }
      - { series: 'process_start_time_seconds{cluster="m", node="a", instance="a"}', values: "1x8 stale 2x63" }
      - { series: 'zmesh_members{cluster="m", node="b", instance="b", state="alive"}', values: "3x8 2 3x8 stale _ _ 3x20 2x30" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="b", instance="b"}', values: "2x8 3x9 stale _ _ 0x51" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x18 stale _ _ 1x51" }
      - { series: 'process_start_time_seconds{cluster="m", node="b", instance="b"}', values: "1x18 stale _ _ 3x51" }
    promql_expr_test:
      - { expr: 'max_over_time(zmesh:members_missing[10m])', eval_time: 10m, exp_samples: [ { labels: '{cluster="m"}', value: 0 } ] }
      - { expr: 'zmesh:members_missing', eval_time: 13m, exp_samples: [ { labels: 'zmesh:members_missing{cluster="m"}', value: 1 } ] }

  - interval: 15s
    name: three members restart within a minute, and one restarts repeatedly
    input_series:
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "3x60" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x60" }
      - { series: 'zmesh_view_changes_total{cluster="m", node="a", instance="a"}', values: "0x4 1+1x5 6x50" }
      - { series: 'process_start_time_seconds{cluster="m", node="a", instance="a", job="zmesh"}', values: "1x4 2x56" }
      - { series: 'process_start_time_seconds{cluster="m", node="b", instance="b", job="zmesh"}', values: "1x4 2 3 4 4x53" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshOwnershipFlapping, exp_alerts: [] }
      - { eval_time: 1m, alertname: ZmeshNodeRestarts, exp_alerts: [] }
      - eval_time: 5m
        alertname: ZmeshNodeRestarts
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: b }
            exp_annotations:
              summary: "b has restarted 3 times within 10 minutes"
              description: "It stops repeatedly, and its service manager restarts it. The last lines of its log show why it stops."
              runbook_url: "docs/runbook.md#zmeshnoderestarts"

  - interval: 15s
    name: all nodes restart at the same time, and other meshes start or restart as usual
    input_series:
      # Both nodes start, lose power after 10 minutes, and start again.
      - { series: 'process_start_time_seconds{cluster="m", node="a", job="zmesh", instance="m-a"}', values: "0x39 stale _ 630x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", job="zmesh", instance="m-a"}', values: "0x39 stale _ 0x60" }
      - { series: 'zmesh_view_members{cluster="m", node="a", job="zmesh", instance="m-a"}', values: "2x39 stale _ 2x60" }
      - { series: 'process_start_time_seconds{cluster="m", node="b", job="zmesh", instance="m-b"}', values: "0x39 stale _ _ 645x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="b", job="zmesh", instance="m-b"}', values: "0x39 stale _ _ 0x60" }
      - { series: 'zmesh_view_members{cluster="m", node="b", job="zmesh", instance="m-b"}', values: "2x39 stale _ _ 2x60" }
      # One restarts after the other. The first one reports a scrape later that the second one has left.
      - { series: 'process_start_time_seconds{cluster="rolling", node="a", job="zmesh", instance="rolling-a"}', values: "0x39 stale 615x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="rolling", node="a", job="zmesh", instance="rolling-a"}', values: "0x39 stale 0x8 1x51" }
      - { series: 'zmesh_view_members{cluster="rolling", node="a", job="zmesh", instance="rolling-a"}', values: "2x39 stale 2x60" }
      - { series: 'process_start_time_seconds{cluster="rolling", node="b", job="zmesh", instance="rolling-b"}', values: "0x48 stale _ 750x50" }
      - { series: 'zmesh_gossip_leaves_total{cluster="rolling", node="b", job="zmesh", instance="rolling-b"}', values: "0x39 1x8 stale _ 0x50" }
      - { series: 'zmesh_view_members{cluster="rolling", node="b", job="zmesh", instance="rolling-b"}', values: "2x48 stale _ 2x50" }
      # A mesh of one node restarts.
      - { series: 'process_start_time_seconds{cluster="single", node="a", job="zmesh", instance="single-a"}', values: "0x39 stale 615x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="single", node="a", job="zmesh", instance="single-a"}', values: "0x39 stale 0x60" }
      - { series: 'zmesh_view_members{cluster="single", node="a", job="zmesh", instance="single-a"}', values: "1x39 stale 1x60" }
      # Nodes start for the first time.
      - { series: 'process_start_time_seconds{cluster="new", node="a", job="zmesh", instance="new-a"}', values: "_x40 600x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="new", node="a", job="zmesh", instance="new-a"}', values: "_x40 0x60" }
      - { series: 'zmesh_view_members{cluster="new", node="a", job="zmesh", instance="new-a"}', values: "_x40 1x4 2x56" }
      - { series: 'process_start_time_seconds{cluster="new", node="b", job="zmesh", instance="new-b"}', values: "_x44 660x56" }
      - { series: 'zmesh_gossip_leaves_total{cluster="new", node="b", job="zmesh", instance="new-b"}', values: "_x44 0x56" }
      - { series: 'zmesh_view_members{cluster="new", node="b", job="zmesh", instance="new-b"}', values: "_x44 2x56" }
    alert_rule_test:
      - { eval_time: 4m, alertname: ZmeshAllRestarted, exp_alerts: [] }
      - eval_time: 11m30s
        alertname: ZmeshAllRestarted
        exp_alerts: &restarted
          - exp_labels: { severity: page, cluster: m }
            exp_annotations:
              summary: "cluster m: all nodes stopped at the same time, and have restarted"
              description: "Queued messages are lost. So are tasks and last values, unless the nodes have a `data-dir`. The logs and hosts show why the nodes stopped."
              runbook_url: "docs/runbook.md#zmeshallrestarted"
      - { eval_time: 12m15s, alertname: ZmeshAllRestarted, exp_alerts: *restarted }
      - { eval_time: 13m, alertname: ZmeshAllRestarted, exp_alerts: *restarted }
      - { eval_time: 14m30s, alertname: ZmeshAllRestarted, exp_alerts: *restarted }
      - { eval_time: 16m, alertname: ZmeshAllRestarted, exp_alerts: [] }

  - interval: 15s
    name: members are suspected repeatedly, and members join and leave repeatedly
    input_series:
      - { series: 'zmesh_gossip_suspicions_total{cluster="m", node="a", instance="a"}', values: "0+30x40" }
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "3x40" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x40" }
      - { series: 'zmesh_view_changes_total{cluster="m", node="a", instance="a"}', values: "0+1x40" }
      # In a large mesh, views may change more often than they are scraped.
      - { series: 'zmesh_view_members{cluster="large", node="a", instance="b"}', values: "100x40" }
      - { series: 'zmesh_view_changes_total{cluster="large", node="a", instance="b"}', values: "0+10x40" }
      - { series: 'zmesh_view_members{cluster="calm", node="a", instance="c"}', values: "100x40" }
      - { series: 'zmesh_view_changes_total{cluster="calm", node="a", instance="c"}', values: "0+5x40" }
    alert_rule_test:
      - eval_time: 5m
        alertname: ZmeshSuspicionStorm
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: suspected members per second: 2"
              description: "Members repeatedly respond too late to probes: the network loses packets, or hosts are overloaded. The dashboard Gossip shows at which nodes probes fail."
              runbook_url: "docs/runbook.md#zmeshsuspicionstorm"
      - eval_time: 5m
        alertname: ZmeshOwnershipFlapping
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: members join and leave repeatedly: 20 changes within 10 minutes"
              description: "Each time, partitions move to other owners, which delays requests and tasks. The log names the members."
              runbook_url: "docs/runbook.md#zmeshownershipflapping"
      - eval_time: 9m45s
        alertname: ZmeshOwnershipFlapping
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: members join and leave repeatedly: 39 changes within 10 minutes"
              description: "Each time, partitions move to other owners, which delays requests and tasks. The log names the members."
              runbook_url: "docs/runbook.md#zmeshownershipflapping"
          - exp_labels: { severity: ticket, cluster: large }
            exp_annotations:
              summary: "cluster large: members join and leave repeatedly: 390 changes within 10 minutes"
              description: "Each time, partitions move to other owners, which delays requests and tasks. The log names the members."
              runbook_url: "docs/runbook.md#zmeshownershipflapping"

  - interval: 15s
    name: one gossip thread is delayed, another is not
    input_series:
      - { series: 'zmesh_gossip_lag_seconds_bucket{cluster="m", node="a", instance="a", le="0.1"}', values: "0+1x40" }
      - { series: 'zmesh_gossip_lag_seconds_bucket{cluster="m", node="a", instance="a", le="0.25"}', values: "0+11x40" }
      - { series: 'zmesh_gossip_lag_seconds_bucket{cluster="m", node="a", instance="a", le="+Inf"}', values: "0+11x40" }
      - { series: 'zmesh_gossip_lag_seconds_bucket{cluster="m", node="b", instance="b", le="0.1"}', values: "0+11x40" }
      - { series: 'zmesh_gossip_lag_seconds_bucket{cluster="m", node="b", instance="b", le="0.25"}', values: "0+11x40" }
      - { series: 'zmesh_gossip_lag_seconds_bucket{cluster="m", node="b", instance="b", le="+Inf"}', values: "0+11x40" }
    alert_rule_test:
      - eval_time: 5m
        alertname: ZmeshGossipStarved
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a }
            exp_annotations:
              summary: "a: the gossip thread is delayed by 233.5ms"
              description: "It gets processor time too late, because its host is overloaded or paused. After a delay of one second, other nodes suspect this one."
              runbook_url: "docs/runbook.md#zmeshgossipstarved"

  - interval: 15s
    name: one node has no free file descriptors for a minute, and another fails to accept one connection
    input_series:
      - { series: 'zmesh_descriptor_shortages_total{cluster="m", node="a", instance="a", wanted_for="clients"}', values: "0x8 150+150x3 600x40" }
      - { series: 'zmesh_descriptor_shortages_total{cluster="m", node="a", instance="a", wanted_for="dial"}', values: "0x60" }
      - { series: 'zmesh_descriptor_shortages_total{cluster="m", node="b", instance="b", wanted_for="clients"}', values: "0x8 1x50" }
    alert_rule_test:
      - { eval_time: 2m, alertname: ZmeshNoDescriptors, exp_alerts: [] }
      - eval_time: 3m
        alertname: ZmeshNoDescriptors
        exp_alerts:
          - exp_labels: { severity: page, cluster: m, node: a }
            exp_annotations:
              summary: "a has no free file descriptors"
              description: "It accepts no new connections, from clients or from other nodes. Raise its limit of open files, for example with `LimitNOFILE=` of systemd, and restart it."
              runbook_url: "docs/runbook.md#zmeshnodescriptors"
      - { eval_time: 6m, alertname: ZmeshNoDescriptors, exp_alerts: [] }

  - interval: 15s
    name: clients use a removed key for a minute, and others disconnect or use a wrong key once
    input_series:
      - { series: 'zmesh_connections_closed_total{cluster="m", node="a", instance="a", reason="server_key"}', values: "0x20 10+10x3 40x60" }
      - { series: 'zmesh_connections_closed_total{cluster="n", node="a", instance="b", reason="server_key"}', values: "0x20 1x60" }
      - { series: 'zmesh_connections_closed_total{cluster="n", node="a", instance="b", reason="peer_closed"}', values: "0+50x80" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshWrongServerKey, exp_alerts: [] }
      - eval_time: 8m45s
        alertname: ZmeshWrongServerKey
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: refused connections of clients with a wrong key of the mesh: 40"
              description: "Refused within 5 minutes. These clients have the public key of another mesh, or one that was removed from `key` too early. In the second case, add it again. The log names the clients."
              runbook_url: "docs/runbook.md#zmeshwrongserverkey"
      - { eval_time: 15m, alertname: ZmeshWrongServerKey, exp_alerts: [] }

  - interval: 15s
    name: one link has a large backlog, another a small one
    input_series:
      - { series: 'zmesh_link_pending_bytes{cluster="m", node="a", instance="a", peer="b"}', values: "16777216x20" }
      - { series: 'zmesh_link_pending_bytes{cluster="m", node="a", instance="a", peer="c"}', values: "1000x20" }
    alert_rule_test:
      - eval_time: 2m
        alertname: ZmeshLinkBacklog
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, instance: a, peer: b }
            exp_annotations:
              summary: "a: 16MiB wait for the link to b"
              description: "The network is too slow for the traffic, or the other node does not read. Look at that node's host and at the network between them."
              runbook_url: "docs/runbook.md#zmeshlinkbacklog"

  - interval: 15s
    name: messages are dropped for a while
    input_series:
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="queue_full", place="subscriber"}', values: "0x8 0+10x4 40x40" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="reserved", place="origin"}', values: "5x60" }
      - { series: 'zmesh_subscribers_slow{cluster="m", node="a", instance="a"}', values: "0x8 1x4 0x40" }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshDrops, exp_alerts: [] }
      - eval_time: 3m15s
        alertname: ZmeshDrops
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, reason: queue_full, place: subscriber }
            exp_annotations:
              summary: "a: dropped messages (queue_full): 40"
              description: "Dropped within the last 2 minutes, at the subscriber. The runbook explains each reason, and what to do."
              runbook_url: "docs/runbook.md#zmeshdrops"
      - { eval_time: 8m, alertname: ZmeshDrops, exp_alerts: [] }
      - eval_time: 2m45s
        alertname: ZmeshSlowConsumer
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, instance: a }
            exp_annotations:
              summary: "a: slow subscribers: 1"
              description: "Their queues were full, and they have not caught up for 15 s, or were disconnected. `zmesh connections` or the log names them. Check whether these programs are stuck or too slow."
              runbook_url: "docs/runbook.md#zmeshslowconsumer"
      - { eval_time: 8m, alertname: ZmeshSlowConsumer, exp_alerts: [] }

  - interval: 15s
    name: a slow subscriber is disconnected repeatedly, and others only lose messages for a moment
    input_series:
      - { series: 'zmesh_subscribers_slow{cluster="m", node="a", instance="a"}', values: "0x60" }
      - { series: 'zmesh_slow_consumers_total{cluster="m", node="a", instance="a", action="disconnect"}', values: "0x8 1+1x8 9x40" }
      - { series: 'zmesh_slow_consumers_total{cluster="m", node="b", instance="b", action="drop_newest"}', values: "0x8 1+1x8 9x40" }
    alert_rule_test:
      - { eval_time: 2m, alertname: ZmeshSlowConsumer, exp_alerts: [] }
      - eval_time: 4m15s
        alertname: ZmeshSlowConsumer
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, instance: a }
            exp_annotations:
              summary: "a: slow subscribers: 8"
              description: "Their queues were full, and they have not caught up for 15 s, or were disconnected. `zmesh connections` or the log names them. Check whether these programs are stuck or too slow."
              runbook_url: "docs/runbook.md#zmeshslowconsumer"
      - { eval_time: 8m, alertname: ZmeshSlowConsumer, exp_alerts: [] }

  - interval: 15s
    name: messages have a high latency
    input_series:
      - { series: 'zmesh_message_done_seconds_bucket{cluster="m", node="a", instance="a", le="1"}', values: "0+90x40" }
      - { series: 'zmesh_message_done_seconds_bucket{cluster="m", node="a", instance="a", le="2.5"}', values: "0+100x40" }
      - { series: 'zmesh_message_done_seconds_bucket{cluster="m", node="a", instance="a", le="+Inf"}', values: "0+100x40" }
      - { series: 'zmesh_message_done_seconds_bucket{cluster="n", node="a", instance="b", le="1"}', values: "0+100x40" }
      - { series: 'zmesh_message_done_seconds_bucket{cluster="n", node="a", instance="b", le="2.5"}', values: "0+100x40" }
      - { series: 'zmesh_message_done_seconds_bucket{cluster="n", node="a", instance="b", le="+Inf"}', values: "0+100x40" }
    alert_rule_test:
      - eval_time: 6m
        alertname: ZmeshLatencyHigh
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: p99 latency is 2.35s"
              description: "One message in a hundred takes longer to reach the nodes of all its subscribers. The dashboard Messages shows the cause."
              runbook_url: "docs/runbook.md#zmeshlatencyhigh"

  - interval: 15s
    name: a drain is stuck until the node exits
    input_series:
      - { series: 'zmesh_drain_seconds{cluster="m", node="a", instance="a"}', values: "0 15 29 stale" }
      - { series: 'zmesh_drain_timeout_seconds{cluster="m", node="a", instance="a"}', values: "30x2 stale" }
    alert_rule_test:
      - { eval_time: 15s, alertname: ZmeshDrainStuck, exp_alerts: [] }
      # The alert stays active, although its expression was true only for a moment.
      - eval_time: 2m
        alertname: ZmeshDrainStuck
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, instance: a }
            exp_annotations:
              summary: "a has been draining for 29s"
              description: "Half of `drain-timeout` has passed. After all of it, the node exits, even if messages are left. Its log and `/api/v1/drain` show what it waits for."
              runbook_url: "docs/runbook.md#zmeshdrainstuck"
      - { eval_time: 8m, alertname: ZmeshDrainStuck, exp_alerts: [] }

  - interval: 15s
    name: settings differ during a rolling update, and permanently
    input_series:
      - { series: 'zmesh_config_hash{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_config_hash{cluster="m", node="b", instance="b"}', values: "2x20 1x20 2x60" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshConfigDrift, exp_alerts: [] }
      - { eval_time: 9m, alertname: ZmeshConfigDrift, exp_alerts: [] }
      - eval_time: 24m
        alertname: ZmeshConfigDrift
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: nodes have 2 different configurations"
              description: "Their limits or queues have differed for 10 minutes, which is longer than a rolling update takes. Compare the output of `zmesh node --print-config` on each host."
              runbook_url: "docs/runbook.md#zmeshconfigdrift"

  - interval: 15s
    name: the counters balance when nothing is published, also after a crash
    input_series:
      # Node b dies after a minute, with messages in flight to it.
      - { series: 'zmesh_messages_taken_total{cluster="m", node="a", instance="a"}', values: "0 100 200x8" }
      - { series: 'zmesh_messages_done_total{cluster="m", node="a", instance="a"}', values: "0 90 150 150 200x6" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="reserved", place="origin"}', values: "0x9" }
      - { series: 'zmesh_messages_routed_total{cluster="m", node="a", instance="a"}', values: "0 100 200x8" }
      - { series: 'zmesh_messages_acked_total{cluster="m", node="a", instance="a"}', values: "0 90 150x7" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="unreachable", place="owner"}', values: "0x3 50x6" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="interest_unknown", place="owner"}', values: "7x9" }
      - { series: 'zmesh_messages_matched_total{cluster="m", node="a", instance="a"}', values: "0x9" }
      - { series: 'zmesh_messages_delivered_total{cluster="m", node="a", instance="a"}', values: "0x9" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="queue_full", place="subscriber"}', values: "0x9" }
      - { series: 'zmesh_messages_taken_total{cluster="m", node="b", instance="b"}', values: "0 50 60 60 stale" }
      - { series: 'zmesh_messages_done_total{cluster="m", node="b", instance="b"}', values: "0 40 50 50 stale" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="b", instance="b", reason="reserved", place="origin"}', values: "0x3 stale" }
      - { series: 'zmesh_undone_messages{cluster="m", node="a", instance="a"}', values: "0 10 50 50 0x6" }
      - { series: 'zmesh_unacked_messages{cluster="m", node="a", instance="a"}', values: "0 10 50 0x7" }
      - { series: 'zmesh_queued_messages{cluster="m", node="a", instance="a"}', values: "0x9" }
      - { series: 'zmesh_undone_messages{cluster="m", node="b", instance="b"}', values: "0 10 10 10 stale" }
      - { series: 'zmesh_unacked_messages{cluster="m", node="b", instance="b"}', values: "0x3 stale" }
      - { series: 'zmesh_queued_messages{cluster="m", node="b", instance="b"}', values: "0x3 stale" }
    alert_rule_test:
      - { eval_time: 2m, alertname: ZmeshMessagesUnexplained, exp_alerts: [] }
    promql_expr_test:
      # 10 at the origin, 10 at the owner, and 10 at b, which the nodes report as in flight.
      - { expr: 'zmesh:messages_unexplained', eval_time: 15s, exp_samples: [ { labels: 'zmesh:messages_unexplained{cluster="m"}', value: 0 } ] }
      - { expr: 'zmesh:messages_unexplained', eval_time: 2m, exp_samples: [ { labels: 'zmesh:messages_unexplained{cluster="m"}', value: 0 } ] }
      - { expr: 'zmesh:messages_unaccounted', eval_time: 15s, exp_samples: [ { labels: 'zmesh:messages_unaccounted{cluster="m"}', value: 30 } ] }
      - { expr: 'zmesh:messages_unaccounted', eval_time: 2m, exp_samples: [ { labels: 'zmesh:messages_unaccounted{cluster="m"}', value: 0 } ] }

  - interval: 15s
    name: messages are lost without being counted
    input_series:
      - { series: 'zmesh_messages_taken_total{cluster="m", node="a", instance="a"}', values: "100x20" }
      - { series: 'zmesh_messages_done_total{cluster="m", node="a", instance="a"}', values: "90x20" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="reserved", place="origin"}', values: "2x20" }
      - { series: 'zmesh_messages_routed_total{cluster="m", node="a", instance="a"}', values: "0x20" }
      - { series: 'zmesh_messages_acked_total{cluster="m", node="a", instance="a"}', values: "0x20" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="unreachable", place="owner"}', values: "0x20" }
      - { series: 'zmesh_messages_matched_total{cluster="m", node="a", instance="a"}', values: "0x20" }
      - { series: 'zmesh_messages_delivered_total{cluster="m", node="a", instance="a"}', values: "0x20" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="queue_full", place="subscriber"}', values: "0x20" }
      - { series: 'zmesh_undone_messages{cluster="m", node="a", instance="a"}', values: "5x20" }
      - { series: 'zmesh_unacked_messages{cluster="m", node="a", instance="a"}', values: "0x20" }
      - { series: 'zmesh_queued_messages{cluster="m", node="a", instance="a"}', values: "0x20" }
    alert_rule_test:
      - eval_time: 2m
        alertname: ZmeshMessagesUnexplained
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: messages that the counters do not explain: 3"
              description: "The number of incoming messages differs from the sum of delivered, dropped and waiting ones. This is a bug in zmesh. Please report it with the `/metrics` page of each node."
              runbook_url: "docs/runbook.md#zmeshmessagesunexplained"

  - interval: 15s
    name: a client disconnects while messages wait for it
    input_series:
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="subscriber_gone", place="subscriber"}', values: "0x8 40x20" }
    alert_rule_test:
      - { eval_time: 3m, alertname: ZmeshDrops, exp_alerts: [] }

  - interval: 15s
    name: one link stays down, another comes up again
    input_series:
      - { series: 'zmesh_links{cluster="m", node="a", instance="a", state="down"}', values: "0x4 2x40" }
      - { series: 'zmesh_links{cluster="m", node="a", instance="a", state="up"}', values: "3x4 1x40" }
      - { series: 'zmesh_link_up{cluster="m", node="a", instance="a", peer="b"}', values: "1x44" }
      - { series: 'zmesh_link_up{cluster="m", node="a", instance="a", peer="c"}', values: "1x4 0x40" }
      - { series: 'zmesh_link_up{cluster="m", node="a", instance="a", peer="d"}', values: "1x4 0x40" }
      - { series: 'zmesh_links{cluster="m", node="b", instance="b", state="down"}', values: "0x4 1x2 0x40" }
    alert_rule_test:
      - { eval_time: 1m45s, alertname: ZmeshLinkDown, exp_alerts: [] }
      - eval_time: 5m
        alertname: ZmeshLinkDown
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, instance: a, state: down }
            exp_annotations:
              summary: "a: links down for a minute: 2"
              description: "It has no link to c d, although gossip reports every one of them as alive. Messages for a node without a link are dropped after 20 s. `zmesh doctor` tests the addresses."
              runbook_url: "docs/runbook.md#zmeshlinkdown"

  - interval: 15s
    name: requests fail repeatedly, one request fails, and a service has no workers
    input_series:
      - { series: 'zmesh_requests_total{cluster="m", node="a", instance="a", outcome="answered"}', values: "0+90x40" }
      - { series: 'zmesh_requests_total{cluster="m", node="a", instance="a", outcome="timeout"}', values: "0x4 0+10x36" }
      - { series: 'zmesh_requests_total{cluster="m", node="b", instance="b", outcome="answered"}', values: "0+100x40" }
      - { series: 'zmesh_requests_total{cluster="n", node="a", instance="c", outcome="answered"}', values: "0x40" }
      - { series: 'zmesh_requests_total{cluster="n", node="a", instance="c", outcome="worker_lost"}', values: "0x4 1x36" }
      - { series: 'zmesh_requests_total{cluster="n", node="a", instance="c", outcome="no_worker"}', values: "0+10x40" }
    alert_rule_test:
      - { eval_time: 3m, alertname: ZmeshRequestsFail, exp_alerts: [] }
      - eval_time: 8m
        alertname: ZmeshRequestsFail
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, outcome: timeout }
            exp_annotations:
              summary: "cluster m: 5% of all requests fail with timeout"
              description: "Workers are too slow or too few, or die while they handle requests. `zmesh services` shows which service is affected."
              runbook_url: "docs/runbook.md#zmeshrequestsfail"

  - interval: 15s
    name: workers crash on each request, and nodes that restart refuse requests
    input_series:
      - { series: 'zmesh_requests_total{cluster="m", node="a", instance="a", outcome="answered"}', values: "0+80x40" }
      - { series: 'zmesh_requests_total{cluster="m", node="a", instance="a", outcome="busy"}', values: "0x4 0+20x36" }
      - { series: 'zmesh_service_breakers_open{cluster="m", node="a", instance="a"}', values: "0x4 1x36" }
      - { series: 'zmesh_requests_total{cluster="n", node="a", instance="b", outcome="answered"}', values: "0+80x40" }
      - { series: 'zmesh_requests_total{cluster="n", node="a", instance="b", outcome="busy"}', values: "0+20x40" }
      - { series: 'zmesh_service_breakers_open{cluster="n", node="a", instance="b"}', values: "0x40" }
    alert_rule_test:
      - eval_time: 8m
        alertname: ZmeshRequestsFail
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, outcome: busy }
            exp_annotations:
              summary: "cluster m: 20% of all requests fail with busy"
              description: "Workers are too slow or too few, or die while they handle requests. `zmesh services` shows which service is affected."
              runbook_url: "docs/runbook.md#zmeshrequestsfail"

  - interval: 1m
    name: work queues grow, stay full, or take a batch
    input_series:
      - { series: 'zmesh_work_queue_usage_ratio{cluster="m", node="a", queue="grows"}', values: "0+0.015625x32" }
      - { series: 'zmesh_work_queue_usage_ratio{cluster="m", node="a", queue="full"}', values: "1x32" }
      - { series: 'zmesh_work_queue_usage_ratio{cluster="m", node="a", queue="slow"}', values: "0.5+0.001x32" }
      - { series: 'zmesh_work_queue_usage_ratio{cluster="m", node="a", queue="batch"}', values: "0x9 0.8-0.01x22" }
    alert_rule_test:
      - { eval_time: 4m, alertname: ZmeshQueueFillingUp, exp_alerts: [] }
      - eval_time: 16m
        alertname: ZmeshQueueFillingUp
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, queue: grows }
            exp_annotations:
              summary: "work queue grows is filling up: 25%"
              description: "At the growth of the last 10 minutes, it is full within an hour. Then its pushers wait, or a group drops messages. Start more workers."
              runbook_url: "docs/runbook.md#zmeshqueuefillingup"
          - exp_labels: { severity: ticket, cluster: m, node: a, queue: full }
            exp_annotations:
              summary: "work queue full is filling up: 100%"
              description: "At the growth of the last 10 minutes, it is full within an hour. Then its pushers wait, or a group drops messages. Start more workers."
              runbook_url: "docs/runbook.md#zmeshqueuefillingup"

  - interval: 1m
    name: last values grow steadily, slowly, or once
    input_series:
      - { series: 'zmesh_kept_bytes{cluster="m", node="a"}', values: "200+5x40" }
      - { series: 'zmesh_kept_bytes{cluster="m", node="b"}', values: "500+1x40" }
      - { series: 'zmesh_kept_bytes{cluster="m", node="c"}', values: "0x15 600x25" }
      - { series: 'zmesh_kept_limit_bytes{cluster="m", node="a"}', values: "1000x40" }
      - { series: 'zmesh_kept_limit_bytes{cluster="m", node="b"}', values: "1000x40" }
      - { series: 'zmesh_kept_limit_bytes{cluster="m", node="c"}', values: "1000x40" }
    alert_rule_test:
      - { eval_time: 15m, alertname: ZmeshValuesFillingUp, exp_alerts: [] }
      - eval_time: 30m
        alertname: ZmeshValuesFillingUp
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a }
            exp_annotations:
              summary: "a: last values are filling their memory: 35%"
              description: "At the growth of the last 30 minutes, they exceed `kept-size` within 4 hours, and some are then evicted. Raise `kept-size`, or set `keep-for`."
              runbook_url: "docs/runbook.md#zmeshvaluesfillingup"

  - interval: 15s
    name: queues have no workers for a moment, and permanently
    input_series:
      - { series: 'zmesh_tasks_unattended{cluster="m", node="a", instance="a"}', values: "0x4 5x2 0x4 7x40" }
      - { series: 'zmesh_tasks_unattended{cluster="m", node="b", instance="b"}', values: "0x11 1x40" }
      # There are workers, but too few.
      - { series: 'zmesh_tasks_unattended{cluster="n", node="a", instance="c"}', values: "0x60" }
      - { series: 'zmesh_tasks{cluster="n", node="a", instance="c", state="ready"}', values: "1000x60" }
    alert_rule_test:
      - { eval_time: 3m, alertname: ZmeshTasksUnattended, exp_alerts: [] }
      - eval_time: 8m
        alertname: ZmeshTasksUnattended
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: tasks in queues without a worker: 8"
              description: "They have waited for a minute. No task is lost. Start workers: `zmesh queues` names the queues."
              runbook_url: "docs/runbook.md#zmeshtasksunattended"

  - interval: 15s
    name: last values are evicted for a minute
    input_series:
      - { series: 'zmesh_kept_evicted_total{cluster="m", node="a", instance="a"}', values: "2x20 2+1x4 6x60" }
      - { series: 'zmesh_kept_evicted_total{cluster="m", node="b", instance="b"}', values: "0x80" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshValuesEvicted, exp_alerts: [] }
      - eval_time: 8m45s
        alertname: ZmeshValuesEvicted
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a }
            exp_annotations:
              summary: "a: topics that lost their last values: 4"
              description: "Within the last 5 minutes, the last values of all topics exceeded `kept-size`. New subscribers do not receive the evicted ones. Raise `kept-size`, or set `keep-for`."
              runbook_url: "docs/runbook.md#zmeshvaluesevicted"
      - { eval_time: 15m, alertname: ZmeshValuesEvicted, exp_alerts: [] }

  - interval: 15s
    name: a short outage, a long one, and a paused queue
    input_series:
      - { series: 'zmesh_work_queues_stopped{cluster="m", node="a", instance="a", reason="outage"}', values: "0x3 1x2 0x12 1x20 0x30" }
      - { series: 'zmesh_work_queues_stopped{cluster="m", node="a", instance="a", reason="paused"}', values: "1x70" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: ZmeshQueueOutage, exp_alerts: [] }
      - eval_time: 8m
        alertname: ZmeshQueueOutage
        exp_alerts:
          - exp_labels: { severity: page, cluster: m }
            exp_annotations:
              summary: "cluster m: work queues whose tasks all fail: 1"
              description: "These queues deliver only probes. Repair their workers before `outage` (1 h) ends, or tasks become dead letters. `zmesh queues` names the queues."
              runbook_url: "docs/runbook.md#zmeshqueueoutage"
      - { eval_time: 15m, alertname: ZmeshQueueOutage, exp_alerts: [] }

  - interval: 15s
    name: tasks become dead letters, and remain
    input_series:
      - { series: 'zmesh_tasks_ended_total{cluster="m", node="a", instance="a", outcome="dead"}', values: "2x20 2+1x4 6x60" }
      - { series: 'zmesh_tasks_ended_total{cluster="m", node="a", instance="a", outcome="done"}', values: "0+100x80" }
      - { series: 'zmesh_tasks{cluster="m", node="a", instance="a", state="dead"}', values: "2x20 2+1x4 6x60" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshTasksDead, exp_alerts: [] }
      - eval_time: 8m45s
        alertname: ZmeshTasksDead
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: new dead letters: 4"
              description: "These tasks failed too often within the last 5 minutes, and are no longer delivered. `zmesh queue dead QUEUE` lists them, and `zmesh queue retry QUEUE` delivers them again."
              runbook_url: "docs/runbook.md#zmeshtasksdead"
      - { eval_time: 15m, alertname: ZmeshTasksDead, exp_alerts: [] }

  - interval: 15s
    name: groups lose messages for a minute
    input_series:
      - { series: 'zmesh_tasks_ended_total{cluster="m", node="a", instance="a", outcome="unclaimed"}', values: "2x20 2+1x4 6x60" }
      - { series: 'zmesh_tasks_ended_total{cluster="m", node="a", instance="a", outcome="done"}', values: "0+100x80" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshGroupDrops, exp_alerts: [] }
      - eval_time: 8m45s
        alertname: ZmeshGroupDrops
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: messages that groups did not get: 4"
              description: "A group's queue was full, or the group had no member for too long. The messages were dropped within the last 5 minutes. Start more members: `zmesh queues` shows the groups as `$group.GROUP PREFIX`."
              runbook_url: "docs/runbook.md#zmeshgroupdrops"
      - { eval_time: 15m, alertname: ZmeshGroupDrops, exp_alerts: [] }

  - interval: 15s
    name: one replica is completed, one is not, and one has no node
    input_series:
      - { series: 'zmesh_work_queues{cluster="m", node="a", instance="a", copy="incomplete"}', values: "0x4 1x2 0x40" }
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "3x50" }
      - { series: 'zmesh_work_queues{cluster="m", node="b", instance="b", copy="incomplete"}', values: "0x4 2x40" }
      - { series: 'zmesh_work_queues{cluster="m", node="b", instance="b", copy="complete"}', values: "9x4 7x40" }
      - { series: 'zmesh_view_members{cluster="m", node="b", instance="b"}', values: "3x50" }
      - { series: 'zmesh_work_queues{cluster="alone", node="a", instance="c", copy="incomplete"}', values: "5x50" }
      - { series: 'zmesh_view_members{cluster="alone", node="a", instance="c"}', values: "1x50" }
    alert_rule_test:
      - { eval_time: 1m45s, alertname: ZmeshQueueWithoutCopy, exp_alerts: [] }
      - eval_time: 5m
        alertname: ZmeshQueueWithoutCopy
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: b, instance: b, copy: incomplete }
            exp_annotations:
              summary: "b: work queues without a complete replica for a minute: 2"
              description: "If this node dies now, their tasks are lost. `zmesh queue QUEUE` names the node that should have the replica. Check the link to it."
              runbook_url: "docs/runbook.md#zmeshqueuewithoutcopy"

  - interval: 15s
    name: one endpoint is down briefly, one for ten minutes, and one stands by
    input_series:
      - { series: 'zmesh_endpoints{cluster="m", node="a", instance="a", state="down"}', values: "0x4 1x12 0x50" }
      - { series: 'zmesh_endpoints{cluster="m", node="b", instance="b", state="down"}', values: "0x4 1x40 0x20" }
      - { series: 'zmesh_endpoints{cluster="m", node="c", instance="c", state="standby"}', values: "1x66" }
    alert_rule_test:
      - { eval_time: 6m, alertname: ZmeshEndpointDown, exp_alerts: [] }
      - eval_time: 6m30s
        alertname: ZmeshEndpointDown
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: b, instance: b, state: down }
            exp_annotations:
              summary: "b: endpoints down for 5 minutes: 1"
              description: "The node cannot bind an address, or cannot connect to a program, so no messages pass there. `zmesh doctor` shows the address and the last error."
              runbook_url: "docs/runbook.md#zmeshendpointdown"
      - { eval_time: 12m, alertname: ZmeshEndpointDown, exp_alerts: [] }

  - interval: 15s
    name: two edges stay away, and both nodes of the hub report them
    input_series:
      - { series: 'zmesh_edges{cluster="m", node="a", instance="a", state="offline"}', values: "2x8 0x20" }
      - { series: 'zmesh_edges{cluster="m", node="a", instance="a", state="away"}', values: "0x8 2x10 0x10" }
      - { series: 'zmesh_edges{cluster="m", node="b", instance="b", state="away"}', values: "0x8 2x10 0x10" }
    alert_rule_test:
      - { eval_time: 2m, alertname: ZmeshEdgeAway, exp_alerts: [] }
      - eval_time: 4m
        alertname: ZmeshEdgeAway
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "m: edges without contact for 15 minutes: 2"
              description: "The edges may still work, but their tasks and values wait there. `zmesh edges` names them."
              runbook_url: "docs/runbook.md#zmeshedgeaway"
      - { eval_time: 6m, alertname: ZmeshEdgeAway, exp_alerts: [] }

  - interval: 15s
    name: one disk stalls, and one is only slow
    input_series:
      - { series: 'zmesh_disk_wait_seconds{cluster="m", node="a", instance="a"}', values: "0x4 10+15x3 0x10" }
      - { series: 'zmesh_disk_wait_seconds{cluster="m", node="b", instance="b"}', values: "1x20" }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshDiskFails, exp_alerts: [] }
      - eval_time: 1m15s
        alertname: ZmeshDiskFails
        exp_alerts:
          - exp_labels: { severity: page, cluster: m, node: a, instance: a }
            exp_annotations:
              summary: "a: acks have waited for its disk for 10s"
              description: "The disk is full, slow or broken, so pushers wait. Ordinary messages still flow. `zmesh check` and the log show the error."
              runbook_url: "docs/runbook.md#zmeshdiskfails"
      - { eval_time: 3m, alertname: ZmeshDiskFails, exp_alerts: [] }

  - interval: 15s
    name: one disk fills within an hour until it is cleaned, and one within a year
    input_series:
      - { series: 'zmesh_disk_free_bytes{cluster="m", node="a", instance="a"}', values: "4294967296-16777216x160 4294967296x80" }
      - { series: 'zmesh_disk_free_bytes{cluster="m", node="b", instance="b"}', values: "4294967296-2000x240" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshDiskFillingUp, exp_alerts: [] }
      - eval_time: 32m
        alertname: ZmeshDiskFillingUp
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, instance: a }
            exp_annotations:
              summary: "a: its disk is filling up: 2GiB free"
              description: "At the growth of the last 30 minutes, it is full within 4 hours. Then pushers wait. Free some space, or start more workers."
              runbook_url: "docs/runbook.md#zmeshdiskfillingup"
      - { eval_time: 55m, alertname: ZmeshDiskFillingUp, exp_alerts: [] }

  - interval: 15s
    name: a file is set aside, and removed later
    input_series:
      - { series: 'zmesh_disk_set_aside_files{cluster="m", node="a", instance="a"}', values: "0x4 1x8 0x8" }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshFileSetAside, exp_alerts: [] }
      - eval_time: 2m
        alertname: ZmeshFileSetAside
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, instance: a }
            exp_annotations:
              summary: "a: damaged or stale files in its data folder: 1"
              description: "Replicas have taken their place. The log says why they were set aside. Remove them to end this alert."
              runbook_url: "docs/runbook.md#zmeshfilesetaside"
      - { eval_time: 4m, alertname: ZmeshFileSetAside, exp_alerts: [] }

# promtool test rules dashboards/rules/tests.yml: each hand-written alert fires when it should, and only then.
# `*now` lists all alerts that fire at a time, and `*ever` all that have fired, so a second alert for one cause fails.
rule_files: [recording.yml, alerts.yml]
evaluation_interval: 15s
group_eval_order: [zmesh-recording, zmesh-finding-info, zmesh-silent-nodes, zmesh-membership, zmesh-traffic, zmesh-forecasts, zmesh-findings]

tests:
  - interval: 15s
    name: a member dies and stays a target, a replacement joins, and the member is forgotten
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x100" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x100" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x100" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x100" }
      - { series: 'zmesh_finding{cluster="m", node="b", instance="b", finding="member_dead", level="critical"}', values: "0x100" }
      - { series: 'up{job="zmesh", instance="c"}', values: "1x4 0x96" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="member_dead", level="critical"}', values: "0x4 stale" }
      - { series: 'up{job="zmesh", instance="d"}', values: "_x20 1x80" }
      - { series: 'zmesh_ready{cluster="m", node="d", instance="d"}', values: "_x20 1x80" }
      - { series: 'zmesh_finding{cluster="m", node="d", instance="d", finding="member_dead", level="critical"}', values: "_x20 0x80" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical", subject="c"}', values: "_x5 1x55 stale" }
      - { series: 'zmesh_finding{cluster="m", node="b", instance="b", finding="member_dead", level="critical", subject="c"}', values: "_x6 1x54 stale" }
      - { series: 'zmesh_finding{cluster="m", node="d", instance="d", finding="member_dead", level="critical", subject="c"}', values: "_x20 1x40 stale" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x4 2x14 3x80" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 1x55 0x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x100" }
      - { series: 'zmesh_view_hash{cluster="m", node="a", instance="a"}', values: "7x4 8x14 9x80" }
      - { series: 'zmesh_view_hash{cluster="m", node="b", instance="b"}', values: "7x5 8x14 9x80" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="unreachable", place="owner"}', values: "0x4 50x96" }
    promql_expr_test:
      - { expr: &now 'group by (alertname, severity, cause, edge, subject, instance) (ALERTS{alertstate="firing"})', eval_time: 2m, exp_samples: [ { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 } ] }
      - { expr: *now, eval_time: 15m, exp_samples: [ { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 } ] }
      - { expr: &ever 'group by (alertname, severity, cause, edge, subject, instance) (last_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 16m, exp_samples: [ { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 } ] }
      # Its target is still listed.
      - { expr: *now, eval_time: 18m, exp_samples: [ { labels: '{alertname="ZmeshNodeDown", severity="page", instance="c"}', value: 1 } ] }

  - interval: 15s
    name: a member dies, DNS drops its address, and the member is forgotten
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x100" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x100" }
      - { series: 'up{job="zmesh", instance="c"}', values: "1x4 0 0 stale" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="member_dead", level="critical"}', values: "0x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical", subject="c"}', values: "_x5 1x35 stale" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "2x4 1x96" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 1x35 0x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x100" }
      - { series: 'zmesh_gossip_deaths_total{cluster="m", node="a", instance="a"}', values: "0x4 1x96" }
    promql_expr_test:
      - { expr: *now, eval_time: 2m, exp_samples: [ { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 } ] }
      - { expr: *now, eval_time: 10m, exp_samples: [ { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 } ] }
      - { expr: *now, eval_time: 11m, exp_samples: [] }
      - { expr: *ever, eval_time: 20m, exp_samples: [ { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 } ] }
      - { expr: 'zmesh:members_missing', eval_time: 5m, exp_samples: [ { labels: 'zmesh:members_missing{cluster="m"}', value: 1 } ] }
      - { expr: 'zmesh:members_missing', eval_time: 12m, exp_samples: [ { labels: 'zmesh:members_missing{cluster="m"}', value: 0 } ] }

  - interval: 15s
    name: Prometheus starts while a member is dead
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x20" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x20" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x20" }
      - { series: 'up{job="zmesh", instance="c"}', values: "0x20" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical", subject="c"}', values: "1x20" }
    promql_expr_test:
      - { expr: *ever, eval_time: 5m, exp_samples: [ { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 } ] }

  - interval: 15s
    name: a member has died before Prometheus started, and more targets than that have never responded
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x8" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x8" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x8" }
      - { series: 'up{job="zmesh", instance="c"}', values: "0x8" }
      - { series: 'up{job="zmesh", instance="x"}', values: "0x8" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical", subject="c"}', values: "1x8" }
    promql_expr_test:
      - expr: *ever
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 }
          - { labels: '{alertname="ZmeshNodeDown", severity="page", instance="c"}', value: 1 }
          - { labels: '{alertname="ZmeshNodeDown", severity="page", instance="x"}', value: 1 }

  - interval: 15s
    name: DNS has dropped a dead member, and its replacement never responds
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x16" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x16" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x16" }
      - { series: 'up{job="zmesh", instance="c"}', values: "1x2 stale" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1x2 stale" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="member_dead", level="critical"}', values: "0x2 stale" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical", subject="c"}', values: "_x3 1x13" }
      - { series: 'up{job="zmesh", instance="x"}', values: "_x8 0x8" }
    promql_expr_test:
      - expr: *ever
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 }
          - { labels: '{alertname="ZmeshNodeDown", severity="page", instance="x"}', value: 1 }

  - interval: 15s
    name: only Prometheus cannot reach a node, and the lone node of another mesh dies
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x24" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x24" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x24" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x4 0x20" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="b", instance="b", finding="member_dead", level="critical"}', values: "0x4 stale" }
      - { series: 'up{job="zmesh", instance="x"}', values: "1x12 0x12" }
      - { series: 'zmesh_ready{cluster="lone", node="x", instance="x"}', values: "1x12 stale" }
      - { series: 'zmesh_finding{cluster="lone", node="x", instance="x", finding="member_dead", level="critical"}', values: "0x12 stale" }
    alert_rule_test:
      - { eval_time: 2m, alertname: ZmeshNodeDown, exp_alerts: [] }
      - eval_time: 2m15s
        alertname: ZmeshNodeDown
        exp_alerts:
          - exp_labels: { severity: page, job: zmesh, instance: b }
            exp_annotations:
              summary: "node at b does not respond to Prometheus"
              description: "Prometheus has had no response from b, b of cluster m, for a minute. It was stopped, only Prometheus cannot reach it, or no other node can report its death. `zmesh members` at another node shows which."
              runbook_url: "http://a/runbook#zmeshnodedown"
    promql_expr_test:
      - expr: *ever
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="ZmeshNodeDown", severity="page", instance="b"}', value: 1 }
          - { labels: '{alertname="ZmeshNodeDown", severity="page", instance="x"}', value: 1 }

  - interval: 15s
    name: all nodes die, and then Prometheus has no targets
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x4 0x8 stale" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x4 stale" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x4 0x8 stale" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="b", instance="b", finding="member_dead", level="critical"}', values: "0x4 stale" }
      - { series: 'up{job="other", instance="x"}', values: "1x40" }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshNoNodes, exp_alerts: [] }
      - eval_time: 2m15s
        alertname: ZmeshNoNodes
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "no node responds to Prometheus"
              description: "Either all nodes of all clusters are down, or Prometheus has no targets: see Status > Targets in Prometheus. No other alert of zmesh can fire now."
              runbook_url: "docs/runbook.md#zmeshnonodes"
    promql_expr_test:
      - { expr: *now, eval_time: 6m, exp_samples: [ { labels: '{alertname="ZmeshNoNodes", severity="page"}', value: 1 } ] }
      - { expr: *ever, eval_time: 6m, exp_samples: [ { labels: '{alertname="ZmeshNoNodes", severity="page"}', value: 1 } ] }

  - interval: 15s
    name: discovery drops a whole mesh and an edge, and a node of a third mesh is replaced
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x4 stale" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x4 stale" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x4 stale" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="b", instance="b", finding="member_dead", level="critical"}', values: "0x4 stale" }
      - { series: 'up{job="zmesh", instance="e"}', values: "1x4 stale" }
      - { series: 'zmesh_ready{cluster="shop", node="e", instance="e"}', values: "1x4 stale" }
      - { series: 'zmesh_finding{cluster="shop", node="e", instance="e", finding="member_dead", level="critical"}', values: "0x4 stale" }
      - { series: 'zmesh_edge_info{cluster="shop", node="e", instance="e", edge="e"}', values: "1x4 stale" }
      - { series: 'up{job="zmesh", instance="x"}', values: "1x8 stale" }
      - { series: 'zmesh_ready{cluster="other", node="x", instance="x"}', values: "1x8 stale" }
      - { series: 'zmesh_finding{cluster="other", node="x", instance="x", finding="member_dead", level="critical"}', values: "0x8 stale" }
      - { series: 'up{job="zmesh", instance="y"}', values: "_x6 1x30" }
      - { series: 'zmesh_ready{cluster="other", node="y", instance="y"}', values: "_x6 1x30" }
      - { series: 'zmesh_finding{cluster="other", node="y", instance="y", finding="member_dead", level="critical"}', values: "_x6 0x30" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: ZmeshNodeLost, exp_alerts: [] }
      - eval_time: 5m
        alertname: ZmeshNodeLost
        exp_alerts:
          - exp_labels: { severity: page, cluster: m }
            exp_annotations:
              summary: "cluster m: lost nodes that Prometheus no longer scrapes: 2"
              description: "Service discovery no longer lists them, and no node names them in a finding: the whole mesh is gone, or its nodes export no findings. Start them again."
              runbook_url: "http://y/runbook#zmeshnodelost"
    promql_expr_test:
      - { expr: *ever, eval_time: 8m, exp_samples: [ { labels: '{alertname="ZmeshNodeLost", severity="page"}', value: 1 } ] }

  - interval: 15s
    name: nodes of 0.2.0 die, one whose address DNS drops and one that stays a target
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x40" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x4 stale" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x4 stale" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x4 2x40" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 1x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x44" }
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "2x4 1x40" }
      # A node on standby is in no view.
      - { series: 'up{job="zmesh", instance="s"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="s", instance="s"}', values: "1x40" }
      - { series: 'zmesh_partitions_owned{cluster="m", node="s", instance="s"}', values: "0x40" }
      - { series: 'up{job="zmesh", instance="x"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="static", node="x", instance="x"}', values: "1x40" }
      - { series: 'up{job="zmesh", instance="y"}', values: "1x4 0x40" }
      - { series: 'zmesh_ready{cluster="static", node="y", instance="y"}', values: "1x4 stale" }
      - { series: 'zmesh_members{cluster="static", node="x", instance="x", state="alive"}', values: "2x4 1x40" }
      - { series: 'zmesh_members{cluster="static", node="x", instance="x", state="dead"}', values: "0x4 1x40" }
      - { series: 'zmesh_gossip_leaves_total{cluster="static", node="x", instance="x"}', values: "0x44" }
    alert_rule_test:
      - eval_time: 3m
        alertname: ZmeshNodeLost
        exp_alerts:
          - exp_labels: { severity: page, cluster: m }
            exp_annotations:
              summary: "cluster m: lost nodes that Prometheus no longer scrapes: 1"
              description: "Service discovery no longer lists them, and no node names them in a finding: the whole mesh is gone, or its nodes export no findings. Start them again."
              runbook_url: "http://a/runbook#zmeshnodelost"
      - eval_time: 6m
        alertname: ZmeshFindingsMissing
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: nodes that export no findings: 2"
              description: "Most alerts cannot fire for them. Upgrade these nodes, or let Prometheus keep the metric `zmesh_finding`."
              runbook_url: "http://a/runbook#zmeshfindingsmissing"
          - exp_labels: { severity: ticket, cluster: static }
            exp_annotations:
              summary: "cluster static: nodes that export no findings: 1"
              description: "Most alerts cannot fire for them. Upgrade these nodes, or let Prometheus keep the metric `zmesh_finding`."
              runbook_url: "http://a/runbook#zmeshfindingsmissing"
    promql_expr_test:
      - expr: *ever
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="ZmeshNodeLost", severity="page"}', value: 1 }
          - { labels: '{alertname="ZmeshNodeDown", severity="page", instance="y"}', value: 1 }

  - interval: 15s
    name: a network partition divides nodes of 0.2.0
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x20" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x20" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x20" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x20" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "2x4 1x20" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 1x20" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x24" }
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "2x4 1x20" }
      - { series: 'zmesh_view_members{cluster="m", node="b", instance="b"}', values: "2x5 1x20" }
      - { series: 'zmesh_view_hash{cluster="m", node="a", instance="a"}', values: "7x4 8x20" }
      - { series: 'zmesh_view_hash{cluster="m", node="b", instance="b"}', values: "7x5 9x20" }
    promql_expr_test:
      - { expr: *ever, eval_time: 4m, exp_samples: [ { labels: '{alertname="ZmeshViewsDisagree", severity="page"}', value: 1 } ] }

  - interval: 15s
    name: a network partition begins and ends
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x40" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x40" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x40" }
      - { series: 'zmesh_finding{cluster="m", node="b", instance="b", finding="member_dead", level="critical"}', values: "0x40" }
      - { series: 'up{job="zmesh", instance="c"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1x40" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="member_dead", level="critical"}', values: "0x40" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical", subject="c"}', values: "_x5 1x15 stale" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="member_dead", level="critical", subject="a"}', values: "_x5 1x16 stale" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="member_dead", level="critical", subject="b"}', values: "_x5 1x16 stale" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="data_missing", level="critical"}', values: "0x4 1x16 0x20" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x4 2x15 3x20" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x4 1x15 0x20" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x40" }
      - { series: 'zmesh_view_hash{cluster="m", node="a", instance="a"}', values: "7x4 8x15 7x20" }
      - { series: 'zmesh_view_hash{cluster="m", node="b", instance="b"}', values: "7x4 8x15 7x20" }
      - { series: 'zmesh_view_hash{cluster="m", node="c", instance="c"}', values: "7x4 9x16 7x20" }
      # A joining node has a different view, and does not count.
      - { series: 'zmesh_ready{cluster="m", node="j", instance="j"}', values: "0x40" }
      - { series: 'zmesh_finding{cluster="m", node="j", instance="j", finding="member_dead", level="critical"}', values: "0x40" }
      - { series: 'zmesh_view_hash{cluster="m", node="j", instance="j"}', values: "1x40" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: ZmeshViewsDisagree, exp_alerts: [] }
      - eval_time: 2m
        alertname: ZmeshViewsDisagree
        exp_alerts:
          - exp_labels: { severity: page, cluster: m }
            exp_annotations:
              summary: "cluster m: nodes disagree about the members: 2 different views"
              description: "The network between nodes is interrupted, perhaps in one direction only, and each side continues alone. Compare `zmesh members` at several nodes, and repair the network."
              runbook_url: "http://a/runbook#zmeshviewsdisagree"
    promql_expr_test:
      - { expr: *now, eval_time: 6m, exp_samples: [] }
      - { expr: *ever, eval_time: 10m, exp_samples: [ { labels: '{alertname="ZmeshViewsDisagree", severity="page"}', value: 1 } ] }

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
    name: a hub and its edges share their cluster, two edges also their name, and later one edge is split, and then the hub
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x60" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x60" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x60" }
      - { series: 'zmesh_view_hash{cluster="m", node="a", instance="a"}', values: "1x60" }
      - { series: 'zmesh_config_hash{cluster="m", node="a", instance="a"}', values: "1x60" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x60" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x60" }
      - { series: 'zmesh_finding{cluster="m", node="b", instance="b", finding="member_dead", level="critical"}', values: "0x60" }
      - { series: 'zmesh_view_hash{cluster="m", node="b", instance="b"}', values: "1x52 5x8" }
      - { series: 'zmesh_config_hash{cluster="m", node="b", instance="b"}', values: "1x60" }
      - { series: 'up{job="zmesh", instance="e"}', values: "1x60" }
      - { series: 'zmesh_ready{cluster="m", node="e", instance="e"}', values: "1x60" }
      - { series: 'zmesh_finding{cluster="m", node="e", instance="e", finding="member_dead", level="critical"}', values: "0x60" }
      - { series: 'zmesh_edge_info{cluster="m", node="e", instance="e", edge="e"}', values: "1x60" }
      - { series: 'zmesh_view_hash{cluster="m", node="e", instance="e"}', values: "2x60" }
      - { series: 'zmesh_config_hash{cluster="m", node="e", instance="e"}', values: "2x60" }
      - { series: 'up{job="zmesh", instance="f"}', values: "1x60" }
      - { series: 'zmesh_ready{cluster="m", node="f", instance="f"}', values: "1x60" }
      - { series: 'zmesh_finding{cluster="m", node="f", instance="f", finding="member_dead", level="critical"}', values: "0x60" }
      - { series: 'zmesh_edge_info{cluster="m", node="f", instance="f", edge="e"}', values: "1x60" }
      - { series: 'zmesh_view_hash{cluster="m", node="f", instance="f"}', values: "2x44 4x16" }
      - { series: 'zmesh_config_hash{cluster="m", node="f", instance="f"}', values: "2x60" }
      - { series: 'up{job="zmesh", instance="g"}', values: "1x60" }
      - { series: 'zmesh_ready{cluster="m", node="g", instance="g"}', values: "1x60" }
      - { series: 'zmesh_finding{cluster="m", node="g", instance="g", finding="member_dead", level="critical"}', values: "0x60" }
      - { series: 'zmesh_edge_info{cluster="m", node="g", instance="g", edge="g"}', values: "1x60" }
      - { series: 'zmesh_view_hash{cluster="m", node="g", instance="g"}', values: "3x60" }
      - { series: 'zmesh_config_hash{cluster="m", node="g", instance="g"}', values: "3x60" }
      - { series: 'up{job="zmesh", instance="h"}', values: "1x60" }
      - { series: 'zmesh_ready{cluster="m", node="g", instance="h"}', values: "1x60" }
      - { series: 'zmesh_finding{cluster="m", node="g", instance="h", finding="member_dead", level="critical"}', values: "0x60" }
      - { series: 'zmesh_edge_info{cluster="m", node="g", instance="h", edge="g"}', values: "1x60" }
      - { series: 'zmesh_view_hash{cluster="m", node="g", instance="h"}', values: "6x60" }
      - { series: 'zmesh_config_hash{cluster="m", node="g", instance="h"}', values: "6x60" }
    alert_rule_test:
      - eval_time: 13m
        alertname: ZmeshViewsDisagree
        exp_alerts:
          - exp_labels: { severity: page, cluster: m, edge: e }
            exp_annotations:
              summary: "cluster m, edge e: nodes disagree about the members: 2 different views"
              description: "The network between nodes is interrupted, perhaps in one direction only, and each side continues alone. Compare `zmesh members` at several nodes, and repair the network."
              runbook_url: "http://a/runbook#zmeshviewsdisagree"
    promql_expr_test:
      - { expr: *ever, eval_time: 11m, exp_samples: [] }
      - expr: *now
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ZmeshViewsDisagree", severity="page"}', value: 1 }
          - { labels: '{alertname="ZmeshViewsDisagree", severity="page", edge="e"}', value: 1 }

  - interval: 15s
    name: a member of a hub dies, and a node of an edge has the same name
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x20" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x20" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x20" }
      - { series: 'up{job="zmesh", instance="c"}', values: "1x4 0x16" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="member_dead", level="critical"}', values: "0x4 stale" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical", subject="c"}', values: "_x5 1x15" }
      - { series: 'up{job="zmesh", instance="e"}', values: "1x20" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="e"}', values: "1x20" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="e", finding="member_dead", level="critical"}', values: "0x20" }
      - { series: 'zmesh_edge_info{cluster="m", node="c", instance="e", edge="c"}', values: "1x20" }
    promql_expr_test:
      - { expr: *ever, eval_time: 5m, exp_samples: [ { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 } ] }

  - interval: 15s
    name: a member takes minutes to leave, and its target is removed
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x60" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x60" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x60" }
      - { series: 'up{job="zmesh", instance="c"}', values: "1x20 stale" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1x20 stale" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="member_dead", level="critical"}', values: "0x20 stale" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x20 2x40" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x20 1x40" }
      - { series: 'zmesh_view_members{cluster="m", node="a", instance="a"}', values: "3x8 2x52" }
    promql_expr_test:
      - { expr: *ever, eval_time: 12m, exp_samples: [] }
      - { expr: 'max_over_time(zmesh:members_missing[12m])', eval_time: 12m, exp_samples: [ { labels: '{cluster="m"}', value: 0 } ] }

  - interval: 15s
    name: members restart one after another, and then one is lost
    input_series:
      # a restarts first, before any member has left. b restarts later, and its count of leaves is lost.
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x4 2x3 3x4 2x3 3x20 2x20" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x8 0x4 1x45" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_members{cluster="m", node="b", instance="b", state="alive"}', values: "3x4 2x3 3x4 _x4 3x20 2x20" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="b", instance="b"}', values: "0x4 1x8 _x4 0x40" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x100" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x39 1x20" }
    promql_expr_test:
      - { expr: 'max_over_time(zmesh:members_missing[8m])', eval_time: 8m, exp_samples: [ { labels: '{cluster="m"}', value: 0 } ] }
      - { expr: 'zmesh:members_missing', eval_time: 13m, exp_samples: [ { labels: 'zmesh:members_missing{cluster="m"}', value: 1 } ] }

  - interval: 15s
    name: members restart one after another for the second time within an hour, and then one is lost
    input_series:
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x42 1x30" }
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
          - exp_labels: { severity: ticket, job: zmesh, cluster: m, node: b }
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
      - { series: 'zmesh_members{cluster="m", node="a", job="zmesh", instance="m-a", state="alive"}', values: "2x39 stale _ 2x60" }
      - { series: 'zmesh_ready{cluster="m", node="a", job="zmesh", instance="m-a"}', values: "1x39 stale _ 1x60" }
      - { series: 'process_start_time_seconds{cluster="m", node="b", job="zmesh", instance="m-b"}', values: "0x39 stale _ _ 645x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="b", job="zmesh", instance="m-b"}', values: "0x39 stale _ _ 0x60" }
      - { series: 'zmesh_members{cluster="m", node="b", job="zmesh", instance="m-b", state="alive"}', values: "2x39 stale _ _ 2x60" }
      - { series: 'zmesh_ready{cluster="m", node="b", job="zmesh", instance="m-b"}', values: "1x39 stale _ _ 1x60" }
      # One restarts after the other. The first one reports a scrape later that the second one has left.
      - { series: 'process_start_time_seconds{cluster="rolling", node="a", job="zmesh", instance="rolling-a"}', values: "0x39 stale 615x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="rolling", node="a", job="zmesh", instance="rolling-a"}', values: "0x39 stale 0x8 1x51" }
      - { series: 'zmesh_members{cluster="rolling", node="a", job="zmesh", instance="rolling-a", state="alive"}', values: "2x39 stale 2x60" }
      - { series: 'zmesh_ready{cluster="rolling", node="a", job="zmesh", instance="rolling-a"}', values: "1x39 stale 1x60" }
      - { series: 'process_start_time_seconds{cluster="rolling", node="b", job="zmesh", instance="rolling-b"}', values: "0x48 stale _ 750x50" }
      - { series: 'zmesh_gossip_leaves_total{cluster="rolling", node="b", job="zmesh", instance="rolling-b"}', values: "0x39 1x8 stale _ 0x50" }
      - { series: 'zmesh_members{cluster="rolling", node="b", job="zmesh", instance="rolling-b", state="alive"}', values: "2x48 stale _ 2x50" }
      - { series: 'zmesh_ready{cluster="rolling", node="b", job="zmesh", instance="rolling-b"}', values: "1x48 stale _ 1x50" }
      # A mesh of one node restarts.
      - { series: 'process_start_time_seconds{cluster="single", node="a", job="zmesh", instance="single-a"}', values: "0x39 stale 615x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="single", node="a", job="zmesh", instance="single-a"}', values: "0x39 stale 0x60" }
      - { series: 'zmesh_members{cluster="single", node="a", job="zmesh", instance="single-a", state="alive"}', values: "1x39 stale 1x60" }
      - { series: 'zmesh_ready{cluster="single", node="a", job="zmesh", instance="single-a"}', values: "1x39 stale 1x60" }
      # Nodes start for the first time.
      - { series: 'process_start_time_seconds{cluster="new", node="a", job="zmesh", instance="new-a"}', values: "_x40 600x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="new", node="a", job="zmesh", instance="new-a"}', values: "_x40 0x60" }
      - { series: 'zmesh_members{cluster="new", node="a", job="zmesh", instance="new-a", state="alive"}', values: "_x40 1x4 2x56" }
      - { series: 'zmesh_ready{cluster="new", node="a", job="zmesh", instance="new-a"}', values: "_x40 1x4 1x56" }
      - { series: 'process_start_time_seconds{cluster="new", node="b", job="zmesh", instance="new-b"}', values: "_x44 660x56" }
      - { series: 'zmesh_gossip_leaves_total{cluster="new", node="b", job="zmesh", instance="new-b"}', values: "_x44 0x56" }
      - { series: 'zmesh_members{cluster="new", node="b", job="zmesh", instance="new-b", state="alive"}', values: "_x44 2x56" }
      - { series: 'zmesh_ready{cluster="new", node="b", job="zmesh", instance="new-b"}', values: "_x44 1x56" }
      # The lone node of an edge of the first mesh keeps running.
      - { series: 'zmesh_ready{cluster="m", node="e", instance="e"}', values: "1x100" }
      - { series: 'zmesh_edge_info{cluster="m", node="e", instance="e", edge="e"}', values: "1x100" }
      - { series: 'process_start_time_seconds{cluster="m", node="e", instance="e"}', values: "0x100" }
    alert_rule_test:
      - { eval_time: 20m, alertname: ZmeshMembersMissing, exp_alerts: [] }
      - { eval_time: 4m, alertname: ZmeshAllRestarted, exp_alerts: [] }
      - eval_time: 11m30s
        alertname: ZmeshAllRestarted
        exp_alerts: &restarted
          - exp_labels: { severity: page, job: zmesh, cluster: m }
            exp_annotations:
              summary: "cluster m, job zmesh: all nodes stopped at the same time, and have restarted"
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
    name: messages are dropped for a while
    input_series:
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="queue_full", place="subscriber"}', values: "0x8 10+10x3 40x40" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="reserved", place="origin"}', values: "5x60" }
    alert_rule_test:
      - { eval_time: 1m, alertname: ZmeshDrops, exp_alerts: [] }
      - eval_time: 3m30s
        alertname: ZmeshDrops
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a, reason: queue_full, place: subscriber }
            exp_annotations:
              summary: "a: dropped messages (queue_full): 40"
              description: "Dropped within the last 2 minutes, at the subscriber. The runbook explains each reason, and what to do."
              runbook_url: "docs/runbook.md#zmeshdrops"
      - { eval_time: 8m, alertname: ZmeshDrops, exp_alerts: [] }

  - interval: 15s
    name: a member restarts before its death is noticed, and a client disconnects while messages wait for it
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x20" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x20" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x20" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="unreachable", place="owner"}', values: "0x4 50x16" }
      - { series: 'zmesh_messages_dropped_total{cluster="m", node="a", instance="a", reason="subscriber_gone", place="subscriber"}', values: "0x4 40x16" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="ZmeshDrops", alertstate="firing"})', eval_time: 2m30s, exp_samples: [ { labels: '{}', value: 1 } ] }

  - interval: 15s
    name: slow subscribers are disconnected repeatedly, lose messages for a moment, or are a finding as well
    input_series:
      - { series: 'zmesh_slow_consumers_total{cluster="m", node="a", instance="a", action="disconnect"}', values: "0x8 1+1x8 9x40" }
      - { series: 'zmesh_slow_consumers_total{cluster="m", node="b", instance="b", action="drop_newest"}', values: "0x8 1+1x8 9x40" }
      - { series: 'zmesh_slow_consumers_total{cluster="m", node="c", instance="c", action="disconnect"}', values: "0x8 1+1x8 9x40" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="subscriber_slow", level="warning"}', values: "0x16 1x4 0x30" }
    alert_rule_test:
      - { eval_time: 2m, alertname: ZmeshSlowConsumer, exp_alerts: [] }
      - eval_time: 4m15s
        alertname: ZmeshSlowConsumer
        exp_alerts:
          - exp_labels: { severity: ticket, cause: disconnects, cluster: m, node: a }
            exp_annotations:
              summary: "a: slow subscribers that were disconnected: 8"
              description: "Their buffers were full within the last 2 minutes. The log names them. Check whether these programs are stuck or too slow."
              runbook_url: "docs/runbook.md#zmeshslowconsumer"
      - { eval_time: 8m, alertname: ZmeshSlowConsumer, exp_alerts: [] }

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

  - name: muted findings raise none of the alerts that come from PromQL alone
    interval: 30s
    input_series:
      - { series: 'zmesh_messages_dropped_total{job="zmesh",cluster="c",node="a",instance="a:1",reason="queue_full"}', values: 0+5x4 }
      - { series: 'zmesh_messages_dropped_total{job="zmesh",cluster="c",node="a",instance="a:1",reason="queue_oldest"}', values: 0+5x4 }
      - { series: 'zmesh_messages_dropped_total{job="zmesh",cluster="c",node="a",instance="a:1",reason="passed_over"}', values: 0+5x4 }
      - { series: 'zmesh_messages_dropped_total{job="zmesh",cluster="c",node="b",instance="b:1",reason="queue_full"}', values: 0+5x4 }
      - { series: 'zmesh_messages_dropped_total{job="zmesh",cluster="c",node="b",instance="b:1",reason="queue_oldest"}', values: 0+5x4 }
      - { series: 'zmesh_messages_dropped_total{job="zmesh",cluster="c",node="b",instance="b:1",reason="passed_over"}', values: 0+5x4 }
      - { series: 'zmesh_tasks_ended_total{job="zmesh",cluster="c",node="a",instance="a:1",outcome="dead"}', values: 0+5x4 }
      - { series: 'zmesh_slow_consumers_total{job="zmesh",cluster="c",node="a",instance="a:1",action="disconnect"}', values: 0+5x4 }
      - { series: 'zmesh_disk_free_bytes{job="zmesh",cluster="c",node="a",instance="a:1"}', values: 100-5x4 }
      - { series: 'zmesh_slow_consumers_total{job="zmesh",cluster="c",node="b",instance="b:1",action="disconnect"}', values: 0+5x4 }
      - { series: 'zmesh_disk_free_bytes{job="zmesh",cluster="c",node="b",instance="b:1"}', values: 100-5x4 }
      - { series: 'zmesh_finding_muted{job="zmesh",cluster="c",node="a",instance="a:1",finding="messages_dropped",subject="queue_oldest"}', values: 0+0x4 }
      - { series: 'zmesh_finding_muted{job="zmesh",cluster="c",node="b",instance="b:1",finding="messages_dropped",subject="*"}', values: 0+0x4 }
      - { series: 'zmesh_finding_muted{job="zmesh",cluster="c",node="a",instance="a:1",finding="messages_lost",subject="*"}', values: 0+0x4 }
      - { series: 'zmesh_finding_muted{job="zmesh",cluster="c",node="a",instance="a:1",finding="tasks_died",subject="*"}', values: 0+0x4 }
      - { series: 'zmesh_finding_muted{job="zmesh",cluster="c",node="a",instance="a:1",finding="subscriber_slow",subject="*"}', values: 0+0x4 }
      - { series: 'zmesh_finding_muted{job="zmesh",cluster="c",node="b",instance="b:1",finding="disk_nearly_full",subject=""}', values: 0+0x4 }
    promql_expr_test:
      - expr: group by (alertname, node, reason) (ALERTS{cluster="c"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="ZmeshDrops",node="a",reason="queue_full"}', value: 1 }
          - { labels: '{alertname="ZmeshDrops",node="b",reason="passed_over"}', value: 1 }
          - { labels: '{alertname="ZmeshSlowConsumer",node="b"}', value: 1 }
          - { labels: '{alertname="ZmeshDiskFillingUp",node="a"}', value: 1 }

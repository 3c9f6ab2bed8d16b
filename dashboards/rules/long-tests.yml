# Like tests.yml, for scenarios that last long. Their rules run only once a minute, which saves most of the time.
rule_files: [recording.yml, alerts.yml]
evaluation_interval: 1m
group_eval_order: [zmesh-recording, zmesh-finding-info, zmesh-silent-nodes, zmesh-membership, zmesh-traffic, zmesh-forecasts, zmesh-findings]

tests:
  - interval: 1m
    name: a member is dead for over an hour, and returns
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x80" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x80" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x80" }
      - { series: 'up{job="zmesh", instance="c"}', values: "1 0x70 1x8" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1 stale _x70 1x8" }
      - { series: 'zmesh_finding{cluster="m", node="c", instance="c", finding="member_dead", level="critical"}', values: "0 stale _x70 0x8" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical", subject="c"}', values: "_ 1x70 stale" }
      # This one has never responded, and no dead member lacks an address.
      - { series: 'up{job="zmesh", instance="x"}', values: "0x80" }
    promql_expr_test:
      - expr: &now 'group by (alertname, severity, cause, edge, subject, instance) (ALERTS{alertstate="firing"})'
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 }
          - { labels: '{alertname="ZmeshNodeDown", severity="page", instance="x"}', value: 1 }
      - { expr: *now, eval_time: 75m, exp_samples: [ { labels: '{alertname="ZmeshNodeDown", severity="page", instance="x"}', value: 1 } ] }
      - expr: &ever 'group by (alertname, severity, cause, edge, subject, instance) (last_over_time(ALERTS{alertstate="firing"}[1d]))'
        eval_time: 75m
        exp_samples:
          - { labels: '{alertname="ZmeshMemberDead", severity="page", subject="c"}', value: 1 }
          - { labels: '{alertname="ZmeshNodeDown", severity="page", instance="x"}', value: 1 }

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

  - interval: 15s
    name: meshes are smaller after all their nodes have restarted
    input_series:
      # Discovery has dropped the absent member.
      - { series: 'up{job="zmesh", instance="a"}', values: "1x39 0 0 1x60" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x39 stale _ 1x60" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x39 stale _ 0x60" }
      - { series: 'process_start_time_seconds{cluster="m", node="a", instance="a"}', values: "0x39 stale _ 630x60" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="alive"}', values: "3x39 stale _ 2x60" }
      - { series: 'zmesh_members{cluster="m", node="a", instance="a", state="dead"}', values: "0x39 stale _ 0x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="m", node="a", instance="a"}', values: "0x39 stale _ 0x60" }
      - { series: 'zmesh_gossip_deaths_total{cluster="m", node="a", instance="a"}', values: "0x39 stale _ 0x60" }
      # Its target is still listed.
      - { series: 'up{job="zmesh", instance="s"}', values: "1x39 0 0 1x60" }
      - { series: 'zmesh_ready{cluster="static", node="s", instance="s"}', values: "1x39 stale _ 1x60" }
      - { series: 'zmesh_finding{cluster="static", node="s", instance="s", finding="member_dead", level="critical"}', values: "0x39 stale _ 0x60" }
      - { series: 'process_start_time_seconds{cluster="static", node="s", instance="s"}', values: "0x39 stale _ 630x60" }
      - { series: 'zmesh_members{cluster="static", node="s", instance="s", state="alive"}', values: "3x39 stale _ 2x60" }
      - { series: 'zmesh_members{cluster="static", node="s", instance="s", state="dead"}', values: "0x39 stale _ 0x60" }
      - { series: 'zmesh_gossip_leaves_total{cluster="static", node="s", instance="s"}', values: "0x39 stale _ 0x60" }
      - { series: 'zmesh_gossip_deaths_total{cluster="static", node="s", instance="s"}', values: "0x39 stale _ 0x60" }
      - { series: 'up{job="zmesh", instance="t"}', values: "1x39 0x60" }
      - { series: 'zmesh_ready{cluster="static", node="t", instance="t"}', values: "1x39 stale" }
      - { series: 'zmesh_finding{cluster="static", node="t", instance="t", finding="member_dead", level="critical"}', values: "0x39 stale" }
      # All have returned. Then one dies, and is forgotten.
      - { series: 'up{job="zmesh", instance="f"}', values: "1x39 0 0 1x60" }
      - { series: 'zmesh_ready{cluster="forgets", node="f", instance="f"}', values: "1x39 stale _ 1x60" }
      - { series: 'zmesh_finding{cluster="forgets", node="f", instance="f", finding="member_dead", level="critical"}', values: "0x39 stale _ 0x60" }
      - { series: 'process_start_time_seconds{cluster="forgets", node="f", instance="f"}', values: "0x39 stale _ 630x60" }
      - { series: 'zmesh_members{cluster="forgets", node="f", instance="f", state="alive"}', values: "3x39 stale _ 3x8 2x52" }
      - { series: 'zmesh_members{cluster="forgets", node="f", instance="f", state="dead"}', values: "0x39 stale _ 0x8 1 1 0x50" }
      - { series: 'zmesh_gossip_leaves_total{cluster="forgets", node="f", instance="f"}', values: "0x39 stale _ 0x60" }
      - { series: 'zmesh_gossip_deaths_total{cluster="forgets", node="f", instance="f"}', values: "0x39 stale _ 0x8 1x52" }
    alert_rule_test:
      - { eval_time: 15m, alertname: ZmeshMembersMissing, exp_alerts: [] }
      - eval_time: 22m
        alertname: ZmeshMembersMissing
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: members that have not returned after a restart of all nodes: 1"
              description: "The mesh was larger within the last hour, and no running node knows these members. Start them again."
              runbook_url: "http://a/runbook#zmeshmembersmissing"

  - interval: 15s
    name: a node of another cluster tries to join
    input_series:
      - { series: 'zmesh_joins_refused_total{cluster="m", node="a", instance="a", reason="cluster"}', values: "0x4 0+1x16 16x40" }
    alert_rule_test:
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
    name: settings differ during a rolling update, and permanently
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x100" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x100" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x100" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x100" }
      - { series: 'zmesh_finding{cluster="m", node="b", instance="b", finding="member_dead", level="critical"}', values: "0x100" }
      - { series: 'zmesh_config_hash{cluster="m", node="a", instance="a"}', values: "1x100" }
      - { series: 'zmesh_config_hash{cluster="m", node="b", instance="b"}', values: "2x20 1x20 2x60" }
    alert_rule_test:
      - { eval_time: 9m, alertname: ZmeshConfigDrift, exp_alerts: [] }
      - eval_time: 24m
        alertname: ZmeshConfigDrift
        exp_alerts:
          - exp_labels: { severity: ticket, cause: hash, cluster: m }
            exp_annotations:
              summary: "cluster m: nodes have 2 different configurations"
              description: "Their limits or queues have differed for 10 minutes, which is longer than a rolling update takes. Compare the output of `zmesh node --print-config` on each host."
              runbook_url: "http://a/runbook#zmeshconfigdrift"

  - interval: 15s
    name: nodes know themselves that their settings differ
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x50" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x50" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x50" }
      - { series: 'up{job="zmesh", instance="b"}', values: "1x50" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x50" }
      - { series: 'zmesh_finding{cluster="m", node="b", instance="b", finding="member_dead", level="critical"}', values: "0x50" }
      - { series: 'zmesh_config_hash{cluster="m", node="a", instance="a"}', values: "1x50" }
      - { series: 'zmesh_config_hash{cluster="m", node="b", instance="b"}', values: "2x50" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="settings_differ", level="warning"}', values: "1x50" }
    promql_expr_test:
      - { expr: *ever, eval_time: 12m, exp_samples: [ { labels: '{alertname="ZmeshConfigDrift", severity="ticket"}', value: 1 } ] }

  - interval: 15s
    name: a program asks for a mistyped service all the time
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x40" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x40" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x40" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="service_unknown", level="minor", subject="biling"}', values: "1x40" }
      - { series: 'zmesh_requests_total{cluster="m", node="a", instance="a", outcome="no_worker"}', values: "0+100x40" }
    promql_expr_test:
      - { expr: *ever, eval_time: 10m, exp_samples: [ { labels: '{alertname="ZmeshServiceUnknown", severity="ticket", subject="biling"}', value: 1 } ] }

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
    name: last values are evicted for a minute
    input_series:
      - { series: 'zmesh_kept_evicted_total{cluster="m", node="a", instance="a"}', values: "2x20 6x64" }
      - { series: 'zmesh_kept_evicted_total{cluster="m", node="b", instance="b"}', values: "0x80" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshValuesEvicted, exp_alerts: [] }
      - eval_time: 8m
        alertname: ZmeshValuesEvicted
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, node: a }
            exp_annotations:
              summary: "a: topics that lost their last values: 4"
              description: "Within the last 5 minutes, the last values of all topics exceeded `kept-size`. New subscribers do not receive the evicted ones. Raise `kept-size`, or set `keep-for`."
              runbook_url: "docs/runbook.md#zmeshvaluesevicted"
      - { eval_time: 15m, alertname: ZmeshValuesEvicted, exp_alerts: [] }

  - interval: 15s
    name: tasks become dead letters, and remain
    input_series:
      - { series: 'zmesh_tasks_ended_total{cluster="m", node="a", instance="a", outcome="dead"}', values: "2x20 6x64" }
      - { series: 'zmesh_tasks_ended_total{cluster="m", node="a", instance="a", outcome="done"}', values: "0+100x80" }
      - { series: 'zmesh_tasks{cluster="m", node="a", instance="a", state="dead"}', values: "2x20 6x64" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshTasksDead, exp_alerts: [] }
      - eval_time: 8m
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
      - { series: 'zmesh_tasks_ended_total{cluster="m", node="a", instance="a", outcome="unclaimed"}', values: "2x20 6x64" }
      - { series: 'zmesh_tasks_ended_total{cluster="m", node="a", instance="a", outcome="done"}', values: "0+100x80" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ZmeshGroupDrops, exp_alerts: [] }
      - eval_time: 8m
        alertname: ZmeshGroupDrops
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m }
            exp_annotations:
              summary: "cluster m: messages that groups did not get: 4"
              description: "A group's queue was full, or the group had no consumer for too long. The messages were dropped within the last 5 minutes. Start more consumers: `zmesh queues` shows the groups as `$group.GROUP PREFIX`."
              runbook_url: "docs/runbook.md#zmeshgroupdrops"
      - { eval_time: 15m, alertname: ZmeshGroupDrops, exp_alerts: [] }

  - interval: 1m
    name: work queues grow, grow slowly, or take a batch, and one is scraped without the password
    input_series:
      - { series: 'zmesh_work_queue_usage_ratio{cluster="m", node="a", instance="a", queue="grows"}', values: "0+0.015625x32" }
      - { series: 'zmesh_work_queue_usage_ratio{cluster="m", node="a", instance="a", queue="slow"}', values: "0.5+0.001x32" }
      - { series: 'zmesh_work_queue_usage_ratio{cluster="m", node="a", instance="a", queue="batch"}', values: "0x9 0.8-0.01x22" }
      - { series: 'zmesh_work_queues_usage_ratio{cluster="m", node="a", instance="a"}', values: "0+0.015625x32" }
      - { series: 'zmesh_work_queues_usage_ratio{cluster="m", node="b", instance="b"}', values: "0+0.015625x32" }
    alert_rule_test:
      - { eval_time: 4m, alertname: ZmeshQueueFillingUp, exp_alerts: [] }
      - eval_time: 16m
        alertname: ZmeshQueueFillingUp
        exp_alerts:
          - exp_labels: { severity: ticket, cause: forecast, cluster: m, node: a, instance: a, queue: grows }
            exp_annotations:
              summary: "work queue grows is filling up: 25%"
              description: "At the growth of the last 10 minutes, it is full within an hour. Then its pushers wait, or a group drops messages. Start more workers."
              runbook_url: "docs/runbook.md#zmeshqueuefillingup"
          - exp_labels: { severity: ticket, cause: forecast, cluster: m, node: b, instance: b }
            exp_annotations:
              summary: "a work queue of b is filling up: 25%"
              description: "At the growth of the last 10 minutes, it is full within an hour. Then its pushers wait, or a group drops messages. Start more workers."
              runbook_url: "docs/runbook.md#zmeshqueuefillingup"

  - interval: 1m
    name: a work queue, last values and a disk fill up until they are findings
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x52" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x52" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead", level="critical"}', values: "0x52" }
      - { series: 'zmesh_work_queue_usage_ratio{cluster="m", node="a", instance="a", queue="jobs"}', values: "0+0.03125x32 1x20" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="queue_full", level="minor", subject="jobs"}', values: "_x32 1x20" }
      - { series: 'zmesh_kept_bytes{cluster="m", node="a", instance="a"}', values: "580+10x52" }
      - { series: 'zmesh_kept_limit_bytes{cluster="m", node="a", instance="a"}', values: "1000x52" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="values_nearly_full", level="minor"}', values: "0x31 1x20" }
      - { series: 'zmesh_disk_free_bytes{cluster="m", node="a", instance="a"}', values: "96000000-1000000x52" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="disk_nearly_full", level="warning"}', values: "0x31 1x20" }
    promql_expr_test:
      - expr: *now
        eval_time: 36m
        exp_samples:
          - { labels: '{alertname="ZmeshQueueFillingUp", severity="ticket", cause="forecast", instance="a"}', value: 1 }
          - { labels: '{alertname="ZmeshValuesFillingUp", severity="ticket", cause="forecast", instance="a"}', value: 1 }
          - { labels: '{alertname="ZmeshDiskFillingUp", severity="ticket", cause="forecast", instance="a"}', value: 1 }
      - expr: *now
        eval_time: 44m
        exp_samples:
          - { labels: '{alertname="ZmeshQueueFillingUp", severity="ticket", subject="jobs"}', value: 1 }
          - { labels: '{alertname="ZmeshValuesFillingUp", severity="ticket", instance="a"}', value: 1 }
          - { labels: '{alertname="ZmeshDiskFillingUp", severity="ticket", instance="a"}', value: 1 }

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
          - exp_labels: { severity: ticket, cause: forecast, cluster: m, node: a }
            exp_annotations:
              summary: "a: last values are filling their memory: 35%"
              description: "At the growth of the last 30 minutes, they exceed `kept-size` within 4 hours, and some are then evicted. Raise `kept-size`, or set `keep-for`."
              runbook_url: "docs/runbook.md#zmeshvaluesfillingup"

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
          - exp_labels: { severity: ticket, cause: forecast, cluster: m, node: a, instance: a }
            exp_annotations:
              summary: "a: its disk is filling up: 2GiB free"
              description: "At the growth of the last 30 minutes, it is full within 4 hours. Then pushers wait. Free some space, or start more workers."
              runbook_url: "docs/runbook.md#zmeshdiskfillingup"
      - { eval_time: 55m, alertname: ZmeshDiskFillingUp, exp_alerts: [] }

  - interval: 1m
    name: tasks and values would not fit after the loss of a node, or would
    input_series:
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="m", node="a", instance="a"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="m", node="a", instance="a"}', values: "80x12" }
      - { series: 'zmesh_tasks_budget_bytes{cluster="m", node="a", instance="a"}', values: "100x12" }
      - { series: 'zmesh_kept_bytes{cluster="m", node="a", instance="a"}', values: "80x12" }
      - { series: 'zmesh_kept_limit_bytes{cluster="m", node="a", instance="a"}', values: "100x12" }
      - { series: 'zmesh_ready{cluster="m", node="b", instance="b"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="m", node="b", instance="b"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="m", node="b", instance="b"}', values: "60x12" }
      - { series: 'zmesh_tasks_budget_bytes{cluster="m", node="b", instance="b"}', values: "100x12" }
      - { series: 'zmesh_kept_bytes{cluster="m", node="b", instance="b"}', values: "80x12" }
      - { series: 'zmesh_kept_limit_bytes{cluster="m", node="b", instance="b"}', values: "100x12" }
      - { series: 'zmesh_ready{cluster="m", node="c", instance="c"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="m", node="c", instance="c"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="m", node="c", instance="c"}', values: "0x12" }
      - { series: 'zmesh_tasks_budget_bytes{cluster="m", node="c", instance="c"}', values: "100x12" }
      - { series: 'zmesh_kept_bytes{cluster="m", node="c", instance="c"}', values: "80x12" }
      - { series: 'zmesh_kept_limit_bytes{cluster="m", node="c", instance="c"}', values: "100x12" }
      # The fullest owner does not take over its own tasks. Each of two owners has all values already.
      - { series: 'zmesh_ready{cluster="two", node="d", instance="d"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="two", node="d", instance="d"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="two", node="d", instance="d"}', values: "80x12" }
      - { series: 'zmesh_tasks_budget_bytes{cluster="two", node="d", instance="d"}', values: "100x12" }
      - { series: 'zmesh_kept_bytes{cluster="two", node="d", instance="d"}', values: "80x12" }
      - { series: 'zmesh_kept_limit_bytes{cluster="two", node="d", instance="d"}', values: "100x12" }
      - { series: 'zmesh_ready{cluster="two", node="e", instance="e"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="two", node="e", instance="e"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="two", node="e", instance="e"}', values: "10x12" }
      - { series: 'zmesh_tasks_budget_bytes{cluster="two", node="e", instance="e"}', values: "100x12" }
      - { series: 'zmesh_kept_bytes{cluster="two", node="e", instance="e"}', values: "80x12" }
      - { series: 'zmesh_kept_limit_bytes{cluster="two", node="e", instance="e"}', values: "100x12" }
      - { series: 'zmesh_ready{cluster="two", node="s", instance="s"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="two", node="s", instance="s"}', values: "0x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="two", node="s", instance="s"}', values: "0x12" }
      - { series: 'zmesh_tasks_budget_bytes{cluster="two", node="s", instance="s"}', values: "100x12" }
      - { series: 'zmesh_kept_bytes{cluster="two", node="s", instance="s"}', values: "0x12" }
      - { series: 'zmesh_kept_limit_bytes{cluster="two", node="s", instance="s"}', values: "100x12" }
      - { series: 'zmesh_ready{cluster="lone", node="f", instance="f"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="lone", node="f", instance="f"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="lone", node="f", instance="f"}', values: "80x12" }
      - { series: 'zmesh_tasks_budget_bytes{cluster="lone", node="f", instance="f"}', values: "100x12" }
      - { series: 'zmesh_kept_bytes{cluster="lone", node="f", instance="f"}', values: "80x12" }
      - { series: 'zmesh_kept_limit_bytes{cluster="lone", node="f", instance="f"}', values: "100x12" }
      # The disk of k cannot take the tasks of i.
      - { series: 'zmesh_ready{cluster="disks", node="i", instance="i"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="disks", node="i", instance="i"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="disks", node="i", instance="i"}', values: "50x12" }
      - { series: 'zmesh_kept_bytes{cluster="disks", node="i", instance="i"}', values: "0x12" }
      - { series: 'zmesh_disk_free_bytes{cluster="disks", node="i", instance="i"}', values: "1000x12" }
      - { series: 'zmesh_disk_file_bytes{cluster="disks", node="i", instance="i"}', values: "10x12" }
      - { series: 'zmesh_ready{cluster="disks", node="j", instance="j"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="disks", node="j", instance="j"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="disks", node="j", instance="j"}', values: "0x12" }
      - { series: 'zmesh_kept_bytes{cluster="disks", node="j", instance="j"}', values: "0x12" }
      - { series: 'zmesh_disk_free_bytes{cluster="disks", node="j", instance="j"}', values: "1000x12" }
      - { series: 'zmesh_disk_file_bytes{cluster="disks", node="j", instance="j"}', values: "10x12" }
      - { series: 'zmesh_ready{cluster="disks", node="k", instance="k"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="disks", node="k", instance="k"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="disks", node="k", instance="k"}', values: "0x12" }
      - { series: 'zmesh_kept_bytes{cluster="disks", node="k", instance="k"}', values: "0x12" }
      - { series: 'zmesh_disk_free_bytes{cluster="disks", node="k", instance="k"}', values: "70x12" }
      - { series: 'zmesh_disk_file_bytes{cluster="disks", node="k", instance="k"}', values: "10x12" }
      # This mesh lacks room already.
      - { series: 'zmesh_ready{cluster="over", node="g", instance="g"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="over", node="g", instance="g"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="over", node="g", instance="g"}', values: "120x12" }
      - { series: 'zmesh_tasks_budget_bytes{cluster="over", node="g", instance="g"}', values: "100x12" }
      - { series: 'zmesh_ready{cluster="over", node="h", instance="h"}', values: "1x12" }
      - { series: 'zmesh_partitions_owned{cluster="over", node="h", instance="h"}', values: "1x12" }
      - { series: 'zmesh_tasks_open_bytes{cluster="over", node="h", instance="h"}', values: "50x12" }
      - { series: 'zmesh_tasks_budget_bytes{cluster="over", node="h", instance="h"}', values: "100x12" }
      - { series: 'zmesh_finding{cluster="over", node="g", instance="g", finding="tasks_over_budget", level="warning"}', values: "1x12" }
    alert_rule_test:
      - { eval_time: 9m, alertname: ZmeshNoRoomAfterLoss, exp_alerts: [] }
      - eval_time: 11m
        alertname: ZmeshNoRoomAfterLoss
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, setting: tasks-budget }
            exp_annotations:
              summary: "cluster m: after the loss of a node, another would need 110% of its tasks-budget"
              description: "The other nodes lack the room for its tasks or last values. Raise `tasks-budget` on all nodes, or add a node."
              runbook_url: "docs/runbook.md#zmeshnoroomafterloss"
          - exp_labels: { severity: ticket, cluster: disks, setting: data-dir }
            exp_annotations:
              summary: "cluster disks: after the loss of a node, another would need 125% of its data-dir"
              description: "The other nodes lack the room for its tasks or last values. Enlarge their disks, or add a node."
              runbook_url: "docs/runbook.md#zmeshnoroomafterloss"
          - exp_labels: { severity: ticket, cluster: m, setting: kept-size }
            exp_annotations:
              summary: "cluster m: after the loss of a node, another would need 120% of its kept-size"
              description: "The other nodes lack the room for its tasks or last values. Raise `kept-size` on all nodes, or add a node."
              runbook_url: "docs/runbook.md#zmeshnoroomafterloss"

  - interval: 1m
    name: two meshes with one cluster and a job each are no split, and suppress no page
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x16" }
      - { series: 'zmesh_ready{job="zmesh", cluster="m", node="a", instance="a"}', values: "1x16" }
      - { series: 'zmesh_finding{job="zmesh", cluster="m", node="a", instance="a", finding="member_dead"}', values: "0x16" }
      - { series: 'zmesh_view_hash{job="zmesh", cluster="m", node="a", instance="a"}', values: "7x16" }
      - { series: 'zmesh_config_hash{job="zmesh", cluster="m", node="a", instance="a"}', values: "7x16" }
      - { series: 'up{job="zmesh-staging", instance="x"}', values: "1x16" }
      - { series: 'zmesh_ready{job="zmesh-staging", cluster="m", node="x", instance="x"}', values: "1x16" }
      - { series: 'zmesh_finding{job="zmesh-staging", cluster="m", node="x", instance="x", finding="member_dead"}', values: "0x16" }
      - { series: 'zmesh_view_hash{job="zmesh-staging", cluster="m", node="x", instance="x"}', values: "8x16" }
      - { series: 'zmesh_config_hash{job="zmesh-staging", cluster="m", node="x", instance="x"}', values: "8x16" }
      - { series: 'zmesh_finding{job="zmesh", cluster="m", node="a", instance="a", finding="acks_wait"}', values: "0x12 1x3" }
    promql_expr_test:
      - { expr: *ever, eval_time: 16m, exp_samples: [ { labels: '{alertname="ZmeshAcksWait", severity="page", instance="a"}', value: 1 } ] }

  - interval: 1m
    name: two findings alternate, while one that only comes and goes is harmless
    input_series:
      - { series: 'up{job="zmesh", instance="a"}', values: "1x17" }
      - { series: 'zmesh_ready{cluster="m", node="a", instance="a"}', values: "1x17" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="member_dead"}', values: "0x17" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="queue_behind", subject="mails"}', values: "1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="queue_without_workers", subject="mails"}', values: "0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="queue_without_workers", subject="cron"}', values: "1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="service_down", subject="risk"}', values: "0x7 1 0 1 0 1 0 1 0 1 0" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="requests_fail", subject="risk"}', values: "0x7 0 1 0 1 0 1 0 1 0 1" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="link_down"}', values: "1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0" }
      - { series: 'zmesh_finding{cluster="m", node="a", instance="a", finding="link_relayed"}', values: "0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1" }
    alert_rule_test:
      - eval_time: 7m
        alertname: ZmeshFindingsAlternate
        exp_alerts:
          - exp_labels: { severity: ticket, cluster: m, subject: mails, queue: mails }
            exp_annotations:
              summary: "cluster m: mails has one finding after another"
              description: "Its tasks or requests wait or fail, while its workers come and go. `zmesh check` shows the current finding."
              runbook_url: "http://a/runbook#zmeshfindingsalternate"
    promql_expr_test:
      - expr: *ever
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="ZmeshFindingsAlternate", severity="ticket", subject="mails"}', value: 1 }
          - { labels: '{alertname="ZmeshFindingsAlternate", severity="ticket", subject="risk"}', value: 1 }
          - { labels: '{alertname="ZmeshFindingsAlternate", severity="ticket", cause="node"}', value: 1 }

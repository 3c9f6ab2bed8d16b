# Each alert has a section in docs/runbook.md. `runbook_url` links to it at a live node, which serves the page.
# `page` needs immediate attention, `ticket` does not.
# The rules need recording.yml, a scrape every 5 to 15 s (at 60 s, they miss short drains, and ZmeshViewsDisagree can
# fire when members change), and a job whose name begins with `zmesh`. For another name, change `job=~"zmesh.*"` in both files.
# They need Prometheus 2.42 or later. Scrape all nodes of a mesh in one job. Meshes with the same `cluster` need a job each.
#
# A state that a node can know is a finding, and its alert is generated at the end of this file. The rules above that
# need a silent node, several nodes, or history. One that shares its name with a generated alert has the label `cause`,
# and yields to the finding. `zmesh_finding` leaves muted findings out, so only these rules need `zmesh_finding_muted`.
groups:
  - name: zmesh-silent-nodes
    rules:
      # A member that the mesh reports as dead has ZmeshMemberDead instead. Targets that have never responded have
      # no name, so they count as the members that died before Prometheus saw them, if there are as many. `edge` is
      # not compared, because it can change after the node's last response. DNS discovery takes up to 30 s to remove
      # a node that an upgrade has replaced.
      - alert: ZmeshNodeDown
        expr: |
          up{job=~"zmesh.*"} == 0
          unless on (instance) (zmesh:node_last_seen and on (job, cluster, node) zmesh:member_dead)
          unless on (instance) (
            (up unless on (instance) zmesh:node_last_seen)
            and on () count(up{job=~"zmesh.*"} == 0 unless on (instance) zmesh:node_last_seen)
              <= count(zmesh:member_dead unless on (job, cluster, node) zmesh:node_last_seen)
          )
          and on () up{job=~"zmesh.*"} == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "node at {{ $labels.instance }} does not respond to Prometheus"
          description: "Prometheus has had no response from {{ $labels.instance }}{{ with printf `zmesh:node_last_seen{instance='%s'}` $labels.instance | query }}, {{ . | first | label `node` }} of cluster {{ . | first | label `cluster` }},{{ end }} for a minute. It was stopped, only Prometheus cannot reach it, or no other node can report its death. `zmesh members` at another node shows which."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnodedown'
      - alert: ZmeshNoNodes
        expr: absent(up{job=~"zmesh.*"} == 1)
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "no node responds to Prometheus"
          description: "Either all nodes of all clusters are down, or Prometheus has no targets: see Status > Targets in Prometheus. No other alert of zmesh can fire now."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnonodes'
      # Discovery drops a node that has died, so no `up` is 0. The first half is for a whole mesh; a hub reports its
      # edges itself. The second is for nodes of 0.2.0, which only count their dead members. If more of them own data
      # than any of them sees, the network between them is interrupted: ZmeshViewsDisagree.
      - alert: ZmeshNodeLost
        expr: |
          (
            count by (job, cluster) (
              last_over_time(zmesh:node_info{edge=""}[1h])
              unless on (instance) zmesh:node_last_seen
              unless on (job, cluster, node) zmesh:node_last_seen
            )
            unless on (job, cluster) zmesh:node_last_seen{edge=""}
            # Earlier rules have recorded their series without `job`.
            unless on (job, cluster) group by (cluster) (zmesh:node_last_seen{edge=""})
            and on () up{job=~"zmesh.*"} == 1
          ) or (
            zmesh:members_missing > 0
            unless on (job, cluster) zmesh_finding{finding="member_dead"}
            unless on (job, cluster) (zmesh:node_last_seen and on (instance) up == 0)
            unless on (job, cluster) count by (job, cluster) (zmesh_ready == 1 unless zmesh_partitions_owned == 0) > max by (job, cluster) (zmesh_view_members)
          )
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: lost nodes that Prometheus no longer scrapes: {{ $value }}"
          description: "Service discovery no longer lists them, and no node names them in a finding: the whole mesh is gone, or its nodes export no findings. Start them again."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnodelost'
      # A node exports a series for each finding, also while it has none.
      - alert: ZmeshFindingsMissing
        expr: count by (job, cluster) (zmesh_ready unless on (job, cluster, node, instance) zmesh_finding{finding="member_dead"})
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: nodes that export no findings: {{ $value }}"
          description: "Most alerts cannot fire for them. Upgrade these nodes, or let Prometheus keep the metric `zmesh_finding`."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshfindingsmissing'

  - name: zmesh-membership
    rules:
      # The view of a new node counts from its first scrape, and may be outdated until the next one.
      - alert: ZmeshViewsDisagree
        expr: zmesh:views > 1
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}{{ with $labels.edge }}, edge {{ . }}{{ end }}: nodes disagree about the members: {{ $value }} different views"
          description: "The network between nodes is interrupted, perhaps in one direction only, and each side continues alone. Compare `zmesh members` at several nodes, and repair the network."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshviewsdisagree'
      # No process is older than five minutes, none has seen another one leave, and before, there were several. In
      # a rolling restart, a node can be gone for one scrape before the others report that it has left.
      - alert: ZmeshAllRestarted
        expr: |
          max by (job, cluster, edge) ((time() - process_start_time_seconds) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info) < 300
          and max by (job, cluster, edge) (zmesh_gossip_leaves_total * on (job, cluster, node, instance) group_left (edge) zmesh:node_info) == 0
          and max by (job, cluster, edge) (last_over_time(zmesh:members_alive[1h] offset 5m)) > 1
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}{{ with $labels.edge }}, edge {{ . }}{{ end }}: all nodes stopped at the same time, and have restarted"
          description: "Queued messages are lost. So are tasks and last values, unless the nodes have a `data-dir`. The logs and hosts show why the nodes stopped."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshallrestarted'
      # After a restart of all nodes, none reports the absent ones as dead. The sum has every member that a node knows,
      # or has seen die and then forgotten. A target that is still listed has ZmeshNodeDown instead.
      - alert: ZmeshMembersMissing
        expr: |
          max by (job, cluster, edge) (max_over_time(zmesh:members_alive[1h]))
          - max by (job, cluster, edge) (
            (sum without (state) (zmesh_members) + zmesh_gossip_deaths_total)
            * on (job, cluster, node, instance) group_left (edge) zmesh:node_info
          ) > 0
          and on (job, cluster, edge) last_over_time(ALERTS{alertname="ZmeshAllRestarted", alertstate="firing"}[1h])
          unless on (job, cluster, edge) (zmesh:node_last_seen and on (instance) up == 0)
          unless on (job, cluster, edge) zmesh:views > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}{{ with $labels.edge }}, edge {{ . }}{{ end }}: members that have not returned after a restart of all nodes: {{ $value }}"
          description: "The mesh was larger within the last hour, and no running node knows these members. Start them again."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmembersmissing'
      - alert: ZmeshJoinsRefused
        expr: sum by (job, cluster, node, reason) (increase(zmesh_joins_refused_total[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: refused joins, because of a different {{ $labels.reason }}"
          description: "Refused within 5 minutes: {{ $value | humanize }}. A node was started with wrong settings, or with a seed of another mesh. Its log shows both values."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshjoinsrefused'
      - alert: ZmeshSuspicionStorm
        expr: sum by (job, cluster) (rate(zmesh_gossip_suspicions_total[2m])) > on (job, cluster) 0.2 * max by (job, cluster) (zmesh_view_members)
        for: 30s
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: suspected members per second: {{ $value | humanize }}"
          description: "Members repeatedly respond too late to probes: the network loses packets, or hosts are overloaded. The dashboard Gossip shows at which nodes probes fail."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshsuspicionstorm'
      - alert: ZmeshOwnershipFlapping
        # A rolling restart changes the view twice for each member. A few more changes are normal, too.
        expr: |
          max by (job, cluster) (increase(zmesh_view_changes_total[10m]) > 6 + 2 * zmesh_view_members)
          or max by (job, cluster) (increase(zmesh_gossip_flaps_total[10m])) > 4
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: members join and leave repeatedly: {{ $value | printf \"%.0f\" }} changes within 10 minutes"
          description: "Each time, partitions move to other owners, which delays requests and tasks. The log names the members."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshownershipflapping'
      - alert: ZmeshNodeRestarts
        expr: sum by (job, cluster, node) (changes(process_start_time_seconds{job=~"zmesh.*"}[10m])) > 2
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} has restarted {{ $value }} times within 10 minutes"
          description: "It stops repeatedly, and its service manager restarts it. The last lines of its log show why it stops."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnoderestarts'
      - alert: ZmeshGossipStarved
        expr: histogram_quantile(0.9, sum by (job, cluster, node, le) (rate(zmesh_gossip_lag_seconds_bucket[2m]))) > 0.1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: the gossip thread is delayed by {{ $value | humanizeDuration }}"
          description: "It gets processor time too late, because its host is overloaded or paused. After a delay of one second, other nodes suspect this one."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshgossipstarved'
      # A node without descriptors retries ten times a second. A single failure is not worth a page.
      - alert: ZmeshNoDescriptors
        expr: sum by (job, cluster, node) (increase(zmesh_descriptor_shortages_total[2m])) > 10
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} has no free file descriptors"
          description: "It accepts no new connections, from clients or from other nodes. Raise its limit of open files, for example with `LimitNOFILE=` of systemd, and restart it."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnodescriptors'
      # Nodes exchange only some of their settings.
      - alert: ZmeshConfigDrift
        expr: |
          count by (job, cluster, edge) (count_values by (job, cluster, edge) ("settings", max by (job, cluster, edge, node) (
            zmesh_config_hash * on (job, cluster, node, instance) group_left (edge) zmesh:node_info
          ))) > 1
          unless on (job, cluster, edge) (zmesh:node_info and on (job, cluster, node, instance) zmesh_finding{finding="settings_differ"} > 0)
          unless on (job, cluster, edge) (zmesh:node_info and on (instance) (zmesh_finding_muted{finding="settings_differ"} > 0 or zmesh_finding_muted{finding="settings_differ", subject="*"}))
        for: 10m
        labels: { severity: ticket, cause: hash }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}{{ with $labels.edge }}, edge {{ . }}{{ end }}: nodes have {{ $value }} different configurations"
          description: "Their limits or queues have differed for 10 minutes, which is longer than a rolling update takes. Compare the output of `zmesh node --print-config` on each host."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshconfigdrift'

  - name: zmesh-traffic
    rules:
      # Messages for the clients of a dead member belong to its alert, which fires within this minute.
      - alert: ZmeshDrops
        expr: |
          sum by (job, cluster, node, reason, place) (
            increase(zmesh_messages_dropped_total{reason!="subscriber_gone"}[2m])
            unless (
              zmesh_messages_dropped_total{reason="unreachable"}
              and on (job, cluster) last_over_time(ALERTS{alertname="ZmeshMemberDead", alertstate="firing"}[3m])
            )
            unless (
              zmesh_messages_dropped_total{reason=~"unreachable|passed_over|interest_unknown"}
              and on (instance, reason) (
                label_replace(zmesh_finding_muted{finding="messages_lost"}, "reason", "$1", "subject", "(.+)")
                or zmesh_messages_dropped_total and on (instance) zmesh_finding_muted{finding="messages_lost", subject="*"}
              )
            )
            unless (
              zmesh_messages_dropped_total{reason!~"unreachable|passed_over|interest_unknown"}
              and on (instance, reason) (
                label_replace(zmesh_finding_muted{finding="messages_dropped"}, "reason", "$1", "subject", "(.+)")
                or zmesh_messages_dropped_total and on (instance) zmesh_finding_muted{finding="messages_dropped", subject="*"}
              )
            )
          ) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: dropped messages ({{ $labels.reason }}): {{ $value | humanize }}"
          description: "Dropped within the last 2 minutes, at the {{ $labels.place }}. The runbook explains each reason, and what to do."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdrops'
      # With the policy `disconnect`, no subscriber stays slow, but each disconnected one loses messages.
      - alert: ZmeshSlowConsumer
        expr: |
          sum by (job, cluster, node) (increase(zmesh_slow_consumers_total{action="disconnect"}[2m])) > 0
          unless on (job, cluster, node) zmesh_finding{finding="subscriber_slow"} > 0
          unless on (job, cluster, node) zmesh_finding_muted{finding="subscriber_slow"}
        for: 15s
        labels: { severity: ticket, cause: disconnects }
        annotations:
          summary: "{{ $labels.node }}: slow subscribers that were disconnected: {{ $value | humanize }}"
          description: "Their buffers were full within the last 2 minutes. The log names them. Check whether these programs are stuck or too slow."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshslowconsumer'
      - alert: ZmeshLatencyHigh
        expr: zmesh:message_done_seconds:p99 > 1
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: p99 latency is {{ $value | humanizeDuration }}"
          description: "One message in a hundred takes longer to reach the nodes of all its subscribers. The dashboard Messages shows the cause."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshlatencyhigh'
      - alert: ZmeshMessagesUnexplained
        expr: zmesh:messages_unexplained != 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: messages that the counters do not explain: {{ $value }}"
          description: "The number of incoming messages differs from the sum of delivered, dropped and waiting ones. This is a bug in zmesh. Please report it with the `/metrics` page of each node."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmessagesunexplained'
      - alert: ZmeshValuesEvicted
        expr: sum by (job, cluster, node) (increase(zmesh_kept_evicted_total[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: topics that lost their last values: {{ $value | humanize }}"
          description: "Within the last 5 minutes, the last values of all topics exceeded `kept-size`. New subscribers do not receive the evicted ones. Raise `kept-size`, or set `keep-for`."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshvaluesevicted'
      - alert: ZmeshTasksDead
        expr: sum by (job, cluster) (increase(zmesh_tasks_ended_total{outcome="dead"}[5m]) unless on (instance) zmesh_finding_muted{finding="tasks_died"}) > 0
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: new dead letters: {{ $value | printf \"%.0f\" }}"
          description: "These tasks failed too often within the last 5 minutes, and are no longer delivered. `zmesh queue dead QUEUE` lists them, and `zmesh queue retry QUEUE` delivers them again."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshtasksdead'
      - alert: ZmeshGroupDrops
        expr: sum by (job, cluster) (increase(zmesh_tasks_ended_total{outcome="unclaimed"}[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: messages that groups did not get: {{ $value | humanize }}"
          description: "A group's queue was full, or the group had no consumer for too long. The messages were dropped within the last 5 minutes. Start more consumers: `zmesh queues` shows the groups as `$group.GROUP PREFIX`."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshgroupdrops'
      # Each change between two findings restarts the `for` of their alerts. A worker that keeps crashing causes this.
      # With `for` instead of the offsets, boards would show this alert as pending after each short outage.
      - alert: ZmeshFindingsAlternate
        expr: |
          zmesh:findings_alternating and zmesh:findings_alternating offset 1m and zmesh:findings_alternating offset 2m
          and zmesh:findings_alternating offset 3m and zmesh:findings_alternating offset 4m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: {{ or $labels.subject `a work queue or service` }} has one finding after another"
          description: "Its tasks or requests wait or fail, while its workers come and go. `zmesh check` shows the current finding."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshfindingsalternate'
      - alert: ZmeshFindingsAlternate
        expr: |
          count by (job, cluster, edge, node, subject) (last_over_time(ALERTS{finding=~"link_(down|relayed)|member_(suspect|unreachable|flapping)|values_(nearly_full|over_limit)|uplink_(offline|behind)", alertstate="pending"}[15m])) > 1
          and on (job, cluster, edge, node, subject) ALERTS{finding=~"link_(down|relayed)|member_(suspect|unreachable|flapping)|values_(nearly_full|over_limit)|uplink_(offline|behind)", alertstate="pending"}
          unless on (job, cluster, edge, node, subject) ALERTS{finding=~"link_(down|relayed)|member_(suspect|unreachable|flapping)|values_(nearly_full|over_limit)|uplink_(offline|behind)", alertstate="firing"}
        for: 15m
        labels: { severity: ticket, cause: node }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: {{ or $labels.node $labels.subject }} has one finding after another"
          description: "Its links, its uplink or its memory for last values have been in trouble for 15 minutes. `zmesh check` shows the current finding."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshfindingsalternate'

  # A forecast ends when its finding begins, but keeps firing for as long as the finding's alert is pending.
  - name: zmesh-forecasts
    rules:
      # A queue that was filled at once is no concern if it shrinks.
      - alert: ZmeshQueueFillingUp
        expr: |
          zmesh:work_queue_usage:ratio > 0.1
          and predict_linear(zmesh:work_queue_usage:ratio[10m], 3600) > 1
          and deriv(zmesh:work_queue_usage:ratio[2m]) > 0
          unless on (job, cluster, node, queue) label_replace(zmesh_finding{finding="queue_full"} > 0, "queue", "$1", "subject", "(.+)")
          unless on (job, cluster, node, queue) label_replace(zmesh_finding_muted{finding="queue_full"}, "queue", "$1", "subject", "(.+)")
          unless on (job, cluster, node) zmesh_finding_muted{finding="queue_full", subject="*"}
        for: 5m
        keep_firing_for: 5m
        labels: { severity: ticket, cause: forecast }
        annotations:
          summary: "{{ with $labels.queue }}work queue {{ . }}{{ else }}a work queue of {{ $labels.node }}{{ end }} is filling up: {{ $value | humanizePercentage }}"
          description: "At the growth of the last 10 minutes, it is full within an hour. Then its pushers wait, or a group drops messages. Start more workers."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueuefillingup'
      - alert: ZmeshValuesFillingUp
        expr: |
          zmesh_kept_bytes / zmesh_kept_limit_bytes > 0.25
          and predict_linear(zmesh_kept_bytes[30m], 4 * 3600) > zmesh_kept_limit_bytes
          and deriv(zmesh_kept_bytes[5m]) > 0
          unless on (job, cluster, node) zmesh_finding{finding=~"values_nearly_full|values_over_limit"} > 0
          unless on (job, cluster, node) zmesh_finding_muted{finding=~"values_nearly_full|values_over_limit"}
        for: 10m
        keep_firing_for: 10m
        labels: { severity: ticket, cause: forecast }
        annotations:
          summary: "{{ $labels.node }}: last values are filling their memory: {{ $value | humanizePercentage }}"
          description: "At the growth of the last 30 minutes, they exceed `kept-size` within 4 hours, and some are then evicted. Raise `kept-size`, or set `keep-for`."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshvaluesfillingup'
      - alert: ZmeshDiskFillingUp
        expr: |
          zmesh_disk_free_bytes
          and predict_linear(zmesh_disk_free_bytes[30m], 4 * 3600) < 0
          and deriv(zmesh_disk_free_bytes[5m]) < 0
          unless on (job, cluster, node) zmesh_finding{finding="disk_nearly_full"} > 0
          unless on (job, cluster, node) zmesh_finding_muted{finding="disk_nearly_full"}
        for: 10m
        keep_firing_for: 10m
        labels: { severity: ticket, cause: forecast }
        annotations:
          summary: "{{ $labels.node }}: its disk is filling up: {{ $value | humanize1024 }}B free"
          description: "At the growth of the last 30 minutes, it is full within 4 hours. Then pushers wait. Free some space, or start more workers."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdiskfillingup'
      # A node that lacks room already has an alert of its own.
      - alert: ZmeshNoRoomAfterLoss
        expr: |
          max by (job, cluster, edge, setting) (
            zmesh:owner_bytes:after_loss{setting="tasks-budget"} / ignoring (edge, setting) group_left () zmesh_tasks_budget_bytes
            unless on (job, cluster, node) (zmesh_finding_muted{finding="no_room_after_loss", subject="*"} or label_replace(zmesh_finding_muted{finding="no_room_after_loss"}, "node", "$1", "subject", "(.+)"))
            unless on (job, cluster, edge) (zmesh:node_info and on (job, cluster, node, instance) zmesh_finding{finding="tasks_over_budget"} > 0)
            or
            zmesh:owner_bytes:after_loss{setting="kept-size"} / ignoring (edge, setting) group_left () zmesh_kept_limit_bytes
            unless on (job, cluster, node) (zmesh_finding_muted{finding="no_room_after_loss", subject="*"} or label_replace(zmesh_finding_muted{finding="no_room_after_loss"}, "node", "$1", "subject", "(.+)"))
            unless on (job, cluster, edge) (zmesh:node_info and on (job, cluster, node, instance) zmesh_finding{finding=~"values_nearly_full|values_over_limit"} > 0)
            or
            zmesh:owner_bytes:disk_after_loss / ignoring (edge, setting) group_left () (zmesh_disk_free_bytes + zmesh_disk_file_bytes)
            unless on (job, cluster, node) (zmesh_finding_muted{finding="no_room_after_loss", subject="*"} or label_replace(zmesh_finding_muted{finding="no_room_after_loss"}, "node", "$1", "subject", "(.+)"))
          ) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}{{ with $labels.edge }}, edge {{ . }}{{ end }}: after the loss of a node, another would need {{ $value | humanizePercentage }} of its {{ $labels.setting }}"
          description: "The other nodes lack the room for its tasks or last values. {{ if eq $labels.setting `data-dir` }}Enlarge their disks{{ else }}Raise `{{ $labels.setting }}` on all nodes{{ end }}, or add a node."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnoroomafterloss'

  # Generated from node/src/findings/catalogue by `cargo run -p chaos-tests -- alerts`. Do not edit below.
  - name: zmesh-findings
    rules:
      - alert: ZmeshDataMissing
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="data_missing"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info) unless on (job, cluster, edge) zmesh:views > 1
        for: 1m
        labels: { severity: page, finding: data_missing }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Tasks or last values may be missing{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: bring the members back with their disks. Only if these are gone for good, restore a backup and run `zmesh accept-loss`.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdatamissing'
      - alert: ZmeshMemberDead
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="member_dead"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info) unless on (job, cluster, edge, subject) label_replace(zmesh:node_info and on (job, cluster, node, instance) zmesh_ready == 1, "subject", "$1", "node", "(.+)")
        for: 15s
        labels: { severity: page, finding: member_dead, node: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A member is dead{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start it again, or run `zmesh forget {{ $labels.subject }}` if it is gone for good.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmemberdead'
      - alert: ZmeshDiskFails
        expr: zmesh_finding{finding="disk_failing"} > 0
        labels: { severity: page, finding: disk_failing }
        annotations:
          summary: '{{ $labels.node }}: A disk fails or hangs{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: free some space or repair the disk, or stop the node.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdiskfails'
      - alert: ZmeshNotReady
        expr: zmesh_finding{finding="node_joining"} > 0
        for: 2m
        labels: { severity: ticket, finding: node_joining }
        annotations:
          summary: '{{ $labels.node }}: A node is still joining{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: if this lasts, look at its log and at the load of its host.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnotready'
      - alert: ZmeshNodeAlone
        expr: zmesh_finding{finding="node_alone"} > 0 unless on (job, cluster) zmesh:views > 1
        for: 2m
        labels: { severity: page, finding: node_alone }
        annotations:
          summary: '{{ $labels.node }}: No seed has let a node in{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start its seeds or correct them; `zmesh doctor` tests the addresses.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnodealone'
      - alert: ZmeshAcksWait
        expr: zmesh_finding{finding="acks_wait"} > 0 unless on (job, cluster) zmesh:views > 1
        for: 2m
        labels: { severity: page, finding: acks_wait }
        annotations:
          summary: '{{ $labels.node }}: A node acks no tasks and last values, because no other can have a replica{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start or reconnect another node, or set min-copies = 1 and reload.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshackswait'
      - alert: ZmeshSeedsGone
        expr: zmesh_finding{finding="seeds_gone"} > 0
        for: 15m
        labels: { severity: ticket, finding: seeds_gone }
        annotations:
          summary: '{{ $labels.node }}: No seed of a node is a live member{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: put the gossip addresses of live members into `seed`, and reload.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshseedsgone'
      - alert: ZmeshMemberSuspect
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="member_suspect"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: member_suspect, node: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A member does not answer probes{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: look at its host and its network.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmembersuspect'
      - alert: ZmeshMeshTooLarge
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="mesh_too_large"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 15m
        labels: { severity: ticket, finding: mesh_too_large }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: The mesh has more members than zmesh supports{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: drain some nodes, and connect their hosts as edges.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmeshtoolarge'
      - alert: ZmeshStandby
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="member_unreachable"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: page, finding: member_unreachable, node: '{{ $labels.subject }}', reason: unreachable }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: The links of a member fail{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: open the gossip and link ports in the firewall, and check its --bind, --advertise and MTU.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshstandby'
      - alert: ZmeshStandby
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="member_disk_failing"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info) unless on (job, cluster, subject) label_replace(zmesh_finding{finding="disk_failing"} > 0, "subject", "$1", "node", "(.+)")
        for: 1m
        labels: { severity: page, finding: member_disk_failing, node: '{{ $labels.subject }}', reason: disk_failing }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A member owns no data, because its disk fails{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: free some space, or repair the disk.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshstandby'
      - alert: ZmeshStandby
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="member_flapping"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: member_flapping, node: '{{ $labels.subject }}', reason: flapping }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A member fails and returns repeatedly{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: check its host and its network; it owns data again within 30 s.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshstandby'
      - alert: ZmeshDrainStuck
        expr: zmesh_finding{finding="drain_slow"} > 0
        keep_firing_for: 5m
        labels: { severity: ticket, finding: drain_slow }
        annotations:
          summary: '{{ $labels.node }}: A drain has used half of its time{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: look for a backlog, a long job or a subscriber that does not read, or raise drain-timeout.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdrainstuck'
      - alert: ZmeshLinkDown
        expr: zmesh_finding{finding="link_down"} > 0
        for: 1m
        labels: { severity: page, finding: link_down }
        annotations:
          summary: '{{ $labels.node }}: A node has no link to a live member{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: `zmesh doctor` tests the addresses; if they work, read the logs of both nodes.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshlinkdown'
      - alert: ZmeshLinkRelayed
        expr: zmesh_finding{finding="link_relayed"} > 0
        for: 2m
        labels: { severity: ticket, finding: link_relayed }
        annotations:
          summary: '{{ $labels.node }}: A node reaches a member only through another{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: nothing is lost; repair the firewall or route between them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshlinkrelayed'
      - alert: ZmeshLinkBacklog
        expr: zmesh_finding{finding="link_backlog"} > 0
        for: 30s
        labels: { severity: ticket, finding: link_backlog, peer: '{{ $labels.subject }}' }
        annotations:
          summary: '{{ $labels.node }}: Data waits for a link{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: look at the host of the other node, and at the bandwidth between them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshlinkbacklog'
      - alert: ZmeshLinkLossy
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="link_lossy"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 2m
        labels: { severity: ticket, finding: link_lossy, node: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: The links of a member lose packets{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: unless its line is full, look at its network interface, its cable and its route.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshlinklossy'
      - alert: ZmeshValuesFillingUp
        expr: zmesh_finding{finding="values_nearly_full"} > 0
        for: 10m
        labels: { severity: ticket, finding: values_nearly_full }
        annotations:
          summary: '{{ $labels.node }}: Last values almost fill their memory{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: raise kept-size, or set keep-for.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshvaluesfillingup'
      - alert: ZmeshValuesFillingUp
        expr: zmesh_finding{finding="values_over_limit"} > 0
        for: 10m
        labels: { severity: ticket, finding: values_over_limit }
        annotations:
          summary: '{{ $labels.node }}: Last values exceed their memory{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: raise kept-size, or add a node.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshvaluesfillingup'
      - alert: ZmeshValuesLackMemory
        expr: zmesh_finding{finding="values_lack_memory"} > 0
        for: 1m
        labels: { severity: page, finding: values_lack_memory }
        annotations:
          summary: '{{ $labels.node }}: A node lacks the memory for last values that it should have{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give it more memory, or add a node.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshvalueslackmemory'
      - alert: ZmeshWritesSlowed
        expr: zmesh_finding{finding="writes_slowed"} > 0
        for: 5m
        labels: { severity: ticket, finding: writes_slowed }
        annotations:
          summary: '{{ $labels.node }}: A node slows the acked writes of the mesh, because their keys fill its memory{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give it more memory.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshwritesslowed'
      - alert: ZmeshTombstonesDropped
        expr: zmesh_finding{finding="tombstones_dropped"} > 0
        labels: { severity: ticket, finding: tombstones_dropped }
        annotations:
          summary: '{{ $labels.node }}: A node forgets deletions of last values early{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: raise kept-size, or let values expire with keep-for instead of deleting them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshtombstonesdropped'
      - alert: ZmeshDataAtRisk
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="data_at_risk"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 5m
        labels: { severity: ticket, finding: data_at_risk }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Absent disks may have data that the mesh lacks{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: bring the members back with their disks. Only if these are gone for good, restore a backup and run `zmesh accept-loss` and `zmesh forget`.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdataatrisk'
      - alert: ZmeshMoveStuck
        expr: zmesh_finding{finding="move_stuck"} > 0
        labels: { severity: ticket, finding: move_stuck }
        annotations:
          summary: '{{ $labels.node }}: A move of tasks or last values makes no progress{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: check the links, disks and memory of the other nodes, and keep this one running.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmovestuck'
      - alert: ZmeshMoveStuck
        expr: zmesh_finding{finding="data_moving"} > 0
        for: 1h
        labels: { severity: ticket, finding: data_moving }
        annotations:
          summary: '{{ $labels.node }}: Tasks or last values are being copied to a new owner or replica{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: wait for the end before you stop another node.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmovestuck'
      - alert: ZmeshSingleCopy
        expr: zmesh_finding{finding="single_copy"} > 0
        for: 15m
        labels: { severity: ticket, finding: single_copy }
        annotations:
          summary: '{{ $labels.node }}: A node acks with a single copy, because the other members are gone{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: bring a member back, or run `zmesh forget` for each if the node should stay alone.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshsinglecopy'
      - alert: ZmeshDiskSlow
        expr: zmesh_finding{finding="disk_slow"} > 0
        for: 2m
        labels: { severity: ticket, finding: disk_slow }
        annotations:
          summary: '{{ $labels.node }}: A slow disk delays the acks of the whole mesh{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give the node a faster disk, or drain it.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdiskslow'
      - alert: ZmeshDiskFillingUp
        expr: zmesh_finding{finding="disk_nearly_full"} > 0
        for: 10m
        labels: { severity: ticket, finding: disk_nearly_full }
        annotations:
          summary: '{{ $labels.node }}: A disk is almost full{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: free some space, or finish or purge tasks.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdiskfillingup'
      - alert: ZmeshFileSetAside
        expr: zmesh_finding{finding="file_set_aside"} > 0
        labels: { severity: ticket, finding: file_set_aside }
        annotations:
          summary: '{{ $labels.node }}: A data folder has damaged or stale files{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: the log says why they were set aside; then remove them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshfilesetaside'
      - alert: ZmeshNoDataDir
        expr: zmesh_finding{finding="no_data_dir"} > 0
        for: 15m
        labels: { severity: ticket, finding: no_data_dir }
        annotations:
          summary: '{{ $labels.node }}: A node has no disk, although others have one{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give it a data-dir.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnodatadir'
      - alert: ZmeshMaxConnections
        expr: zmesh_finding{finding="max_connections"} > 0
        for: 1m
        labels: { severity: ticket, finding: max_connections }
        annotations:
          summary: '{{ $labels.node }}: A node has all the clients that it may have{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: raise max-connections, or disconnect some.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmaxconnections'
      - alert: ZmeshClientsRefused
        expr: zmesh_finding{finding="clients_refused"} > 0
        for: 1m
        labels: { severity: ticket, finding: clients_refused, reason: '{{ $labels.subject }}' }
        annotations:
          summary: '{{ $labels.node }}: A node refuses clients{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: `zmesh check` names an address and the remedy for this reason.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshclientsrefused'
      - alert: ZmeshWrongServerKey
        expr: zmesh_finding{finding="wrong_server_key"} > 0
        for: 30s
        labels: { severity: ticket, finding: wrong_server_key }
        annotations:
          summary: '{{ $labels.node }}: Clients have a wrong public key of the mesh{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give them the file mesh.key, or add their key to `key` again.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshwrongserverkey'
      - alert: ZmeshClientsDenied
        expr: max_over_time(zmesh_finding{finding="clients_denied"}[1m]) > 0
        for: 2m
        labels: { severity: ticket, finding: clients_denied, reason: '{{ $labels.subject }}' }
        annotations:
          summary: '{{ $labels.node }}: Clients lack a permission{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: extend their [[client]] rule or their token, or correct the program.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshclientsdenied'
      - alert: ZmeshSubscriberDuplicate
        expr: zmesh_finding{finding="subscriber_duplicate"} > 0
        for: 1m
        labels: { severity: ticket, finding: subscriber_duplicate }
        annotations:
          summary: '{{ $labels.node }}: Subscribers with one name disconnect each other{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give each program a name of its own, and connect its socket to each node once.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshsubscriberduplicate'
      - alert: ZmeshSubscriberWildcard
        expr: zmesh_finding{finding="subscriber_wildcard"} > 0
        for: 5m
        labels: { severity: ticket, finding: subscriber_wildcard }
        annotations:
          summary: '{{ $labels.node }}: A subscriber uses a wildcard, which zmesh does not have{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: subscribe to the prefix without the wildcard.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshsubscriberwildcard'
      - alert: ZmeshSlowConsumer
        expr: zmesh_finding{finding="subscriber_slow"} > 0
        for: 15s
        labels: { severity: ticket, finding: subscriber_slow }
        annotations:
          summary: '{{ $labels.node }}: Subscribers do not keep up{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: check whether the program is stuck; `zmesh connections` lists its buffer.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshslowconsumer'
      - alert: ZmeshPublishersThrottled
        expr: zmesh_finding{finding="publishers_throttled"} > 0
        for: 5m
        labels: { severity: ticket, finding: publishers_throttled }
        annotations:
          summary: '{{ $labels.node }}: Publishers have to wait{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: look for a slow link, or for a slow subscriber with the policy `block`.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshpublishersthrottled'
      - alert: ZmeshDataDropped
        expr: zmesh_finding{finding="data_dropped"} > 0 unless on (job, cluster, node, subject) zmesh_finding{finding="data_dropped", subject!~"values_refused|feed_trimmed|edge_forbidden"}
        labels: { severity: ticket, finding: data_dropped, reason: '{{ $labels.subject }}' }
        annotations:
          summary: '{{ $labels.node }}: A node has dropped data in the last ten minutes{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: `zmesh check` says what and when, and the runbook explains each reason.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdatadropped'
      - alert: ZmeshServiceDown
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="service_down"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: page, finding: service_down, service: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: All requests of a service fail{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start its workers, or repair them; `zmesh services` lists them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshservicedown'
      - alert: ZmeshServiceUnknown
        expr: max by (job, cluster, edge, finding, subject) ((max_over_time(zmesh_finding{finding="service_unknown"}[1m]) > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info) unless on (job, cluster, subject) (zmesh_finding{finding="service_down"} > 0 or last_over_time(ALERTS{alertname="ZmeshServiceDown", alertstate="firing"}[5m]))
        for: 5m
        labels: { severity: ticket, finding: service_unknown, service: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Requests name a service without workers, perhaps by mistake{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start its workers, or correct the name.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshserviceunknown'
      - alert: ZmeshWorkStuck
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="request_stuck"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info) unless on (job, cluster, subject) (zmesh_finding{finding="service_down"} > 0 or last_over_time(ALERTS{alertname="ZmeshServiceDown", alertstate="firing"}[5m]))
        for: 1m
        labels: { severity: ticket, finding: request_stuck, service: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A request at an endpoint has had no reply for a minute{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: restart a worker that hangs, and then the caller; add workers, or raise `deadline`.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshworkstuck'
      - alert: ZmeshRequestsFail
        expr: max by (job, cluster, edge, finding, subject) ((max_over_time(zmesh_finding{finding="requests_fail"}[1m]) > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info) unless on (job, cluster, subject) (zmesh_finding{finding="service_down"} > 0 or last_over_time(ALERTS{alertname="ZmeshServiceDown", alertstate="firing"}[5m]))
        for: 2m
        labels: { severity: ticket, finding: requests_fail, service: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Some requests of a service fail{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: read the logs of its workers, start more, or raise its deadline.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshrequestsfail'
      - alert: ZmeshEndpointDown
        expr: zmesh_finding{finding="endpoint_down"} > 0
        for: 5m
        labels: { severity: ticket, finding: endpoint_down }
        annotations:
          summary: '{{ $labels.node }}: An endpoint is down{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: `zmesh check` names its address and its last error.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshendpointdown'
      - alert: ZmeshDeliveriesWait
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="deliveries_wait"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: deliveries_wait, node: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A node that was away delivers no tasks until a member has said which are finished{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: wait while that member loads its disk; otherwise check its link, or restart it.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdeliverieswait'
      - alert: ZmeshQueuePaused
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="queue_paused"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1h
        labels: { severity: ticket, finding: queue_paused, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A work queue is paused{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: `zmesh queue resume QUEUE` ends that.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueuepaused'
      - alert: ZmeshQueueOutage
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="queue_outage"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: page, finding: queue_outage, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: All tasks of a work queue fail{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: repair its workers before its `outage` ends, or pause the queue.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueueoutage'
      - alert: ZmeshQueueFailing
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="queue_failing"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: queue_failing, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: The tasks of a work queue keep failing, and none is done{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: `zmesh queue tasks QUEUE` shows why; repair the workers, or let them reject bad tasks.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueuefailing'
      - alert: ZmeshWorkerBroken
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="worker_broken"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 2m
        labels: { severity: ticket, finding: worker_broken, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A worker fails tasks that other workers then do{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: repair or stop it: `zmesh check` names its program or address.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshworkerbroken'
      - alert: ZmeshWorkStuck
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="task_stuck"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: task_stuck, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A job hangs, or a failing message holds up its topic{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: `zmesh check` names the worker or the message, and the remedy.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshworkstuck'
      - alert: ZmeshWorkStuck
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="task_failing"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1h
        labels: { severity: ticket, finding: task_failing, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A task keeps failing, while others are done{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: repair the workers, or let them reject the task, or cancel it.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshworkstuck'
      - alert: ZmeshWorkStuck
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="pushes_wait"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info) unless on (job, cluster) zmesh_finding{finding=~"stray_queues|tasks_over_budget|acks_wait|disk_failing|link_down"} > 0 unless on (job, cluster, subject) (zmesh_finding{finding="queue_full"} > 0 or zmesh_finding_muted{finding="queue_full"} > 0)
        for: 1m
        labels: { severity: ticket, finding: pushes_wait, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A work queue commits none of the tasks that a node has for it{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: check the logs, disks and links of its owner and replica: `zmesh queue` names them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshworkstuck'
      - alert: ZmeshConsumerRestarting
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="consumer_restarting"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        labels: { severity: ticket, finding: consumer_restarting, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A program without acks keeps taking from a backlog and ending{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: if it crashes at its start, stop it until it is repaired.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshconsumerrestarting'
      - alert: ZmeshStrayQueues
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="stray_queues"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: stray_queues }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A PUSH socket probably sends no queue name{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: add an [[endpoint]] with socket = "PUSH" and a queue, and connect the program to it.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshstrayqueues'
      - alert: ZmeshGroupExpired
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="group_expired"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        labels: { severity: ticket, finding: group_expired, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A group misses messages, because its consumers have stayed away{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start a consumer and raise `absence`, or end the group with `zmesh queue delete QUEUE`.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshgroupexpired'
      - alert: ZmeshTasksUnattended
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="queue_without_workers"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: queue_without_workers, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Tasks wait in a work queue without workers{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start its workers, or correct the queue''s name; for a worker from cron, set `warn-after`.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshtasksunattended'
      - alert: ZmeshQueueWithoutCopy
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="queue_without_replica"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        labels: { severity: ticket, finding: queue_without_replica, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A work queue has no complete replica{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: check the link to the replica''s node, and stop the owner only with a drain.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueuewithoutcopy'
      - alert: ZmeshQueueFillingUp
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="queue_full"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 5m
        labels: { severity: ticket, finding: queue_full, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A work queue is full{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start more workers or restart hung ones, or raise its `tasks`, `size` or tasks-budget.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueuefillingup'
      - alert: ZmeshGroupOverrun
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="group_overrun"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        labels: { severity: ticket, finding: group_overrun, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Messages for a group were dropped, because it was full or too slow{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start more consumers if it is full; otherwise publish with acks or through an XPUB socket.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshgroupoverrun'
      - alert: ZmeshQueueBehind
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="queue_behind"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: queue_behind, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Tasks wait too long for a free worker{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start more workers or restart hung ones, or raise `warn-after` of the queue.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueuebehind'
      - alert: ZmeshDeadLetters
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="dead_letters"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1h
        labels: { severity: ticket, finding: dead_letters, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A work queue has dead letters{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: read them with `zmesh queue dead QUEUE`, and retry or discard them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdeadletters'
      - alert: ZmeshDeadLettersDropped
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="dead_letters_dropped"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        labels: { severity: ticket, finding: dead_letters_dropped, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Dead letters were dropped to make room for new tasks{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: repair the workers and run `zmesh queue retry QUEUE`, or save the other dead letters.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdeadlettersdropped'
      - alert: ZmeshTasksTooOld
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="tasks_too_old"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        labels: { severity: ticket, finding: tasks_too_old, queue: '{{ $labels.subject }}' }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Tasks were dropped because of their age{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: start more workers, or raise `max-age` of the queue.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshtaskstooold'
      - alert: ZmeshTasksOverBudget
        expr: zmesh_finding{finding="tasks_over_budget"} > 0
        for: 5m
        labels: { severity: ticket, finding: tasks_over_budget }
        annotations:
          summary: '{{ $labels.node }}: The tasks of a node exceed their budget{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: raise tasks-budget, or add workers or a node.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshtasksoverbudget'
      - alert: ZmeshConfigDrift
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="settings_differ"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 10m
        labels: { severity: ticket, finding: settings_differ }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: The rules of the nodes differ{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give all nodes the same settings, and reload them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshconfigdrift'
      - alert: ZmeshOldEdition
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="editions_differ"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1h
        labels: { severity: ticket, finding: editions_differ }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: The settings of the nodes have different editions{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give all nodes the same `edition`, and reload them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmesholdedition'
      - alert: ZmeshOldEdition
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="rule_incomplete"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1h
        labels: { severity: ticket, finding: rule_incomplete }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A rule drops settings of a wider rule{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: set `edition = 2` at all nodes, so that it inherits them, or copy them into the rule.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmesholdedition'
      - alert: ZmeshRuleEnding
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="rule_ending"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 15m
        labels: { severity: ticket, finding: rule_ending }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A rule that only an absent member had is about to end{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: if the rule should stay, add it to the other nodes before then, and reload them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshruleending'
      - alert: ZmeshRuleRemoved
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="rule_removed"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: page, finding: rule_removed }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Last values have lost their rule, and are erased within an hour{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: to keep them, add the rule again at all nodes, and reload them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshruleremoved'
      - alert: ZmeshRuleWithoutKey
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="rule_without_key"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 10m
        labels: { severity: ticket, finding: rule_without_key }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: No key file has the name of a client rule{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: put the key into the folder of the setting `clients`, or mute this for a rule of tokens.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshrulewithoutkey'
      - alert: ZmeshReloadRefused
        expr: zmesh_finding{finding="reload_refused"} > 0
        for: 1m
        labels: { severity: ticket, finding: reload_refused }
        annotations:
          summary: '{{ $labels.node }}: A node has refused its new settings{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: correct them and reload again, before a restart fails with them.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshreloadrefused'
      - alert: ZmeshScrapePassword
        expr: zmesh_finding{finding="scrape_password"} > 0
        for: 1m
        labels: { severity: ticket, finding: scrape_password }
        annotations:
          summary: '{{ $labels.node }}: Prometheus has a wrong password, and gets no series of queues and services{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give it the one from `zmesh key --read-only-password`.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshscrapepassword'
      - alert: ZmeshCertificateExpiring
        expr: zmesh_finding{finding="certificate_expiring"} > 0
        labels: { severity: ticket, finding: certificate_expiring }
        annotations:
          summary: '{{ $labels.node }}: A TLS certificate expires within a week{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: renew tls-cert and tls-key, and send SIGHUP.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshcertificateexpiring'
      - alert: ZmeshCertificateExpired
        expr: zmesh_finding{finding="certificate_expired"} > 0
        labels: { severity: page, finding: certificate_expired }
        annotations:
          summary: '{{ $labels.node }}: A TLS certificate has expired{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: renew tls-cert and tls-key, and send SIGHUP.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshcertificateexpired'
      - alert: ZmeshEdgeAway
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="edge_away"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: edge_away }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Edges have had no contact for too long{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: `zmesh edges` lists them, and --forget removes one that is gone for good.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshedgeaway'
      - alert: ZmeshEdgeDuplicate
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="edge_duplicate"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: edge_duplicate }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Several edges use one name, so the loss of one would go unnoticed{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: give each a name or a key of its own, as `zmesh init --edge` does.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshedgeduplicate'
      - alert: ZmeshUplinkOffline
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="uplink_offline"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 5m
        labels: { severity: ticket, finding: uplink_offline }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: An edge cannot reach its hub{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: check its uplink, its key and the network; it keeps trying, and its backlog waits.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshuplinkoffline'
      - alert: ZmeshUplinkRouteBroken
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="uplink_route_broken"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 1m
        labels: { severity: ticket, finding: uplink_route_broken }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: An edge is online, but could not reconnect to an address of its hub{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: repair what the error names, and reload the edge, which then tries all addresses again.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshuplinkroutebroken'
      - alert: ZmeshUplinkBehind
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="uplink_behind"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 5m
        labels: { severity: ticket, finding: uplink_behind }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: Something has waited for an uplink for 15 seconds{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: send less or get a faster line; if it waits for the hub, make room there or start its missing consumer.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshuplinkbehind'
      - alert: ZmeshUplinkRefused
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="uplink_denied"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 5m
        labels: { severity: ticket, finding: uplink_denied }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: An edge lacks a permission at its hub{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: extend its [[client]] rule at the hub, or add the names to local.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshuplinkrefused'
      - alert: ZmeshUplinkRefused
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="uplink_refused"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        for: 5m
        labels: { severity: ticket, finding: uplink_refused }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: A hub does not take tasks, values or messages of an edge{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: they wait at the edge for a permission or rule, or as dead letters: `zmesh queues`.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshuplinkrefused'
      - alert: ZmeshOutboxFull
        expr: max by (job, cluster, edge, finding, subject) ((zmesh_finding{finding="outbox_full"} > 0) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info)
        labels: { severity: ticket, finding: outbox_full }
        annotations:
          summary: 'cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}: An edge has no room to store acked messages for its hub{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: 'To do: repair the uplink, publish less, or raise the edge''s tasks-budget.'
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshoutboxfull'

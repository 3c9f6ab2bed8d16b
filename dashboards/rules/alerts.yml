# Each alert has a section in docs/runbook.md. `runbook_url` links to it at a live node, which serves the page.
# `page` needs immediate attention, `ticket` does not.
# The rules need a scrape every 5 to 15 s (at 60 s, they miss short drains, and ZmeshViewsDisagree can fire when
# members change), and a job whose name begins with `zmesh`. For another name, change `job=~"zmesh.*"` here.
groups:
  - name: zmesh-membership
    rules:
      - alert: ZmeshNodeDown
        expr: up{job=~"zmesh.*"} == 0
        # DNS discovery takes up to 30 s to remove a node that an upgrade has replaced.
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "node at {{ $labels.instance }} does not respond to Prometheus"
          description: "Prometheus has had no response from {{ $labels.instance }}{{ with printf `last_over_time(zmesh_ready{instance='%s'}[1h])` $labels.instance | query }}, {{ . | first | label `node` }} of cluster {{ . | first | label `cluster` }},{{ end }} for a minute. Other nodes take over its topics, services and queues, and its clients retry its address. Check the process, its host and the network."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnodedown'
      - alert: ZmeshNoNodes
        expr: absent(up{job=~"zmesh.*"} == 1)
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "no node responds to Prometheus"
          description: "Either all nodes of all clusters are down, or Prometheus has no targets: see Status > Targets in Prometheus. No other alert of zmesh can fire now."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnonodes'
      # DNS no longer lists a node that has died. Then Prometheus has no target for it, and no `up` is 0. If more
      # nodes own data than any of them sees, the network between them is interrupted: ZmeshViewsDisagree.
      - alert: ZmeshNodeLost
        expr: |
          zmesh:members_missing > 0 and on (cluster) max by (cluster) (zmesh_members{state="dead"}) > 0
          unless on (cluster) (last_over_time(zmesh_ready[1h]) and on (instance) up{job=~"zmesh.*"} == 0)
          unless on (cluster) count by (cluster) (zmesh_ready == 1 unless zmesh_partitions_owned == 0) > max by (cluster) (zmesh_view_members)
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "cluster {{ $labels.cluster }}: dead nodes that Prometheus no longer scrapes: {{ $value }}"
          description: "They died without draining, and service discovery no longer lists them. `zmesh members` names them. Start them again, or replace them."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnodelost'
      - alert: ZmeshNotReady
        expr: zmesh_state{state="joining"} == 1
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} has been joining for 2 minutes"
          description: "It carries no messages yet, and its clients wait. Unless its join-timeout is nearly that long, the process probably hangs or gets no processor time."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnotready'
      - alert: ZmeshStandby
        expr: zmesh_standby{reason!="weight_0"} == 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} is unfit to own data: {{ $labels.reason }}"
          description: "The other members take its data if they can. `zmesh members` names the remedy."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshstandby'
      - alert: ZmeshJoinsRefused
        expr: sum by (cluster, node, reason) (increase(zmesh_joins_refused_total[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: refused joins, because of a different {{ $labels.reason }}"
          description: "Refused within 5 minutes: {{ $value | humanize }}. A node was started with wrong settings, or with a seed of another mesh. Its log shows both values."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshjoinsrefused'
      - alert: ZmeshMemberDead
        expr: max by (cluster) (zmesh_members{state="dead"}) > 0 and on (cluster) zmesh:members_missing > 0
        for: 15s
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: dead members: {{ $value }}"
          description: "They died within the last hour without draining. `zmesh members` names them. Start them again. If they were removed permanently, the alert ends after an hour."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmemberdead'
      - alert: ZmeshViewsDisagree
        expr: zmesh:views > 1
        # The view of a new node counts from its first scrape, and may be outdated until the next one.
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "cluster {{ $labels.cluster }}: nodes disagree about the members: {{ $value }} different views"
          description: "The network between nodes is interrupted, perhaps in one direction only, and each side continues alone. Compare `zmesh members` at several nodes, and repair the network."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshviewsdisagree'
      - alert: ZmeshMembersMissing
        expr: zmesh:members_missing > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: members lost within the last hour: {{ $value }}"
          description: "They stopped without draining, and no new member has replaced them. `zmesh members` names them."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmembersmissing'
      - alert: ZmeshSuspicionStorm
        expr: sum by (cluster) (rate(zmesh_gossip_suspicions_total[2m])) > on (cluster) 0.2 * max by (cluster) (zmesh_view_members)
        for: 30s
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: suspected members per second: {{ $value | humanize }}"
          description: "Members repeatedly respond too late to probes: the network loses packets, or hosts are overloaded. The dashboard Gossip shows at which nodes probes fail."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshsuspicionstorm'
      - alert: ZmeshOwnershipFlapping
        # A rolling restart changes the view twice for each member. A few more changes are normal, too.
        expr: |
          max by (cluster) (increase(zmesh_view_changes_total[10m]) > 6 + 2 * zmesh_view_members)
          or max by (cluster) (increase(zmesh_gossip_flaps_total[10m])) > 4
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: members join and leave repeatedly: {{ $value | humanize }} changes within 10 minutes"
          description: "Each time, partitions move to other owners, which delays requests and tasks. The log names the members."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshownershipflapping'
      - alert: ZmeshNodeRestarts
        expr: sum by (cluster, node) (changes(process_start_time_seconds{job=~"zmesh.*"}[10m])) > 2
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} has restarted {{ $value }} times within 10 minutes"
          description: "It stops repeatedly, and its service manager restarts it. The last lines of its log show why it stops."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnoderestarts'
      # No process is older than five minutes, none has seen another one leave, and before, there were several. In
      # a rolling restart, a node can be gone for one scrape before the others report that it has left.
      - alert: ZmeshAllRestarted
        expr: |
          max by (cluster) (time() - process_start_time_seconds{job=~"zmesh.*"}) < 300
          and on (cluster) max by (cluster) (zmesh_gossip_leaves_total) == 0
          and on (cluster) max by (cluster) (last_over_time(zmesh_view_members[1h] offset 5m)) > 1
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "cluster {{ $labels.cluster }}: all nodes stopped at the same time, and have restarted"
          description: "Queued messages are lost. So are tasks and last values, unless the nodes have a `data-dir`. The logs and hosts show why the nodes stopped."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshallrestarted'
      - alert: ZmeshGossipStarved
        expr: histogram_quantile(0.9, sum by (cluster, node, le) (rate(zmesh_gossip_lag_seconds_bucket[2m]))) > 0.1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: the gossip thread is delayed by {{ $value | humanizeDuration }}"
          description: "It gets processor time too late, because its host is overloaded or paused. After a delay of one second, other nodes suspect this one."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshgossipstarved'
      # A node without descriptors retries ten times a second. A single failure is not worth a page.
      - alert: ZmeshNoDescriptors
        expr: sum by (cluster, node) (increase(zmesh_descriptor_shortages_total[2m])) > 10
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} has no free file descriptors"
          description: "It accepts no new connections, from clients or from other nodes. Raise its limit of open files, for example with `LimitNOFILE=` of systemd, and restart it."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshnodescriptors'
      # A client retries several times a second.
      - alert: ZmeshWrongServerKey
        expr: sum by (cluster) (increase(zmesh_connections_closed_total{reason="server_key"}[5m])) > 10
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: refused connections of clients with a wrong key of the mesh: {{ $value | humanize }}"
          description: "Refused within 5 minutes. These clients have the public key of another mesh, or one that was removed from `key` too early. In the second case, add it again. The log names the clients."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshwrongserverkey'

  - name: zmesh-messages
    rules:
      - alert: ZmeshLinkDown
        expr: zmesh_links{state="down"} > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: links down for a minute: {{ $value }}"
          description: "It has no link to{{ range printf `zmesh_link_up{cluster='%s',node='%s'} == 0` $labels.cluster $labels.node | query | sortByLabel `peer` }} {{ .Labels.peer }}{{ end }}, although gossip reports every one of them as alive. Messages for a node without a link are dropped after 20 s. `zmesh doctor` tests the addresses."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshlinkdown'
      - alert: ZmeshLinkRelayed
        expr: sum by (cluster, node) (zmesh_link_relayed) > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: links relayed for 2 minutes: {{ $value }}"
          description: "It cannot reach{{ range printf `zmesh_link_relayed{cluster='%s',node='%s'} == 1` $labels.cluster $labels.node | query | sortByLabel `peer` }} {{ .Labels.peer }}{{ end }} directly. Nothing is lost, but the relay carries the traffic. `zmesh doctor` tests the addresses."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshlinkrelayed'
      # The program behind an endpoint may take a while to restart.
      - alert: ZmeshEndpointDown
        expr: zmesh_endpoints{state="down"} > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: endpoints down for 5 minutes: {{ $value }}"
          description: "The node cannot bind an address, or cannot connect to a program, so no messages pass there. `zmesh doctor` shows the address and the last error."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshendpointdown'
      - alert: ZmeshEdgeAway
        expr: max by (cluster) (zmesh_edges{state="away"}) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.cluster }}: edges without contact for 15 minutes: {{ $value }}"
          description: "The edges may still work, but their tasks and values wait there. `zmesh edges` names them."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshedgeaway'
      - alert: ZmeshLinkBacklog
        expr: zmesh_link_pending_bytes > 8e6
        for: 30s
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: {{ $value | humanize1024 }}B wait for the link to {{ $labels.peer }}"
          description: "The network is too slow for the traffic, or the other node does not read. Look at that node's host and at the network between them."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshlinkbacklog'
      - alert: ZmeshDrops
        expr: sum by (cluster, node, reason, place) (increase(zmesh_messages_dropped_total{reason!="subscriber_gone"}[2m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: dropped messages ({{ $labels.reason }}): {{ $value | humanize }}"
          description: "Dropped within the last 2 minutes, at the {{ $labels.place }}. The runbook explains each reason, and what to do."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdrops'
      - alert: ZmeshValuesFillingUp
        expr: |
          zmesh_kept_bytes / zmesh_kept_limit_bytes > 0.25
          and predict_linear(zmesh_kept_bytes[30m], 4 * 3600) > zmesh_kept_limit_bytes
          and deriv(zmesh_kept_bytes[5m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: last values are filling their memory: {{ $value | humanizePercentage }}"
          description: "At the growth of the last 30 minutes, they exceed `kept-size` within 4 hours, and some are then evicted. Raise `kept-size`, or set `keep-for`."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshvaluesfillingup'
      - alert: ZmeshValuesEvicted
        expr: sum by (cluster, node) (increase(zmesh_kept_evicted_total[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: topics that lost their last values: {{ $value | humanize }}"
          description: "Within the last 5 minutes, the last values of all topics exceeded `kept-size`. New subscribers do not receive the evicted ones. Raise `kept-size`, or set `keep-for`."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshvaluesevicted'
      - alert: ZmeshDiskFails
        expr: zmesh_disk_wait_seconds > 5
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }}: acks have waited for its disk for {{ $value | humanizeDuration }}"
          description: "The disk is full, slow or broken, so pushers wait. Ordinary messages still flow. `zmesh check` and the log show the error."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdiskfails'
      - alert: ZmeshDiskFillingUp
        expr: |
          zmesh_disk_free_bytes < 64 * 1024 * 1024
          or zmesh_disk_free_bytes
            and predict_linear(zmesh_disk_free_bytes[30m], 4 * 3600) < 0
            and deriv(zmesh_disk_free_bytes[5m]) < 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: its disk is filling up: {{ $value | humanize1024 }}B free"
          description: "At the growth of the last 30 minutes, it is full within 4 hours. Then pushers wait. Free some space, or start more workers."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdiskfillingup'
      - alert: ZmeshFileSetAside
        expr: zmesh_disk_set_aside_files > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: damaged or stale files in its data folder: {{ $value }}"
          description: "Replicas have taken their place. The log says why they were set aside. Remove them to end this alert."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshfilesetaside'
      - alert: ZmeshMessagesUnexplained
        expr: zmesh:messages_unexplained != 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: messages that the counters do not explain: {{ $value }}"
          description: "The number of incoming messages differs from the sum of delivered, dropped and waiting ones. This is a bug in zmesh. Please report it with the `/metrics` page of each node."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshmessagesunexplained'
      - alert: ZmeshSlowConsumer
        # With the policy `disconnect`, no subscriber stays slow, but each disconnected one loses messages.
        expr: |
          zmesh_subscribers_slow > 0
          or sum without (action) (increase(zmesh_slow_consumers_total{action="disconnect"}[2m])) > 0
        for: 15s
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: slow subscribers: {{ $value | humanize }}"
          description: "Their queues were full, and they have not caught up for 15 s, or were disconnected. `zmesh connections` or the log names them. Check whether these programs are stuck or too slow."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshslowconsumer'
      - alert: ZmeshLatencyHigh
        expr: zmesh:message_done_seconds:p99 > 1
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: p99 latency is {{ $value | humanizeDuration }}"
          description: "One message in a hundred takes longer to reach the nodes of all its subscribers. The dashboard Messages shows the cause."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshlatencyhigh'
      - alert: ZmeshDrainStuck
        expr: zmesh_drain_seconds > 0.5 * zmesh_drain_timeout_seconds
        # With the default timeout, the expression is true for only 15 s. The alert outlasts the node.
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} has been draining for {{ $value | humanizeDuration }}"
          description: "Half of `drain-timeout` has passed. After all of it, the node exits, even if messages are left. Its log and `/api/v1/drain` show what it waits for."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshdrainstuck'
      - alert: ZmeshConfigDrift
        expr: count by (cluster) (count_values by (cluster) ("settings", zmesh_config_hash)) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: nodes have {{ $value }} different configurations"
          description: "Their limits or queues have differed for 10 minutes, which is longer than a rolling update takes. Compare the output of `zmesh node --print-config` on each host."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshconfigdrift'

  - name: zmesh-work
    rules:
      # A single failure stays in the range for less than two minutes, so it does not fire the alert. A node that
      # stops answers `busy`, too, so this outcome counts only while a circuit breaker is open.
      - alert: ZmeshRequestsFail
        expr: |
          sum by (cluster, outcome) (
            rate(zmesh_requests_total{outcome=~"timeout|worker_lost"}[2m])
            or rate(zmesh_requests_total{outcome="busy"}[2m]) and on (cluster, node, instance) zmesh_service_breakers_open > 0
          )
          / on (cluster) group_left () sum by (cluster) (rate(zmesh_requests_total[2m])) > 0.01
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: {{ $value | humanizePercentage }} of all requests fail with {{ $labels.outcome }}"
          description: "Workers are too slow or too few, or die while they handle requests. `zmesh services` shows which service is affected."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshrequestsfail'
      - alert: ZmeshQueueFillingUp
        # A full queue no longer grows, and a queue that was filled at once is no concern if it shrinks.
        expr: |
          zmesh_work_queue_usage_ratio > 0.99
          or zmesh_work_queue_usage_ratio > 0.1
            and predict_linear(zmesh_work_queue_usage_ratio[10m], 3600) > 1
            and deriv(zmesh_work_queue_usage_ratio[2m]) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "work queue {{ $labels.queue }} is filling up: {{ $value | humanizePercentage }}"
          description: "At the growth of the last 10 minutes, it is full within an hour. Then its pushers wait, or a group drops messages. Start more workers."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueuefillingup'
      - alert: ZmeshTasksUnattended
        expr: sum by (cluster) (zmesh_tasks_unattended) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: tasks in queues without a worker: {{ $value }}"
          description: "They have waited for a minute. No task is lost. Start workers: `zmesh queues` names the queues."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshtasksunattended'
      - alert: ZmeshQueueOutage
        expr: sum by (cluster) (zmesh_work_queues_stopped{reason="outage"}) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "cluster {{ $labels.cluster }}: work queues whose tasks all fail: {{ $value }}"
          description: "These queues deliver only probes. Repair their workers before `outage` (1 h) ends, or tasks become dead letters. `zmesh queues` names the queues."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueueoutage'
      - alert: ZmeshTasksDead
        expr: sum by (cluster) (increase(zmesh_tasks_ended_total{outcome="dead"}[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: new dead letters: {{ $value | humanize }}"
          description: "These tasks failed too often within the last 5 minutes, and are no longer delivered. `zmesh queue dead QUEUE` lists them, and `zmesh queue retry QUEUE` delivers them again."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshtasksdead'
      - alert: ZmeshGroupDrops
        expr: sum by (cluster) (increase(zmesh_tasks_ended_total{outcome="unclaimed"}[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "cluster {{ $labels.cluster }}: messages that groups did not get: {{ $value | humanize }}"
          description: "A group's queue was full, or the group had no member for too long. The messages were dropped within the last 5 minutes. Start more members: `zmesh queues` shows the groups as `$group.GROUP PREFIX`."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshgroupdrops'
      # A single node has no other node for a replica.
      - alert: ZmeshQueueWithoutCopy
        expr: zmesh_work_queues{copy="incomplete"} > 0 and on (cluster, node, instance) zmesh_view_members > 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }}: work queues without a complete replica for a minute: {{ $value }}"
          description: "If this node dies now, their tasks are lost. `zmesh queue QUEUE` names the node that should have the replica. Check the link to it."
          runbook_url: '{{ with query `up{job=~"zmesh.*"} == 1` | sortByLabel `instance` }}http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md{{ end }}#zmeshqueuewithoutcopy'

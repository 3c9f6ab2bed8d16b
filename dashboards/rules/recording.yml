# Expressions that several alerts and dashboards use, computed once. They need a scrape every 5 to 15 s.
# Names: level:metric:operation.
groups:
  - name: zmesh-recording
    rules:
      # 1 for each node that responds. A hub and its edges are separate meshes, even if they share `cluster`, so
      # rules about a whole mesh join with this series, and group by `cluster` and `edge`. All rules also group by
      # `job`, because meshes with different keys can have the same `cluster`.
      - record: zmesh:node_info
        expr: group by (job, cluster, edge, node, instance) (zmesh_edge_info or on (job, cluster, node, instance) zmesh_ready)
      # 1 for each member that some node reports as dead. `node` is that member.
      - record: zmesh:member_dead
        expr: |
          group by (job, cluster, edge, node) (label_replace(
            (zmesh_finding{finding="member_dead"} > 0 or zmesh_finding_muted{finding="member_dead"} > 0)
            * on (job, cluster, node, instance) group_left (edge) zmesh:node_info,
            "node", "$1", "subject", "(.*)"
          ))
      # When each target last responded, and as which node. The rule reads its own result, so that the name stays
      # for as long as the target is listed, or the member is dead.
      - record: zmesh:node_last_seen
        expr: |
          topk by (instance) (1,
            zmesh:node_info * time()
            or last_over_time(zmesh:node_last_seen[1h]) and on (instance) up
            or last_over_time(zmesh:node_last_seen[1h]) and on (job, cluster, node) zmesh:member_dead
          )
      - record: zmesh:members_alive
        expr: |
          sum by (job, cluster, node, instance) (zmesh_members{state=~"alive|suspect"})
          * on (job, cluster, node, instance) group_left (edge) zmesh:node_info

      # The difference between the counters of messages in flight (see below) and the numbers that the
      # nodes report. It is 0 at any time, also under load. This must be one expression: a scrape
      # between two rules would change the counters.
      - record: zmesh:messages_unexplained
        expr: |
          sum by (job, cluster) (
              zmesh_messages_taken_total - zmesh_messages_done_total
            - on (job, cluster, node, instance) sum by (job, cluster, node, instance) (zmesh_messages_dropped_total{place="origin"})
          )
          + sum by (job, cluster) (
              zmesh_messages_routed_total - zmesh_messages_acked_total
            - on (job, cluster, node, instance) sum by (job, cluster, node, instance) (zmesh_messages_dropped_total{place="owner", reason!="interest_unknown"})
          )
          + sum by (job, cluster) (
              zmesh_messages_matched_total - zmesh_messages_delivered_total
            - on (job, cluster, node, instance) sum by (job, cluster, node, instance) (zmesh_messages_dropped_total{place="subscriber"})
          )
          - sum by (job, cluster) (zmesh_undone_messages + zmesh_unacked_messages + zmesh_queued_messages)

      # Messages in flight: taken but not done, routed but not acked, matched but neither delivered nor
      # dropped. Each difference is within one process, so a crash removes both of its sides. If the sum
      # does not return to 0 when nothing is published, messages were lost without being counted. The
      # origin, the owner and the subscriber's node balance separately, because a resent record would
      # count twice in a sum over all three. A message lost between two of them is never acked, so it
      # is never done.
      - record: zmesh:messages_unaccounted
        expr: |
          zmesh:messages_unexplained
          + sum by (job, cluster) (zmesh_undone_messages + zmesh_unacked_messages + zmesh_queued_messages)

      - record: zmesh:messages_taken:rate2m
        expr: sum by (job, cluster) (rate(zmesh_messages_taken_total[2m]))
      - record: zmesh:messages_delivered:rate2m
        expr: sum by (job, cluster) (rate(zmesh_messages_delivered_total[2m]))
      - record: zmesh:messages_dropped:rate2m
        expr: sum by (job, cluster, reason, place) (rate(zmesh_messages_dropped_total[2m]))

      - record: zmesh:message_done_seconds:p99
        expr: histogram_quantile(0.99, sum by (job, cluster, le) (rate(zmesh_message_done_seconds_bucket[2m])))

      # Number of different views; 1 if all nodes agree. count_values turns the value into a label, so
      # equal views count once. A view counts after a minute without a change: nodes are scraped at
      # different times, so they seem to disagree after each change. It counts at once while a ready
      # node is reported as dead. If all views have just changed, `group` says 1. Nodes with
      # one name count once, because they are edges that were installed from one image.
      - record: zmesh:views
        expr: |
          count by (job, cluster, edge) (count_values by (job, cluster, edge) ("view", max by (job, cluster, edge, node) (
            (zmesh_view_hash and zmesh_ready == 1) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info
            unless on (job, cluster, node, instance) (
              zmesh:node_info and on (job, cluster, node, instance) changes(zmesh_view_hash[1m]) > 0
              unless on (job, cluster, edge) (
                zmesh:node_info and on (job, cluster, edge, node) zmesh:member_dead and on (job, cluster, node, instance) zmesh_ready == 1
              )
            )
          )))
          or group by (job, cluster, edge) (zmesh:node_info and on (job, cluster, node, instance) zmesh_ready == 1)

      # Live members plus members that have left, as each node counts them. A graceful leave does not
      # change this sum, a lost member decreases it, and a new one increases it. (It uses zmesh_members,
      # because a draining member is no longer in a view, but still a member.) `started` gives each
      # process its own series, because its count of leaves begins at 0. On Windows, this label is
      # missing, because no start time is reported.
      - record: zmesh:members_and_goodbyes
        expr: |
          (sum without (state) (zmesh_members{state=~"alive|suspect"}) + zmesh_gossip_leaves_total)
          * ignoring (started) group_left (started)
            count_values without () ("started", process_start_time_seconds)
          or ignoring (started)
          sum without (state) (zmesh_members{state=~"alive|suspect"}) + zmesh_gossip_leaves_total
      # Members that were lost within the last hour, and neither replaced nor forgotten: the largest decrease
      # of that sum at any node, because a node that started after the loss does not see a decrease. A node that
      # has not joined does not count, because it knows no members. `unless` matches only series without
      # `started`: they do not count for an hour after their count of leaves began again.
      - record: zmesh:members_missing
        expr: |
          max by (job, cluster, edge) (
            (
              (max_over_time(zmesh:members_and_goodbyes[1h]) - zmesh:members_and_goodbyes)
              unless resets(zmesh_gossip_leaves_total[1h]) > 0
              and on (job, cluster, node, instance) zmesh_ready == 1
            )
            * ignoring (started, state) group_left () (zmesh_members{state="dead"} > bool 0)
            * on (job, cluster, node, instance) group_left (edge) zmesh:node_info
          )

      # Queues and services with several findings about their workers within 2 minutes, none of which has fired.
      - record: zmesh:findings_alternating
        expr: |
          count by (job, cluster, edge, subject, queue, service) (last_over_time(ALERTS{finding=~"queue_(without_workers|behind|failing|outage)|service_(down|unknown)|requests_fail", alertstate="pending"}[2m])) > 1
          unless on (job, cluster, edge, queue, service) last_over_time(ALERTS{finding=~"queue_(without_workers|behind|failing|outage)|service_(down|unknown)|requests_fail", alertstate="firing"}[2m])

      # How full each work queue is. A scrape without the password names no queue, and has only the fullest.
      - record: zmesh:work_queue_usage:ratio
        expr: zmesh_work_queue_usage_ratio or on (job, cluster, node, instance) zmesh_work_queues_usage_ratio

      # What counts against each `setting` at the nodes that own data. Edges with one name count once.
      - record: zmesh:owner_bytes
        expr: |
          topk by (job, cluster, edge, node, setting) (1,
            (
              label_replace(zmesh_tasks_open_bytes and zmesh_partitions_owned > 0, "setting", "tasks-budget", "", "")
              or label_replace(zmesh_kept_bytes and zmesh_partitions_owned > 0, "setting", "kept-size", "", "")
            ) * on (job, cluster, node, instance) group_left (edge) zmesh:node_info
          )
      # The same at the fullest other owner. For the fullest one, that is the second.
      - record: zmesh:owner_bytes:fullest_other
        expr: |
          0 * zmesh:owner_bytes + on (job, cluster, edge, setting) group_left ()
            max by (job, cluster, edge, setting) (zmesh:owner_bytes) > zmesh:owner_bytes
          or 0 * zmesh:owner_bytes + on (job, cluster, edge, setting) group_left ()
            max by (job, cluster, edge, setting) (zmesh:owner_bytes unless topk by (job, cluster, edge, setting) (1, zmesh:owner_bytes))
      # The same after the loss of that owner, as `zmesh check` estimates it. Tasks spread evenly. Values include
      # replicas, so they grow in proportion, and of two owners, each has all of them already.
      - record: zmesh:owner_bytes:after_loss
        expr: |
          zmesh:owner_bytes{setting="tasks-budget"} + zmesh:owner_bytes:fullest_other
            / on (job, cluster, edge, setting) group_left () (count by (job, cluster, edge, setting) (zmesh:owner_bytes) - 1)
          or zmesh:owner_bytes{setting="kept-size"} / (1 - zmesh:owner_bytes:fullest_other
            / on (job, cluster, edge, setting) group_left () clamp_min(sum by (job, cluster, edge, setting) (zmesh:owner_bytes), 1))
            and on (job, cluster, edge, setting) count by (job, cluster, edge, setting) (zmesh:owner_bytes) > 2
      # The tasks on its disk after that loss, if they spread evenly. Replicas count.
      - record: zmesh:owner_bytes:even_after_loss
        expr: |
          0 * zmesh:owner_bytes{setting="tasks-budget"} + on (job, cluster, edge, setting) group_left ()
            2 * sum by (job, cluster, edge, setting) (zmesh:owner_bytes) / (count by (job, cluster, edge, setting) (zmesh:owner_bytes) - 1)
      # The space that its disk then needs. A large queue does not spread, and the database takes up to twice the size of its data.
      - record: zmesh:owner_bytes:disk_after_loss
        expr: |
          label_replace(2 * (
            (zmesh:owner_bytes + zmesh:owner_bytes:fullest_other > zmesh:owner_bytes:even_after_loss or zmesh:owner_bytes:even_after_loss)
            + ignoring (setting) zmesh:owner_bytes:after_loss{setting="kept-size"}
          ), "setting", "data-dir", "", "")

  # Generated from node/src/findings/catalogue by `cargo run -p chaos-tests -- alerts`. Do not edit below.
  - name: zmesh-finding-info
    rules:
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: data_missing, runbook: zmeshdatamissing, title: 'Tasks or last values may be missing', remedy: 'bring the members back with their disks. Only if these are gone for good, restore a backup and run `zmesh accept-loss`' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: member_dead, runbook: zmeshmemberdead, title: 'A member is dead', remedy: 'start it again, or run `zmesh forget NAME` if it is gone for good' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: disk_failing, runbook: zmeshdiskfails, title: 'A disk fails or hangs', remedy: 'free some space or repair the disk, or stop the node' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: node_silent, runbook: zmeshnodedown, title: 'A node does not answer', remedy: 'check that its process runs and is not paused, and that its client port is open' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: node_not_ready, runbook: zmeshnotready, title: 'The node that was asked is joining or leaving', remedy: 'wait, or ask another node' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: node_joining, runbook: zmeshnotready, title: 'A node is still joining', remedy: 'if this lasts, look at its log and at the load of its host' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: node_alone, runbook: zmeshnodealone, title: 'No seed has let a node in', remedy: 'start its seeds or correct them; `zmesh doctor` tests the addresses' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: acks_wait, runbook: zmeshackswait, title: 'A node acks no tasks and last values, because no other can have a replica', remedy: 'start or reconnect another node, or set min-copies = 1 and reload' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: seeds_gone, runbook: zmeshseedsgone, title: 'No seed of a node is a live member', remedy: 'put the gossip addresses of live members into `seed`, and reload' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: member_suspect, runbook: zmeshmembersuspect, title: 'A member does not answer probes', remedy: 'look at its host and its network' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: members_too_few, runbook: zmeshmembersmissing, title: 'The mesh has fewer members than expected', remedy: 'start the missing nodes, or correct --members' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: members_too_many, runbook: zmeshmembersmissing, title: 'The mesh has more members than expected', remedy: 'look for an unknown node in `zmesh members`, or correct --members' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: mesh_too_large, runbook: zmeshmeshtoolarge, title: 'The mesh has more members than zmesh supports', remedy: 'drain some nodes, and connect their hosts as edges' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: member_unreachable, runbook: zmeshstandby, title: 'The links of a member fail', remedy: 'open the gossip and link ports in the firewall, and check its --bind, --advertise and MTU' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: member_disk_failing, runbook: zmeshstandby, title: 'A member owns no data, because its disk fails', remedy: 'free some space, or repair the disk' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: member_flapping, runbook: zmeshstandby, title: 'A member fails and returns repeatedly', remedy: 'check its host and its network; it owns data again within 30 s' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: views_differ, runbook: zmeshviewsdisagree, title: 'Nodes disagree about the members', remedy: 'if this lasts, repair the network between them, and open the gossip ports' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: drain_slow, runbook: zmeshdrainstuck, title: 'A drain has used half of its time', remedy: 'look for a backlog, a long job or a subscriber that does not read, or raise drain-timeout' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: link_down, runbook: zmeshlinkdown, title: 'A node has no link to a live member', remedy: '`zmesh doctor` tests the addresses; if they work, read the logs of both nodes' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: link_relayed, runbook: zmeshlinkrelayed, title: 'A node reaches a member only through another', remedy: 'nothing is lost; repair the firewall or route between them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: link_backlog, runbook: zmeshlinkbacklog, title: 'Data waits for a link', remedy: 'look at the host of the other node, and at the bandwidth between them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: link_lossy, runbook: zmeshlinklossy, title: 'The links of a member lose packets', remedy: 'unless its line is full, look at its network interface, its cable and its route' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: values_nearly_full, runbook: zmeshvaluesfillingup, title: 'Last values almost fill their memory', remedy: 'raise kept-size, or set keep-for' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: values_over_limit, runbook: zmeshvaluesfillingup, title: 'Last values exceed their memory', remedy: 'raise kept-size, or add a node' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: values_lack_memory, runbook: zmeshvalueslackmemory, title: 'A node lacks the memory for last values that it should have', remedy: 'give it more memory, or add a node' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: writes_slowed, runbook: zmeshwritesslowed, title: 'A node slows the acked writes of the mesh, because their keys fill its memory', remedy: 'give it more memory' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: tombstones_dropped, runbook: zmeshtombstonesdropped, title: 'A node forgets deletions of last values early', remedy: 'raise kept-size, or let values expire with keep-for instead of deleting them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: no_room_after_loss, runbook: zmeshnoroomafterloss, title: 'Tasks or last values would not fit after the loss of a node', remedy: 'raise tasks-budget or kept-size, enlarge the disk, or add a node' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: data_at_risk, runbook: zmeshdataatrisk, title: 'Absent disks may have data that the mesh lacks', remedy: 'bring the members back with their disks. Only if these are gone for good, restore a backup and run `zmesh accept-loss` and `zmesh forget`' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: move_stuck, runbook: zmeshmovestuck, title: 'A move of tasks or last values makes no progress', remedy: 'check the links, disks and memory of the other nodes, and keep this one running' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: data_moving, runbook: zmeshmovestuck, title: 'Tasks or last values are being copied to a new owner or replica', remedy: 'wait for the end before you stop another node' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: single_copy, runbook: zmeshsinglecopy, title: 'A node acks with a single copy, because the other members are gone', remedy: 'bring a member back, or run `zmesh forget` for each if the node should stay alone' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: disk_slow, runbook: zmeshdiskslow, title: 'A slow disk delays the acks of the whole mesh', remedy: 'give the node a faster disk, or drain it' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: disk_nearly_full, runbook: zmeshdiskfillingup, title: 'A disk is almost full', remedy: 'free some space, or finish or purge tasks' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: file_set_aside, runbook: zmeshfilesetaside, title: 'A data folder has damaged or stale files', remedy: 'the log says why they were set aside; then remove them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: no_data_dir, runbook: zmeshnodatadir, title: 'A node has no disk, although others have one', remedy: 'give it a data-dir' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: max_connections, runbook: zmeshmaxconnections, title: 'A node has all the clients that it may have', remedy: 'raise max-connections, or disconnect some' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: clients_refused, runbook: zmeshclientsrefused, title: 'A node refuses clients', remedy: '`zmesh check` names an address and the remedy for this reason' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: wrong_server_key, runbook: zmeshwrongserverkey, title: 'Clients have a wrong public key of the mesh', remedy: 'give them the file mesh.key, or add their key to `key` again' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: clients_denied, runbook: zmeshclientsdenied, title: 'Clients lack a permission', remedy: 'extend their [[client]] rule or their token, or correct the program' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: subscriber_duplicate, runbook: zmeshsubscriberduplicate, title: 'Subscribers with one name disconnect each other', remedy: 'give each program a name of its own, and connect its socket to each node once' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: subscriber_wildcard, runbook: zmeshsubscriberwildcard, title: 'A subscriber uses a wildcard, which zmesh does not have', remedy: 'subscribe to the prefix without the wildcard' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: subscriber_slow, runbook: zmeshslowconsumer, title: 'Subscribers do not keep up', remedy: 'check whether the program is stuck; `zmesh connections` lists its buffer' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: publishers_throttled, runbook: zmeshpublishersthrottled, title: 'Publishers have to wait', remedy: 'look for a slow link, or for a slow subscriber with the policy `block`' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: messages_lost, runbook: zmeshdrops, title: 'Messages were lost between nodes', remedy: 'look for a dead node or a link that is down' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: messages_dropped, runbook: zmeshdrops, title: 'Messages were dropped', remedy: 'the runbook explains each reason' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: data_dropped, runbook: zmeshdatadropped, title: 'A node has dropped data in the last ten minutes', remedy: '`zmesh check` says what and when, and the runbook explains each reason' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: service_down, runbook: zmeshservicedown, title: 'All requests of a service fail', remedy: 'start its workers, or repair them; `zmesh services` lists them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: service_unknown, runbook: zmeshserviceunknown, title: 'Requests name a service without workers, perhaps by mistake', remedy: 'start its workers, or correct the name' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: request_stuck, runbook: zmeshworkstuck, title: 'A request at an endpoint has had no reply for a minute', remedy: 'restart a worker that hangs, and then the caller; add workers, or raise `deadline`' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: requests_fail, runbook: zmeshrequestsfail, title: 'Some requests of a service fail', remedy: 'read the logs of its workers, start more, or raise its deadline' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: endpoint_down, runbook: zmeshendpointdown, title: 'An endpoint is down', remedy: '`zmesh check` names its address and its last error' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: deliveries_wait, runbook: zmeshdeliverieswait, title: 'A node that was away delivers no tasks until a member has said which are finished', remedy: 'wait while that member loads its disk; otherwise check its link, or restart it' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: queue_paused, runbook: zmeshqueuepaused, title: 'A work queue is paused', remedy: '`zmesh queue resume QUEUE` ends that' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: queue_outage, runbook: zmeshqueueoutage, title: 'All tasks of a work queue fail', remedy: 'repair its workers before its `outage` ends, or pause the queue' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: queue_failing, runbook: zmeshqueuefailing, title: 'The tasks of a work queue keep failing, and none is done', remedy: '`zmesh queue tasks QUEUE` shows why; repair the workers, or let them reject bad tasks' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: worker_broken, runbook: zmeshworkerbroken, title: 'A worker fails tasks that other workers then do', remedy: 'repair or stop it: `zmesh check` names its program or address' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: task_stuck, runbook: zmeshworkstuck, title: 'A job hangs, or a failing message holds up its topic', remedy: '`zmesh check` names the worker or the message, and the remedy' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: task_failing, runbook: zmeshworkstuck, title: 'A task keeps failing, while others are done', remedy: 'repair the workers, or let them reject the task, or cancel it' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: pushes_wait, runbook: zmeshworkstuck, title: 'A work queue commits none of the tasks that a node has for it', remedy: 'check the logs, disks and links of its owner and replica: `zmesh queue` names them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: consumer_restarting, runbook: zmeshconsumerrestarting, title: 'A program without acks keeps taking from a backlog and ending', remedy: 'if it crashes at its start, stop it until it is repaired' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: stray_queues, runbook: zmeshstrayqueues, title: 'A PUSH socket probably sends no queue name', remedy: 'add an [[endpoint]] with socket = "PUSH" and a queue, and connect the program to it' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: group_expired, runbook: zmeshgroupexpired, title: 'A group misses messages, because its consumers have stayed away', remedy: 'start a consumer and raise `absence`, or end the group with `zmesh queue delete QUEUE`' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: queue_without_workers, runbook: zmeshtasksunattended, title: 'Tasks wait in a work queue without workers', remedy: 'start its workers, or correct the queue''s name; for a worker from cron, set `warn-after`' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: queue_without_replica, runbook: zmeshqueuewithoutcopy, title: 'A work queue has no complete replica', remedy: 'check the link to the replica''s node, and stop the owner only with a drain' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: queue_full, runbook: zmeshqueuefillingup, title: 'A work queue is full', remedy: 'start more workers or restart hung ones, or raise its `tasks`, `size` or tasks-budget' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: group_overrun, runbook: zmeshgroupoverrun, title: 'Messages for a group were dropped, because it was full or too slow', remedy: 'start more consumers if it is full; otherwise publish with acks or through an XPUB socket' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: queue_behind, runbook: zmeshqueuebehind, title: 'Tasks wait too long for a free worker', remedy: 'start more workers or restart hung ones, or raise `warn-after` of the queue' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: dead_letters, runbook: zmeshdeadletters, title: 'A work queue has dead letters', remedy: 'read them with `zmesh queue dead QUEUE`, and retry or discard them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: dead_letters_dropped, runbook: zmeshdeadlettersdropped, title: 'Dead letters were dropped to make room for new tasks', remedy: 'repair the workers and run `zmesh queue retry QUEUE`, or save the other dead letters' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: tasks_died, runbook: zmeshtasksdead, title: 'Tasks have become dead letters', remedy: '`zmesh queue dead QUEUE` shows why they failed' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: tasks_too_old, runbook: zmeshtaskstooold, title: 'Tasks were dropped because of their age', remedy: 'start more workers, or raise `max-age` of the queue' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: tasks_over_budget, runbook: zmeshtasksoverbudget, title: 'The tasks of a node exceed their budget', remedy: 'raise tasks-budget, or add workers or a node' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: settings_differ, runbook: zmeshconfigdrift, title: 'The rules of the nodes differ', remedy: 'give all nodes the same settings, and reload them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: editions_differ, runbook: zmesholdedition, title: 'The settings of the nodes have different editions', remedy: 'give all nodes the same `edition`, and reload them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: rule_incomplete, runbook: zmesholdedition, title: 'A rule drops settings of a wider rule', remedy: 'set `edition = 2` at all nodes, so that it inherits them, or copy them into the rule' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: rule_ending, runbook: zmeshruleending, title: 'A rule that only an absent member had is about to end', remedy: 'if the rule should stay, add it to the other nodes before then, and reload them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: rule_removed, runbook: zmeshruleremoved, title: 'Last values have lost their rule, and are erased within an hour', remedy: 'to keep them, add the rule again at all nodes, and reload them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: rule_without_key, runbook: zmeshrulewithoutkey, title: 'No key file has the name of a client rule', remedy: 'put the key into the folder of the setting `clients`, or mute this for a rule of tokens' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: reload_refused, runbook: zmeshreloadrefused, title: 'A node has refused its new settings', remedy: 'correct them and reload again, before a restart fails with them' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: scrape_password, runbook: zmeshscrapepassword, title: 'Prometheus has a wrong password, and gets no series of queues and services', remedy: 'give it the one from `zmesh key --read-only-password`' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: certificate_expiring, runbook: zmeshcertificateexpiring, title: 'A TLS certificate expires within a week', remedy: 'renew tls-cert and tls-key, and send SIGHUP' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: certificate_expired, runbook: zmeshcertificateexpired, title: 'A TLS certificate has expired', remedy: 'renew tls-cert and tls-key, and send SIGHUP' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: edge_away, runbook: zmeshedgeaway, title: 'Edges have had no contact for too long', remedy: '`zmesh edges` lists them, and --forget removes one that is gone for good' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: edge_duplicate, runbook: zmeshedgeduplicate, title: 'Several edges use one name, so the loss of one would go unnoticed', remedy: 'give each a name or a key of its own, as `zmesh init --edge` does' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: uplink_offline, runbook: zmeshuplinkoffline, title: 'An edge cannot reach its hub', remedy: 'check its uplink, its key and the network; it keeps trying, and its backlog waits' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: uplink_route_broken, runbook: zmeshuplinkroutebroken, title: 'An edge is online, but could not reconnect to an address of its hub', remedy: 'repair what the error names, and reload the edge, which then tries all addresses again' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: uplink_behind, runbook: zmeshuplinkbehind, title: 'Something has waited for an uplink for 15 seconds', remedy: 'send less or get a faster line; if it waits for the hub, make room there or start its missing consumer' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: uplink_denied, runbook: zmeshuplinkrefused, title: 'An edge lacks a permission at its hub', remedy: 'extend its [[client]] rule at the hub, or add the names to local' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: uplink_refused, runbook: zmeshuplinkrefused, title: 'A hub does not take tasks, values or messages of an edge', remedy: 'they wait at the edge for a permission or rule, or as dead letters: `zmesh queues`' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: outbox_full, runbook: zmeshoutboxfull, title: 'An edge has no room to store acked messages for its hub', remedy: 'repair the uplink, publish less, or raise the edge''s tasks-budget' }
      - record: zmesh:finding_info
        expr: vector(1)
        labels: { finding: uplink_missing, runbook: zmeshuplinkoffline, title: 'Only some nodes of an edge have an uplink', remedy: 'give all nodes of an edge the same uplink, and keep them out of the hub''s mesh' }

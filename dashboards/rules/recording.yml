# Expressions that several alerts and dashboards use, computed once. They need a scrape every 5 to 15 s.
# Names: level:metric:operation.
groups:
  - name: zmesh-recording
    rules:
      # 1 for each node that responds. A hub and its edges are separate meshes, even if they share `cluster`, so
      # rules about a whole mesh join with this series, and group by `cluster` and `edge`.
      - record: zmesh:node_info
        expr: group by (cluster, edge, node, instance) (zmesh_edge_info or on (cluster, node, instance) zmesh_ready)
      # When each target last responded, and as which node. The rule reads its own result, so that the name stays
      # for as long as the target is listed.
      - record: zmesh:node_last_seen
        expr: |
          topk by (instance) (1,
            zmesh:node_info * time()
            or last_over_time(zmesh:node_last_seen[1h]) and on (instance) up
          )
      # 1 for each member that some node reports as dead. `node` is that member.
      - record: zmesh:member_dead
        expr: |
          group by (cluster, edge, node) (label_replace(
            (zmesh_finding{finding="member_dead"} > 0) * on (cluster, node, instance) group_left (edge) zmesh:node_info,
            "node", "$1", "subject", "(.*)"
          ))
      - record: zmesh:members_alive
        expr: |
          sum by (cluster, node, instance) (zmesh_members{state=~"alive|suspect"})
          * on (cluster, node, instance) group_left (edge) zmesh:node_info

      # The difference between the counters of messages in flight (see below) and the numbers that the
      # nodes report. It is 0 at any time, also under load. This must be one expression: a scrape
      # between two rules would change the counters.
      - record: zmesh:messages_unexplained
        expr: |
          sum by (cluster) (
              zmesh_messages_taken_total - zmesh_messages_done_total
            - on (cluster, node, instance) sum by (cluster, node, instance) (zmesh_messages_dropped_total{place="origin"})
          )
          + sum by (cluster) (
              zmesh_messages_routed_total - zmesh_messages_acked_total
            - on (cluster, node, instance) sum by (cluster, node, instance) (zmesh_messages_dropped_total{place="owner", reason!="interest_unknown"})
          )
          + sum by (cluster) (
              zmesh_messages_matched_total - zmesh_messages_delivered_total
            - on (cluster, node, instance) sum by (cluster, node, instance) (zmesh_messages_dropped_total{place="subscriber"})
          )
          - sum by (cluster) (zmesh_undone_messages + zmesh_unacked_messages + zmesh_queued_messages)

      # Messages in flight: taken but not done, routed but not acked, matched but neither delivered nor
      # dropped. Each difference is within one process, so a crash removes both of its sides. If the sum
      # does not return to 0 when nothing is published, messages were lost without being counted. The
      # origin, the owner and the subscriber's node balance separately, because a resent record would
      # count twice in a sum over all three. A message lost between two of them is never acked, so it
      # is never done.
      - record: zmesh:messages_unaccounted
        expr: |
          zmesh:messages_unexplained
          + sum by (cluster) (zmesh_undone_messages + zmesh_unacked_messages + zmesh_queued_messages)

      - record: zmesh:messages_taken:rate2m
        expr: sum by (cluster) (rate(zmesh_messages_taken_total[2m]))
      - record: zmesh:messages_delivered:rate2m
        expr: sum by (cluster) (rate(zmesh_messages_delivered_total[2m]))
      - record: zmesh:messages_dropped:rate2m
        expr: sum by (cluster, reason, place) (rate(zmesh_messages_dropped_total[2m]))

      - record: zmesh:message_done_seconds:p99
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(zmesh_message_done_seconds_bucket[2m])))

      # Number of different views; 1 if all nodes agree. count_values turns the value into a label, so
      # equal views count once. A view counts after a minute without a change: nodes are scraped at
      # different times, so they seem to disagree after each change. It counts at once while a ready
      # node is reported as dead. If all views have just changed, `group` says 1.
      - record: zmesh:views
        expr: |
          count by (cluster, edge) (count_values by (cluster, edge) ("view",
            (zmesh_view_hash and zmesh_ready == 1) * on (cluster, node, instance) group_left (edge) zmesh:node_info
            unless on (cluster, node, instance) (
              zmesh:node_info and on (cluster, node, instance) changes(zmesh_view_hash[1m]) > 0
              unless on (cluster, edge) (
                zmesh:node_info and on (cluster, edge, node) zmesh:member_dead and on (cluster, node, instance) zmesh_ready == 1
              )
            )
          ))
          or group by (cluster, edge) (zmesh:node_info and on (cluster, node, instance) zmesh_ready == 1)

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
          max by (cluster, edge) (
            (
              (max_over_time(zmesh:members_and_goodbyes[1h]) - zmesh:members_and_goodbyes)
              unless resets(zmesh_gossip_leaves_total[1h]) > 0
              and on (cluster, node, instance) zmesh_ready == 1
            )
            * ignoring (started, state) group_left () (zmesh_members{state="dead"} > bool 0)
            * on (cluster, node, instance) group_left (edge) zmesh:node_info
          )

      # How full each work queue is. A scrape without the password names no queue, and has only the fullest.
      - record: zmesh:work_queue_usage:ratio
        expr: zmesh_work_queue_usage_ratio or on (cluster, node, instance) zmesh_work_queues_usage_ratio

      # What counts against each `setting` at the nodes that own data.
      - record: zmesh:owner_bytes
        expr: |
          label_replace(zmesh_tasks_open_bytes and zmesh_partitions_owned > 0, "setting", "tasks-budget", "", "")
            * on (cluster, node, instance) group_left (edge) zmesh:node_info
          or label_replace(zmesh_kept_bytes and zmesh_partitions_owned > 0, "setting", "kept-size", "", "")
            * on (cluster, node, instance) group_left (edge) zmesh:node_info
      # The same at the fullest other owner. For the fullest one, that is the second.
      - record: zmesh:owner_bytes:fullest_other
        expr: |
          0 * zmesh:owner_bytes + on (cluster, edge, setting) group_left ()
            max by (cluster, edge, setting) (zmesh:owner_bytes) > zmesh:owner_bytes
          or 0 * zmesh:owner_bytes + on (cluster, edge, setting) group_left ()
            max by (cluster, edge, setting) (zmesh:owner_bytes unless topk by (cluster, edge, setting) (1, zmesh:owner_bytes))
      # The same after the loss of that owner, as `zmesh check` estimates it. Tasks spread evenly. Values include
      # replicas, so they grow in proportion, and of two owners, each has all of them already.
      - record: zmesh:owner_bytes:after_loss
        expr: |
          zmesh:owner_bytes{setting="tasks-budget"} + zmesh:owner_bytes:fullest_other
            / on (cluster, edge, setting) group_left () (count by (cluster, edge, setting) (zmesh:owner_bytes) - 1)
          or zmesh:owner_bytes{setting="kept-size"} / (1 - zmesh:owner_bytes:fullest_other
            / on (cluster, edge, setting) group_left () clamp_min(sum by (cluster, edge, setting) (zmesh:owner_bytes), 1))
            and on (cluster, edge, setting) count by (cluster, edge, setting) (zmesh:owner_bytes) > 2

  # Generated by `chaos-tests alerts` from the catalogue of findings. Do not edit below this line.

# Expressions that several alerts and dashboards use, computed once. They need a scrape every 5 to 15 s.
# Names: level:metric:operation.
groups:
  - name: zmesh-recording
    rules:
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
      # different times, so they seem to disagree after each change. If all views have just changed,
      # `group` says 1.
      - record: zmesh:views
        expr: |
          count by (cluster) (count_values by (cluster) ("view",
            zmesh_view_hash unless changes(zmesh_view_hash[1m]) > 0
            and on (cluster, node, instance) zmesh_ready == 1
          ))
          or group by (cluster) (zmesh_ready == 1)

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
      # Members that were lost within the last hour and not replaced: the largest decrease of that sum at
      # any node, because a node that started after the loss does not see a decrease. A node that has not
      # joined does not count, because it knows no members. `unless` matches only series without
      # `started`: they do not count for an hour after their count of leaves began again.
      - record: zmesh:members_missing
        expr: |
          max by (cluster) (
            (max_over_time(zmesh:members_and_goodbyes[1h]) - zmesh:members_and_goodbyes)
            unless resets(zmesh_gossip_leaves_total[1h]) > 0
            and on (cluster, node, instance) zmesh_ready == 1
          )

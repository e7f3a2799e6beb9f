# Alerts for conflux. They expect one scrape job, named "conflux", with the operators' port of every node.
groups:
  - name: conflux
    rules:
      - alert: ConfluxNodeDown
        expr: up{job="conflux"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Start the node or its machine. If the machine is lost, start an empty node under its name, or restore the backup."
      - alert: ConfluxNoLeader
        expr: max by (job) (conflux_node_has_quorum * ignoring (role) conflux_node_role{role="leader"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No leader has a majority, so no call is answered"
          description: "Start the missing voters. If they are lost, restore the backup."
      - alert: ConfluxNeedsAttention
        expr: conflux_trouble == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.node }} has trouble of the kind {{ $labels.kind }}"
          description: "Run `conflux status` on that node, which names the cause and the next step."
      - alert: ConfluxBackupLags
        expr: conflux_backup_lag_seconds > 300
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The backup lacks the calls of the last {{ $value | humanizeDuration }}"
          description: "Run `conflux status` on the leader, and check the bucket and its credentials."
      - alert: ConfluxBackupUnverified
        expr: time() - conflux_backup_read_back_timestamp_seconds > 600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The leader {{ $labels.node }} has not read the backup back for over an hour"
          description: "Run `conflux status` on the leader, and then `conflux verify`."
      - alert: ConfluxTablesRepaired
        expr: increase(conflux_tables_repairs_total[1h]) > 0 or (conflux_tables_repairs_total > 0 unless conflux_tables_repairs_total offset 1h)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has found its tables damaged, and has built them again"
          description: "Check that node's disk, and whatever else changes its data directory."
      - alert: ConfluxLeaderWithoutBackup
        expr: (conflux_node_role{role="leader"} == 1 unless on (job, node) conflux_backup_uploads_total) and on (job) conflux_backup_uploads_total
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The leader {{ $labels.node }} keeps no backup, although other nodes would"
          description: "Start all voters with the same --keep."
      - alert: ConfluxServerRestarts
        expr: increase(conflux_server_failures_total[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "The server functions of {{ $labels.node }} end repeatedly"
          description: "Read their errors in the node's log."
      - alert: ConfluxEffectsGivenUp
        expr: increase(conflux_effects_given_up_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Effects of the kind {{ $labels.kind }} have ended with an error"
          description: "Find them with `conflux log`, and check their receiver."
      - alert: ConfluxEffectsBacklog
        expr: conflux_effects_oldest_seconds > 600
        labels: { severity: warning }
        annotations:
          summary: "An effect of the kind {{ $labels.kind }} has been open for {{ $value | humanizeDuration }}"
          description: "Check the receiver. If it is only slow, raise --effects-running."
      - alert: ConfluxUsersWait
        expr: sum by (job, limit) (rate(conflux_calls_delayed_total[5m])) > 10
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Calls wait for the limit {{ $labels.limit }}"
          description: "`conflux status` names the busiest rooms, methods and views."
      - alert: ConfluxBusyRoom
        expr: conflux_busiest_room_ratio > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "One room takes half a processor on {{ $labels.node }}, and its users wait"
          description: "`conflux status` names its methods and views. Make them cheaper, or divide the room."
      - alert: ConfluxSweepLasts
        expr: conflux_sweep_running == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "Sleeping rooms are still being adapted to the last upgrade"
          description: "`conflux status` shows the progress, and any room that fails."
      - alert: ConfluxPurgeLasts
        expr: conflux_purge_pending == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has not carried out the last purge"
          description: "Run `conflux purge`, which says what it waits for."

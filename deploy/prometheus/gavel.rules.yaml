# Alerts about gavel, for Prometheus 2.42 or later. Scrape the HTTP address of each coordinator and
# each participant, and give the coordinators of one log one job. To change a threshold, edit a copy.
groups:
  - name: gavel
    rules:
      - alert: GavelNoOwner
        expr: |
          max by (namespace, job) (last_over_time(gavel_log_owner[1d]))
            unless on (namespace, job) gavel_log_owner == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "No coordinator of {{ $labels.job }} decides transactions"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelnoowner
      - alert: GavelProcessDown
        expr: up == 0 and on (namespace, job, instance) last_over_time(gavel_build_info[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} does not answer"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelprocessdown
      - alert: GavelHeuristicOutcome
        expr: gavel_heuristic_open > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} transactions ended differently at their databases"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelheuristicoutcome
      - alert: GavelCommitsLost
        expr: gavel_resource_loss > 0
        labels: {severity: critical}
        annotations:
          summary: "A failover of {{ $labels.resource }} has lost committed transactions, or may have"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelcommitslost
      - alert: GavelManualAction
        expr: |
          gavel_alarms_total{label!~"HEURISTIC.*"}
            > (gavel_alarms_total offset 15m or gavel_alarms_total * 0)
        labels: {severity: critical}
        annotations:
          summary: "A prepared branch at {{ $labels.resource }} needs an operator (label {{ $labels.label }})"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelmanualaction
      - alert: GavelInDoubtOld
        expr: gavel_in_doubt_oldest_age_seconds > 60
        labels: {severity: critical}
        annotations:
          summary: "A branch at {{ $labels.resource }} has been prepared for {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelindoubtold
      - alert: GavelResourceDown
        expr: gavel_resource_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The coordinator cannot use {{ $labels.resource }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelresourcedown
      - alert: GavelPreparedSlots
        expr: gavel_resource_prepared / (gavel_resource_prepared_limit > 0) > 0.8
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the prepared transactions of {{ $labels.resource }} are used"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelpreparedslots
      - alert: GavelFsyncSlow
        expr: histogram_quantile(0.99, rate(gavel_log_fsync_duration_seconds_bucket[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The log's disk takes {{ $value | humanizeDuration }} for a sync"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelfsyncslow
      - alert: GavelDiskFull
        expr: gavel_log_room == 0
        labels: {severity: critical}
        annotations:
          summary: "The log has no room for new transactions"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gaveldiskfull
      - alert: GavelDiskFilling
        expr: predict_linear(gavel_log_disk_free_bytes[1h], 2 * 3600) < 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The log's disk is full in less than two hours"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gaveldiskfilling
      - alert: GavelKeysFull
        expr: gavel_idempotency_keys / gavel_idempotency_keys_limit > 0.9
        labels: {severity: warning}
        annotations:
          summary: "The log holds {{ $value | humanizePercentage }} of the idempotency keys that it can"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelkeysfull
      - alert: GavelForeignPrepared
        expr: gavel_foreign_prepared > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} prepared transactions of others at {{ $labels.resource }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelforeignprepared
      - alert: GavelOtherLog
        expr: gavel_resource_other_logs > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Another log works at {{ $labels.resource }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelotherlog
      - alert: GavelCertificateExpires
        expr: gavel_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.setting }} expires in {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations.md#gavelcertificateexpires

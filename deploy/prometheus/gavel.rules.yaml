# Alerts about gavel, for Prometheus 2.42 or later. Scrape the HTTP address of each coordinator and
# each participant, and give the coordinators of one log one job. To change a rule, edit a copy.
# Most rules fire on gavel_health_incident: the verdict that the console and gavel status show. The
# others need the history of a metric, or also concern participants.
groups:
  - name: gavel
    rules:
      - alert: GavelNoOwner
        expr: |
          max by (namespace, job) (last_over_time(gavel_log_owner[1d]))
            unless on (namespace, job) (gavel_log_owner == 1
              unless on (namespace, job, instance) gavel_health_incident{alert="GavelNoOwner"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "No coordinator of {{ $labels.job }} decides transactions"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelnoowner
      - alert: GavelProcessDown
        expr: up == 0 and on (namespace, job, instance) last_over_time(gavel_build_info[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} does not answer"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelprocessdown
      - alert: GavelHeuristicOutcome
        expr: max without (alert, state) (gavel_health_incident{alert="GavelHeuristicOutcome"})
        labels: {severity: critical}
        annotations:
          summary: "{{ if $labels.resource }}Transactions lack their marker after a failover of {{ $labels.resource }}: run gavel tx resolve --delegate {{ $labels.resource }} --abort --dry-run{{ else }}Transactions ended differently at their databases{{ end }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelheuristicoutcome
      - alert: GavelCommitsLost
        expr: max without (alert, state) (gavel_health_incident{alert="GavelCommitsLost"})
        labels: {severity: critical}
        annotations:
          summary: "A failover of {{ $labels.resource }} has lost committed transactions, or may have"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelcommitslost
      - alert: GavelManualAction
        expr: |
          gavel_alarms_total{label!~"HEURISTIC.*"}
            > (gavel_alarms_total offset 15m or gavel_alarms_total * 0)
          or on (namespace, job, instance, resource)
            max without (alert, state) (gavel_health_incident{alert="GavelManualAction"})
        labels: {severity: critical}
        annotations:
          summary: "A prepared branch at {{ $labels.resource }} needs an operator{{ with $labels.label }} (label {{ . }}){{ end }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelmanualaction
      - alert: GavelInDoubtOld
        expr: max without (alert, state) (gavel_health_incident{alert="GavelInDoubtOld", state="critical"})
        labels: {severity: critical}
        annotations:
          summary: "A branch at {{ $labels.resource }} has been prepared for more than a minute"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelindoubtold
      - alert: GavelSessionsBlocked
        expr: max without (alert, state) (gavel_health_incident{alert="GavelSessionsBlocked"})
        labels: {severity: critical}
        annotations:
          summary: "A prepared branch at {{ $labels.resource }} blocks other sessions"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelsessionsblocked
      - alert: GavelResourceDown
        expr: max without (alert, state) (gavel_health_incident{alert="GavelResourceDown"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The coordinator cannot use {{ $labels.resource }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelresourcedown
      - alert: GavelPreparedSlots
        expr: max without (alert) (gavel_health_incident{alert="GavelPreparedSlots"})
        labels: {severity: "{{ $labels.state }}"}
        annotations:
          summary: "At least 80 % of the prepared transactions of {{ $labels.resource }} are used"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelpreparedslots
      - alert: GavelConnections
        expr: max without (alert) (gavel_health_incident{alert="GavelConnections"})
        for: 1m
        labels: {severity: "{{ $labels.state }}"}
        annotations:
          summary: "The server of {{ $labels.resource }} is short of connections"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelconnections
      - alert: GavelFsyncSlow
        expr: histogram_quantile(0.99, rate(gavel_log_fsync_duration_seconds_bucket[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The log's disk takes {{ $value | humanizeDuration }} for a sync"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelfsyncslow
      - alert: GavelLogMissing
        expr: max without (alert, state) (gavel_health_incident{alert="GavelLogMissing"})
        labels: {severity: critical}
        annotations:
          summary: "The log's directory was deleted or moved under the running coordinator"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavellogmissing
      - alert: GavelDiskFull
        expr: max without (alert, state) (gavel_health_incident{alert="GavelDiskFull"})
        labels: {severity: critical}
        annotations:
          summary: "The log has no room for new transactions"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gaveldiskfull
      - alert: GavelDiskFilling
        expr: predict_linear(gavel_log_disk_free_bytes[1h], 2 * 3600) < 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The log's disk is full in less than two hours"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gaveldiskfilling
      - alert: GavelKeysFull
        expr: max without (alert, state) (gavel_health_incident{alert="GavelKeysFull"})
        labels: {severity: warning}
        annotations:
          summary: "Transactions with an idempotency key are refused, or will be soon"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelkeysfull
      - alert: GavelForeignPrepared
        expr: gavel_foreign_prepared > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} prepared transactions of others at {{ $labels.resource }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelforeignprepared
      - alert: GavelOtherLog
        expr: max without (alert, state) (gavel_health_incident{alert="GavelOtherLog"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Another log works at {{ $labels.resource }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelotherlog
      - alert: GavelCertificateExpires
        expr: gavel_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.setting }} expires in {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelcertificateexpires
      - alert: GavelTransactionsFailing
        expr: max without (alert, state) (gavel_health_incident{alert="GavelTransactionsFailing"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Far more transactions than usual do not commit"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gaveltransactionsfailing
      - alert: GavelMessagesWaiting
        expr: max without (alert, state) (gavel_health_incident{alert="GavelMessagesWaiting"})
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "Messages at {{ $labels.resource }} wait for their broker"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelmessageswaiting
      - alert: GavelMessagesDead
        expr: max without (alert, state) (gavel_health_incident{alert="GavelMessagesDead"})
        labels: {severity: warning}
        annotations:
          summary: "A broker has refused messages of {{ $labels.resource }}"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelmessagesdead
      - alert: GavelResourcePaused
        expr: max without (alert, state) (gavel_health_incident{alert="GavelResourcePaused"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} is still paused or draining"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelresourcepaused
      - alert: GavelStandbyNotReady
        expr: max without (alert, state) (gavel_health_incident{alert="GavelStandbyNotReady"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.instance }} cannot read the log"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelstandbynotready
      - alert: GavelStandbyLost
        expr: gavel_standbys_lost > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The owner {{ $labels.instance }} of {{ $labels.job }} has lost a standby"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelstandbylost
      - alert: GavelHealthUnknown
        expr: |
          max without (alert, state) (gavel_health_incident{alert="GavelHealthUnknown"})
            or (gavel_log_owner unless gavel_health_state)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot check everything, so other alerts may be missing"
          runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelhealthunknown

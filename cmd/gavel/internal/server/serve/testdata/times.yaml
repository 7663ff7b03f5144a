# What the rules do in time, for promtool test rules.
rule_files: [../../../../../../deploy/prometheus/gavel.rules.yaml]
evaluation_interval: 15s
tests:
  - name: a crash is reported unless a standby takes over
    interval: 15s
    input_series:
      - {series: 'gavel_log_owner{job="alone", instance="g1"}', values: '1x8 _x400'}
      - {series: 'gavel_log_owner{job="three", instance="g1"}', values: '1x8 _x400'}
      - {series: 'gavel_log_owner{job="three", instance="g2"}', values: '0x8 1x400'}
      - {series: 'gavel_log_owner{job="three", instance="g3"}', values: '0x400'}
    alert_rule_test:
      - {eval_time: 2m, alertname: GavelNoOwner}
      - &gone
        eval_time: 10m
        alertname: GavelNoOwner
        exp_alerts:
          - exp_labels: {severity: critical, job: alone}
            exp_annotations:
              summary: No coordinator of alone decides transactions
              runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelnoowner
      - {<<: *gone, eval_time: 90m}

  - name: the first alarm with a label is reported, for a while
    interval: 15s
    input_series:
      - {series: 'gavel_alarms_total{resource="a", label="@I"}', values: '_x8 1x400'}
    alert_rule_test:
      - {eval_time: 1m, alertname: GavelManualAction}
      - eval_time: 3m
        alertname: GavelManualAction
        exp_alerts:
          - exp_labels: {severity: critical, resource: a, label: '@I'}
            exp_annotations:
              summary: A prepared branch at a needs an operator (label @I)
              runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelmanualaction
      - {eval_time: 20m, alertname: GavelManualAction}

  - name: a disk that fills up is reported before it is full
    interval: 1m
    input_series:
      - {series: 'gavel_log_disk_free_bytes{instance="slowly"}', values: '1000000-100x60'}
      - {series: 'gavel_log_disk_free_bytes{instance="soon"}', values: '1000000-10000x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: GavelDiskFilling}
      - eval_time: 30m
        alertname: GavelDiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, instance: soon}
            exp_annotations:
              summary: The log's disk is full in less than two hours
              runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gaveldiskfilling

  - name: an owner whose log has stopped is no owner, and a version without a verdict is not well
    interval: 15s
    input_series:
      - {series: 'gavel_log_owner{job="alone", instance="g1"}', values: '1x40'}
      - {series: 'gavel_health_state{job="alone", instance="g1"}', values: '2x40'}
      - {series: 'gavel_health_incident{job="alone", instance="g1", alert="GavelNoOwner", state="critical"}', values: '1x40'}
      - {series: 'gavel_log_owner{job="old", instance="g2"}', values: '1x40'}
    alert_rule_test:
      - *gone
      - eval_time: 10m
        alertname: GavelHealthUnknown
        exp_alerts:
          - exp_labels: {severity: warning, job: old, instance: g2}
            exp_annotations:
              summary: g2 cannot check everything, so other alerts may be missing
              runbook_url: https://github.com/gavel-tx/gavel/blob/main/docs/operations/runbooks.md#gavelhealthunknown

# Alerting rules for Kron (see operations/metrics.md). Every process reports on all timers, so the rules take the maximum per job.
# Kron's series disappear while it's down, which would resolve every alert. The lines with job:kron_ready:none keep them firing instead.
groups:
  - name: kron
    rules:
      # Prometheus jobs with no ready Kron process. A job is tracked for a week after its last report, or for as long as it's still scraped.
      - record: job:kron_ready:none
        expr: |
          group by (job) (last_over_time(kron_ready[7d]) or job:kron_ready:none and on (job) up)
          unless on (job) kron_ready == 1

      # Keeps firing for a week or more after a scrape target disappears, so silence it when you retire an app.
      - alert: KronDown
        expr: job:kron_ready:none or absent(kron_ready) unless on () job:kron_ready:none
        for: 5m
        annotations:
          summary: No Kron process is ready

      - alert: KronNodeUnreachable
        expr: max by (job) (kron_cluster_nodes_unreachable) > 0
        for: 5m
        annotations:
          summary: A cluster node is unreachable

      - alert: KronQuorumLost
        expr: max by (job) (kron_cluster_quorum) == 0
        for: 1m
        annotations:
          summary: The cluster has lost its quorum, so nothing is running

      # Replace import|backup with your daily timers' IDs. A timer that has never succeeded is measured from its creation.
      - alert: KronTimerNoRecentSuccess
        expr: |
          time() - max by (job, tenant, timer) (
            last_over_time({__name__=~"kron_timer_(last_success|created)_timestamp_seconds", timer=~"import|backup"}[7d])
          ) > 26 * 3600
          or max by (job, tenant, timer) (ALERTS{alertname="KronTimerNoRecentSuccess"}) and on (job) job:kron_ready:none
        annotations:
          summary: "Timer {{ $labels.timer }} hasn't succeeded in 26 hours"

      # Replace mail with the tasks that should succeed every day.
      - alert: KronTaskNoRecentSuccess
        expr: |
          time() - max by (job, task) (last_over_time(kron_task_last_success_timestamp_seconds{task=~"mail"}[7d])) > 26 * 3600
          or max by (job, task) (ALERTS{alertname="KronTaskNoRecentSuccess"}) and on (job) job:kron_ready:none
        annotations:
          summary: "Task {{ $labels.task }} hasn't succeeded in 26 hours"

      # The issues that `kron health` lists (see operations/health.md), except those with a rule of their own.
      - alert: KronCriticalIssue
        expr: |
          max by (job, check, kind, tenant, queue, task, timer, name) (
            kron_health_issue{severity="critical", kind!~"stopped|no-leader|node-down|disk-full|disk-stalled"}
            or ALERTS{alertname="KronCriticalIssue"} and on (job) job:kron_ready:none
            or ALERTS{alertname="KronCriticalIssue"} and on (job, check) kron_health_check{status="pending"}
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Kron reports {{ $labels.kind }}: {{ or $labels.timer $labels.task $labels.queue $labels.name $labels.check }}"

      - alert: KronWarningIssue
        expr: |
          max by (job, check, kind, tenant, queue, task, timer, name) (
            kron_health_issue{severity="warning", kind!~"stopped|no-leader|node-down|disk-full|disk-stalled"}
            or ALERTS{alertname="KronWarningIssue"} and on (job) job:kron_ready:none
            or ALERTS{alertname="KronWarningIssue"} and on (job, check) kron_health_check{status="pending"}
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Kron reports {{ $labels.kind }}: {{ or $labels.timer $labels.task $labels.queue $labels.name $labels.check }}"

      - alert: KronDiskFull
        expr: |
          max by (job, instance) (kron_journal_writable) == 0
          or max by (job, instance) (ALERTS{alertname="KronDiskFull"}) and on (job) job:kron_ready:none
        annotations:
          summary: "Kron can't write to disk on {{ $labels.instance }}"

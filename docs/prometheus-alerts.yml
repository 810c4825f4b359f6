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

      - alert: KronTimerFailing
        expr: |
          max by (job, tenant, timer) (kron_timer_failing) == 1
          or max by (job, tenant, timer) (ALERTS{alertname="KronTimerFailing"}) and on (job) job:kron_ready:none
        annotations:
          summary: "Timer {{ $labels.timer }} is failing: its last run is dead"

      # A missed occurrence moves the due time forward, so this keeps firing until the timer succeeds.
      - alert: KronTimerOverdue
        expr: |
          (
            time() - max by (job, tenant, timer) (kron_timer_next_run_timestamp_seconds) > 15 * 60
            or max by (job, tenant, timer) (ALERTS{alertname="KronTimerOverdue"})
              and time() - max by (job, tenant, timer) (kron_timer_last_success_timestamp_seconds) > 15 * 60
          ) unless max by (job, tenant, timer) (kron_timer_paused) == 1
          or max by (job, tenant, timer) (ALERTS{alertname="KronTimerOverdue"}) and on (job) job:kron_ready:none
        annotations:
          summary: "Timer {{ $labels.timer }} is more than 15 minutes overdue"

      # Fires for at least 15 minutes, and until the task succeeds again. increase() would miss a counter that starts at 1.
      - alert: KronJobsDead
        expr: |
          max by (job, task) (kron_task_finished_total{outcome="dead"})
            > max by (job, task) (kron_task_finished_total{outcome="dead"} offset 15m)
          or (max by (job, task) (kron_task_last_dead_timestamp_seconds) > 0) > time() - 15 * 60
          or max by (job, task) (kron_task_last_dead_timestamp_seconds) > max by (job, task) (kron_task_last_success_timestamp_seconds)
          or max by (job, task) (ALERTS{alertname="KronJobsDead"}) and on (job) job:kron_ready:none
        annotations:
          summary: "Task {{ $labels.task }} has dead jobs"

      - alert: KronJobsWaiting
        expr: |
          max by (job, task) (kron_task_waiting_seconds) > 15 * 60 unless on (job) kron_paused == 1
          or max by (job, task) (ALERTS{alertname="KronJobsWaiting"}) and on (job) job:kron_ready:none
        annotations:
          summary: "Task {{ $labels.task }} has a job that's been waiting for more than 15 minutes"

      - alert: KronNotificationsFailing
        expr: |
          max by (job, rule) (kron_notification_failing_seconds) > 15 * 60
          or max by (job, rule) (ALERTS{alertname="KronNotificationsFailing"}) and on (job) job:kron_ready:none
        annotations:
          summary: "Notifications for rule {{ $labels.rule }} have been failing for more than 15 minutes"

      - alert: KronPaused
        expr: |
          max by (job) (kron_paused) == 1
          or max by (job) (ALERTS{alertname="KronPaused"}) and on (job) job:kron_ready:none
        for: 6h
        annotations:
          summary: Kron has been paused for 6 hours

      - alert: KronDiskFull
        expr: |
          max by (job, instance) (kron_journal_writable) == 0
          or max by (job, instance) (ALERTS{alertname="KronDiskFull"}) and on (job) job:kron_ready:none
        annotations:
          summary: "Kron can't write to disk on {{ $labels.instance }}"

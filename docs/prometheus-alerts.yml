# Alert rules for Kron, see metrics.md. Each process gives the figures of all timers, so the rules take the maximum of a job.
groups:
  - name: kron
    rules:
      - alert: KronIsDown
        expr: max by (job) (kron_ready) == 0 or absent(kron_ready)
        for: 5m
        annotations:
          summary: No process of Kron is ready

      # Write the ids of your daily timers here. A timer that has never succeeded counts from its creation.
      - alert: KronTimerHasNoSuccess
        expr: |
          time() - max by (job, tenant, timer) (
            {__name__=~"kron_timer_(last_success|created)_timestamp_seconds", timer=~"import|backup"}
          ) > 26 * 3600
        annotations:
          summary: "Timer {{ $labels.timer }} has not succeeded for 26 hours"

      # Write the names of the tasks that run each day here.
      - alert: KronTaskHasNoSuccess
        expr: time() - max by (job, task) (kron_task_last_success_timestamp_seconds{task=~"mail"}) > 26 * 3600
        annotations:
          summary: "Task {{ $labels.task }} has not succeeded for 26 hours"

      - alert: KronTimerIsFailing
        expr: max by (job, tenant, timer) (kron_timer_failing) == 1
        annotations:
          summary: "The last run of timer {{ $labels.timer }} is dead"

      - alert: KronTimerIsOverdue
        expr: |
          time() - max by (job, tenant, timer) (kron_timer_next_run_timestamp_seconds) > 15 * 60
          unless max by (job, tenant, timer) (kron_timer_paused) == 1
        annotations:
          summary: "Timer {{ $labels.timer }} was due more than 15 minutes ago"

      - alert: KronJobsDie
        expr: max by (job, task) (increase(kron_task_ended_total{outcome="dead"}[15m])) > 0
        annotations:
          summary: "Runs of task {{ $labels.task }} have died"

      - alert: KronJobsWait
        expr: max by (job, task) (kron_task_waiting_seconds) > 15 * 60 unless on (job) kron_paused == 1
        annotations:
          summary: "A run of task {{ $labels.task }} has waited for more than 15 minutes"

      - alert: KronIsPaused
        expr: max by (job) (kron_paused) == 1
        for: 6h
        annotations:
          summary: Everything has been paused for 6 hours

      - alert: KronDiskIsFull
        expr: kron_journal_writable == 0
        annotations:
          summary: "The disk of {{ $labels.instance }} accepts no writes"

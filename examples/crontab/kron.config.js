// Scheduled commands, as in a crontab, but with retries, timeouts, and a history.
//
//   npx kron runtime start --config examples/crontab/kron.config.js
//
// Then, in another terminal:
//
//   npx kron timer trigger disk-usage --wait
//   npx kron timer logs disk-usage
//
// To convert an existing crontab, see docs/migrate/crontab.md.

import { defineConfig } from "kron-scheduler";

export default defineConfig({
  timezone: "Europe/Riga",
  timers: {
    // Skips a run if the previous one is still going, so there's no need for flock.
    "disk-usage": { cron: "*/5 * * * *", command: ["df", "-h", "."], overlap: "skip" },

    // If the machine is off at 3:30, this runs once when it's back.
    backup: {
      cron: "30 3 * * *",
      command: ["sh", "-c", "mkdir -p backups && tar -czf backups/config-$(date +%F).tar.gz kron.config.js"],
      misfire: "once",
      timeout: "1h",
      retry: { maxAttempts: 3, base: "5m" },
    },
  },
  // Replaces MAILTO.
  notify: [{ on: ["dead", "missed", "late"], command: ["mail", "-s", "Kron alert", "root"] }],
});

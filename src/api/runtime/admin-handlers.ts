import type { adminOperations } from "../../contract/operations/admin-operations.ts";
import { currentMarks } from "../../core/plan/sync-plan.ts";
import { lazily } from "../../system/process/package-files.ts";
import { saveOutboxReport } from "../health/outbox-reports.ts";
import type { Handlers } from "../shared/handler-table.ts";
import { setMarks } from "./sync-marks.ts";
import { testNotifications } from "./test-notifications.ts";

const loadHealth = lazily(() => import("../health/health-monitor.ts"));
const loadImport = lazily(() => import("./import-history.ts"));
const loadMetricsModule = lazily(() => import("../telemetry/metrics.ts"));

export const adminHandlers: Handlers<typeof adminOperations> = {
  "notify.test": testNotifications,
  async "clock.trust"({ engine, call }) {
    engine.requireWritable();
    return { changed: await engine.clockMonitor.trust(call?.receipt({ changed: true })) };
  },
  "sync.marks": ({ engine }) => currentMarks(engine.state),
  "sync.mark": setMarks,
  "state.import": async (context, input) => (await loadImport()).importState(context, input),
  "ids.import": async (context, input) => (await loadImport()).importIds(context, input),
  "history.import": async (context, input) => (await loadImport()).importHistory(context, input),
  health: async (context, input) => (await loadHealth()).checkHealth(context, input),
  "outbox.report": saveOutboxReport,
  "runtime.metrics": async (context, input) => (await loadMetricsModule()).collectMetrics(context, input),
};

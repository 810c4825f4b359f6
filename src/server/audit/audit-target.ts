/** Describes what a request acts on, for the `target` field of an audit record. */

import { truncateText } from "../../primitives/describe.ts";
import { isPlainObject } from "../../primitives/guards.ts";

/**
 * Input fields that identify or select something, and their labels. Payloads and definitions may hold secrets, so
 * they're never included.
 */
const labels = {
  action: "action",
  dryRun: "dry_run",
  id: "timer",
  name: "timer",
  timerId: "timer",
  ids: "timer",
  runId: "run",
  workerId: "worker",
  nodeId: "node",
  queue: "queue",
  prefix: "prefix",
  task: "task",
  tasks: "task",
  tags: "tag",
  group: "group",
  state: "state",
  error: "error",
  text: "text",
  query: "query",
} as const;

const maxValuesPerLabel = 10;
const maxValueLength = 200;

/**
 * Returns the target in logfmt, such as `tenant=acme timer=nightly`, or undefined if the request names nothing. `input`
 * doesn't have to be valid. The jobs or runs of a batch are listed as if the request had named them directly.
 */
export function auditTarget(input: unknown, tenant: unknown): string | undefined {
  const request = isPlainObject(input) ? input : {};
  const items = [request, request.jobs, request.runs].flat().filter(isPlainObject);

  const values = new Map<string, Set<string>>();
  if (typeof tenant === "string" && tenant !== "") values.set("tenant", new Set([tenant]));
  for (const [field, label] of Object.entries(labels)) {
    // In a selection, `error` is a filter. In a worker's report, it's the failure message.
    if (field === "error" && request.action === undefined) continue;
    for (const value of items.flatMap((item) => item[field])) {
      if (typeof value === "string" || value === true || (field === "group" && typeof value === "number"))
        values.set(label, (values.get(label) ?? new Set()).add(String(value)));
    }
  }

  return [...values].flatMap(([label, all]) => formatPairs(label, [...all])).join(" ") || undefined;
}

function formatPairs(label: string, values: readonly string[]): string[] {
  const pairs = values.slice(0, maxValuesPerLabel).map((value) => {
    const text = truncateText(value, maxValueLength);
    return `${label}=${/^[\w.:/@-]+$/.test(text) ? text : JSON.stringify(text)}`;
  });
  return values.length > pairs.length ? [`${label}_count=${values.length}`, ...pairs] : pairs;
}

/**
 * OpenTelemetry support. Each attempt gets a span, linked to the span that enqueued its work. The log stores that span
 * as a `traceparent` (W3C Trace Context), so the link survives across processes and restarts.
 *
 * Kron doesn't import `@opentelemetry/api`. That package keeps the app's tracer in a global that all of its 1.x copies
 * share, and we read it from there. There's nothing to install or load, and it works in bundled apps.
 */

import type { ContextManager, Span, SpanContext, TracerProvider } from "@opentelemetry/api";
import { splitScopedId } from "../core/model/ids.ts";
import { snoozeMsOf } from "../core/model/items/retry.ts";
import { errorFields, type LoggedError } from "../core/model/runs/logged-error.ts";
import type { AttemptOutcome } from "../core/model/runs/outcome.ts";
import { redactErrorText } from "../core/views/redact-text.ts";
import type { AttemptSpan, AttemptSpec, StepSpan } from "../ports.ts";
import { ignoreErrors } from "../primitives/errors.ts";

/** The OpenTelemetry globals that the app has registered. */
interface OtelGlobals {
  readonly trace?: TracerProvider;
  readonly context?: ContextManager;
}

const apiKey = Symbol.for("opentelemetry.js.api.1");
const spanKey = Symbol.for("OpenTelemetry Context Key SPAN");
/** `SpanKind.CONSUMER`. */
const consumerKind = 4;
/** `SpanStatusCode.ERROR`. */
const errorCode = 2;
const traceparentPattern = /^00-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}$/;

function otelGlobals(): OtelGlobals | undefined {
  return (globalThis as { [apiKey]?: OtelGlobals })[apiKey];
}

/** Returns `value` if it's a valid `traceparent`, or undefined. The spec says to ignore invalid ones. */
export function parseTraceparent(value: unknown): string | undefined {
  return typeof value === "string" && traceparentPattern.test(value) ? value : undefined;
}

/** Adds the active span's `traceparent` to `request`. Returns `request` itself if there's no active span. */
export function withActiveTrace<Request extends object>(request: Request): Request {
  const span = otelGlobals()?.context?.active().getValue(spanKey) as Span | undefined;
  const traceparent = span && traceparentOf(span.spanContext());
  return traceparent === undefined ? request : { ...request, traceparent };
}

function traceparentOf({ traceId, spanId, traceFlags }: SpanContext): string | undefined {
  return parseTraceparent(`00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`);
}

type TracedSpec = Pick<
  AttemptSpec,
  | "jobId"
  | "timerId"
  | "runId"
  | "attempt"
  | "snoozeCount"
  | "isManual"
  | "scheduledAtMs"
  | "startedAtMs"
  | "traceparent"
  | "target"
>;

/**
 * Starts an attempt's span, or returns undefined if the app has no tracer. It's the root of a new trace, since the work
 * may be days old.
 */
export function startAttemptSpan(spec: TracedSpec): AttemptSpan | undefined {
  const api = otelGlobals();
  if (api?.trace === undefined) return undefined;

  const { trace, context: manager } = api;
  const { target, attempt, traceparent: from } = spec;
  const { name, tenant } = splitScopedId(spec.timerId);
  const task = target.kind === "task" ? target.task : undefined;

  const attributes = {
    "kron.job.id": splitScopedId(spec.jobId).name,
    "kron.timer.id": spec.timerId === spec.jobId ? undefined : name,
    "kron.tenant": tenant ?? undefined,
    "kron.task": task,
    "kron.target": target.kind,
    "kron.run.id": spec.runId,
    "kron.run.is_manual": spec.isManual,
    "kron.run.late_ms":
      attempt === 1 && !spec.snoozeCount ? Math.max(0, spec.startedAtMs - spec.scheduledAtMs) : undefined,
    "kron.attempt": attempt,
  };
  const links = from === undefined ? [] : [{ context: remoteContextOf(from) }];

  // Leave job IDs out of the name, because tracing tools group spans by it.
  const spanName = task === undefined ? "kron.run" : `kron.run ${task}`;
  // If the app's sampler or span processor throws, that should lose the span, not the run.
  const span = ignoreErrors(() =>
    trace.getTracer("kron-scheduler").startSpan(spanName, { kind: consumerKind, root: true, attributes, links }),
  );
  if (span === undefined) return undefined;

  return {
    traceparent: traceparentOf(span.spanContext()),
    around: (call) => withSpan(manager, span, call),
    end: (outcome, error) => ignoreErrors(() => endSpan(span, outcome, error)),
    startStep: (step, startTime) =>
      ignoreErrors((): StepSpan => {
        // A step's name often has an ID in it too.
        const options = {
          attributes: { "kron.job.id": attributes["kron.job.id"], "kron.task": task, "kron.step": step },
          ...(startTime !== undefined && { startTime }),
        };
        const child = withSpan(manager, span, () => trace.getTracer("kron-scheduler").startSpan("kron.step", options));
        return {
          around: (call) => withSpan(manager, child, call),
          end: (error) => ignoreErrors(() => endSpan(child, error === undefined ? "SUCCEEDED" : "FAILED", error)),
        };
      }),
  };
}

function withSpan<Result>(manager: ContextManager | undefined, span: Span, call: () => Result): Result {
  return manager === undefined ? call() : manager.with(manager.active().setValue(spanKey, span), call);
}

function remoteContextOf(traceparent: string): SpanContext {
  const [, traceId = "", spanId = "", flags = ""] = traceparent.split("-");
  return { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
}

function endSpan(span: Span, outcome: AttemptOutcome, error: LoggedError | undefined): void {
  const isSnoozed = outcome === "FAILED" && error !== undefined && snoozeMsOf(error) !== undefined;
  span.setAttribute("kron.outcome", isSnoozed ? "SNOOZED" : outcome);

  if (error !== undefined && outcome !== "CANCELLED" && !isSnoozed) {
    const { name: rawName, message: rawMessage, stack, code } = errorFields(error);
    const name = redactErrorText(rawName);
    const message = redactErrorText(rawMessage);
    span.recordException({ name, message, ...(stack !== null && { stack: redactErrorText(stack) }) });
    span.setAttribute("error.type", redactErrorText(code ?? rawName)).setStatus({ code: errorCode, message });
  }

  span.end();
}

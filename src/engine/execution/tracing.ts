/**
 * OpenTelemetry: a span for each attempt, with a link to the span that handed its work over. The log keeps that span as a `traceparent`
 * (W3C Trace Context), so the link holds across processes and restarts.
 *
 * Kron does not import `@opentelemetry/api`. That package keeps the tracer of the application in a global variable, which all its copies of
 * version 1 share, and Kron reads it there. So nothing is loaded, nothing has to be installed, and it works in bundled applications.
 */

import type { Context, ContextManager, Span, SpanContext, TracerProvider } from "@opentelemetry/api";
import { splitScopedId } from "../../core/model/ids.ts";
import type { AttemptOutcome } from "../../core/model/outcome.ts";
import type { LoggedError } from "../../core/model/record.ts";
import { redactErrorText } from "../../core/views/redact-text.ts";
import type { AttemptOrder, AttemptSpan } from "../../ports.ts";

/** What the application has registered. */
interface Registered {
  readonly trace?: TracerProvider;
  readonly context?: ContextManager;
}

const apiKey = Symbol.for("opentelemetry.js.api.1");
const spanKey = Symbol.for("OpenTelemetry Context Key SPAN");
/** `SpanKind.CONSUMER` and `SpanStatusCode.ERROR`. */
const [consumerKind, errorCode] = [4, 2];
const traceparentPattern = /^00-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}$/;

function registered(): Registered | undefined {
  return (globalThis as { [apiKey]?: Registered })[apiKey];
}

/** `value` if it is a `traceparent`, else undefined. The standard says to ignore a wrong one. */
export function readTraceparent(value: unknown): string | undefined {
  return typeof value === "string" && traceparentPattern.test(value) ? value : undefined;
}

/** `request` with the `traceparent` of the span in which the caller runs. Without one it is `request` itself. */
export function withActiveTrace<Request extends object>(request: Request): Request {
  const span = registered()?.context?.active().getValue(spanKey) as Span | undefined;
  const traceparent = span && traceparentOf(span.spanContext());
  return traceparent === undefined ? request : { ...request, traceparent };
}

function traceparentOf({ traceId, spanId, traceFlags }: SpanContext): string | undefined {
  return readTraceparent(`00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`);
}

type TracedOrder = Pick<
  AttemptOrder,
  "timerId" | "runId" | "attempt" | "isManual" | "scheduledAtMs" | "startedAtMs" | "traceparent" | "target"
>;

/** Begins the span of an attempt; undefined if the application has no tracer. It begins a trace of its own, as its work may be days old. */
export function beginSpan(order: TracedOrder): AttemptSpan | undefined {
  const api = registered();
  if (api?.trace === undefined) return undefined;
  const { trace, context: manager } = api;
  const { target, attempt, traceparent: from } = order;
  const { name, tenant } = splitScopedId(order.timerId);
  const task = target.kind === "task" ? target.task : undefined;
  const attributes = {
    "kron.timer.id": name,
    "kron.tenant": tenant ?? undefined,
    "kron.task": task,
    "kron.target": target.kind,
    "kron.run.id": order.runId,
    "kron.run.is_manual": order.isManual,
    "kron.run.late_ms": attempt === 1 ? Math.max(0, order.startedAtMs - order.scheduledAtMs) : undefined,
    "kron.attempt": attempt,
  };
  const [, traceId = "", spanId = "", flags = ""] = from?.split("-") ?? [];
  const links =
    from === undefined
      ? []
      : [{ context: { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true } }];
  // The ids of jobs are no part of the name, as tools group spans by it.
  const title = task === undefined ? "kron.run" : `kron.run ${task}`;
  const span = unfailing(() =>
    trace.getTracer("kron-scheduler").startSpan(title, { kind: consumerKind, root: true, attributes, links }),
  );
  if (span === undefined) return undefined;
  const active = (context: Context): Context => context.setValue(spanKey, span);
  return {
    traceparent: traceparentOf(span.spanContext()),
    around: (call) => (manager === undefined ? call() : manager.with(active(manager.active()), call)),
    end: (outcome, error) => unfailing(() => endSpan(span, outcome, error)),
  };
}

function endSpan(span: Span, outcome: AttemptOutcome, error: LoggedError | undefined): void {
  span.setAttribute("kron.outcome", outcome);
  if (error !== undefined && outcome !== "CANCELLED") {
    const [name, rawMessage, stack, code] = error;
    const message = redactErrorText(rawMessage);
    span.recordException({ name, message, ...(stack !== null && { stack: redactErrorText(stack) }) });
    span.setAttribute("error.type", code ?? name).setStatus({ code: errorCode, message });
  }
  span.end();
}

function unfailing<Result>(call: () => Result): Result | undefined {
  try {
    return call();
  } catch {
    // A sampler or processor of the application has thrown. That must cost the span, and not the run.
    return undefined;
  }
}

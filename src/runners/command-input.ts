/** What a command starts with: its environment and its standard input. */

import { userInfo } from "node:os";
import { basename } from "node:path";
import type { CommandTarget } from "../core/model/items/definition.ts";
import type { Notification } from "../core/model/notification.ts";
import { formatInstant } from "../core/time/instant.ts";
import { decodeValue } from "../core/values/encoded-value.ts";
import type { AttemptSpec } from "../ports.ts";
import { ignoreErrors } from "../primitives/errors.ts";
import { withAbsolutePreloads } from "../system/process/node-options.ts";
import { type Environment, inheritableEnvironment, resolveReferences } from "./environment.ts";
import { serializePayload } from "./serialize-payload.ts";

/** Programs that read a message's body from standard input. */
const mailPrograms: ReadonlySet<string> = new Set(["mail", "mailx", "bsd-mailx", "s-nail", "mutt", "neomutt"]);
/** A line of an email has at most 998 bytes (RFC 5322, section 2.1.1), and a character takes up to four. */
const mailLinePattern = /.{1,240}(?: |$)|.{1,240}/gmu;

/**
 * Merges Kron's environment (minus its secrets), the target's `env`, and the variables that describe the run, in that
 * order.
 */
export function commandEnvironment(target: CommandTarget, spec: AttemptSpec, own: Environment): Record<string, string> {
  const environment = withLoginVariables(own);
  const variables = withAbsolutePreloads(inheritableEnvironment(environment));
  for (const [name, text] of Object.entries(target.env)) {
    variables[name] = resolveReferences(text, environment, `env.${name}`);
  }
  return { ...variables, ...runVariables(spec) };
}

/** Returns the bytes for a command's standard input, or undefined if it gets none. */
export function commandInput({ command }: CommandTarget, spec: AttemptSpec): Uint8Array | undefined {
  const payload = decodeValue(spec.payload);
  const isMail = spec.notification !== undefined && mailPrograms.has(basename(command[0] ?? ""));
  const text: unknown = isMail ? (payload as Partial<Notification> | undefined)?.text : undefined;

  const input = serializePayload(typeof text === "string" ? formatMail(text) : payload);
  if (input.kind === "none") return undefined;
  return input.kind === "json" ? Buffer.concat([input.bytes, Buffer.from("\n")]) : input.bytes;
}

/** `mail` takes a line that starts with a tilde for a command, and a lone period for the end of the message. */
function formatMail(text: string): string {
  const lines = text.match(mailLinePattern) ?? [];
  return lines.map((line) => `${line.replace(/^[~.]/, " $&").trimEnd()}\n`).join("");
}

/**
 * cron always sets these, but systemd doesn't for a service that runs as root. Without `HOME`, `$HOME/tmp/*` would mean
 * `/tmp/*`, which is also why a user with no home directory doesn't get `/`.
 */
function withLoginVariables(environment: Environment): Environment {
  const { HOME, LOGNAME, USER, SHELL } = environment;
  if (process.platform === "win32" || (HOME && LOGNAME && USER && SHELL)) return environment;

  const user = currentUser();
  return {
    ...environment,
    HOME: HOME || user.home,
    LOGNAME: LOGNAME || user.name,
    USER: USER || user.name,
    SHELL: SHELL || "/bin/sh",
  };
}

let cachedUser: { readonly uid: number | undefined; readonly name: string; readonly home: string } | undefined;

/** Cached, because the lookup may block on a directory service. */
function currentUser(): { readonly name: string; readonly home: string } {
  const uid = process.geteuid?.();
  if (cachedUser !== undefined && cachedUser.uid === uid) return cachedUser;

  // A container may run as a user who isn't in /etc/passwd.
  const info = ignoreErrors(() => userInfo());
  const user = { uid, name: info?.username ?? String(uid), home: info?.homedir || "/nonexistent" };
  if (info !== undefined) cachedUser = user;
  return user;
}

function runVariables(spec: AttemptSpec): Record<string, string> {
  return {
    KRON_TIMER_ID: spec.timerId,
    KRON_RUN_ID: spec.runId,
    KRON_ATTEMPT: String(spec.attempt),
    KRON_MAX_ATTEMPTS: String(spec.maxAttempts),
    KRON_IS_MANUAL: spec.isManual ? "1" : "0",
    KRON_SCHEDULED_AT: formatInstant(spec.scheduledAtMs),
    KRON_DUE_AT: formatInstant(spec.dueAtMs),
    KRON_STARTED_AT: formatInstant(spec.startedAtMs),
    KRON_MISSED_COUNT: String(spec.missedCount),
    KRON_IDEMPOTENCY_KEY: spec.idempotencyKey,
    KRON_FENCING_TOKEN: String(spec.fencingToken),
    ...(spec.span?.traceparent !== undefined && { TRACEPARENT: spec.span.traceparent }),
  };
}

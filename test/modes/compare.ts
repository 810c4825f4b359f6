/** The differential test: a script must leave the same trace by every route as it does in embedded mode. */

import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { type Deployment, deploy } from "../support/modes.ts";
import { type Difference, differences } from "./differences.ts";
import { direct, type Route } from "./routes.ts";
import { defineTasks } from "./tasks.ts";
import { type Note, recordTrace, type Script } from "./trace.ts";

type Traces = ReadonlyMap<string, readonly Note[]>;

const maxReportedScripts = 5;

export class Comparison {
  readonly #scripts: Readonly<Record<string, Script>>;
  readonly #concurrency: number;
  #embedded: Promise<Traces> | undefined;

  /** Concurrent scripts share writes, which is faster. But one's call may then take in a row that another's would miss. */
  constructor(scripts: Readonly<Record<string, Script>>, { concurrency = 1 } = {}) {
    this.#scripts = scripts;
    this.#concurrency = concurrency;
  }

  /** Rejects if a trace differs in a way that isn't allowed. Resolves to the allowed differences that came up. */
  async check(deployment: Deployment, route: Route): Promise<ReadonlySet<Difference>> {
    this.#embedded ??= deploy("embedded").then((embedded) => this.#record(embedded, direct).finally(embedded.close));
    const expected = await this.#embedded;
    const actual = await this.#record(deployment, route);

    const seen = new Set<Difference>();
    const isAllowed = (embedded: unknown, value: unknown): boolean => {
      if (!route.hasOutbox || !isObject(embedded) || !isObject(value)) return false;

      const difference = differences.find(({ explains }) => explains(embedded, value));
      if (difference !== undefined) seen.add(difference);
      return difference !== undefined;
    };

    const problems = [...expected].flatMap(([name, trace]) => {
      const mismatch = describeMismatch(trace, actual.get(name) ?? [], isAllowed);
      return mismatch === undefined ? [] : `${name}: ${mismatch}`;
    });
    if (problems.length === 0) return seen;

    const summary = `${problems.length} of ${expected.size} scripts differ from embedded mode`;
    throw new Error([summary, ...problems.slice(0, maxReportedScripts)].join("\n\n"));
  }

  async #record(deployment: Deployment, route: Route): Promise<Traces> {
    defineTasks(deployment.kron);
    // Other processes can only rely on the tasks' options once the leader has them.
    await (await deployment.kron.enqueue("mirror")).result();
    const connection = await route.open(deployment);

    const traces = new Map<string, readonly Note[]>();
    const remaining = Object.entries(this.#scripts).values();
    const work = async (): Promise<void> => {
      for (const [name, script] of remaining) {
        const trace = await recordTrace(connection, script).catch((cause: Error) => {
          throw new Error(`${name}: ${cause.stack}`, { cause });
        });
        traces.set(name, trace);
      }
    };

    await Promise.all(Array.from({ length: this.#concurrency }, work)).finally(connection.close);
    return traces;
  }
}

/** Returns the steps up to the first note that differs, and its diff, or undefined if the traces match. */
function describeMismatch(
  expected: readonly Note[],
  actual: readonly Note[],
  isAllowed: (embedded: unknown, value: unknown) => boolean,
): string | undefined {
  if (expected.length !== actual.length) return `Expected ${expected.length} notes, got ${actual.length}`;

  const values = actual.map(({ value }) => value);
  const at = expected.findIndex(({ value }, i) => !isDeepStrictEqual(value, values[i]) && !isAllowed(value, values[i]));
  if (at < 0) return undefined;

  const steps = expected.slice(0, at + 1).map(({ label }) => label);
  const diff = new assert.AssertionError({
    actual: values[at],
    expected: expected[at]?.value,
    operator: "deepStrictEqual",
  });
  return `${steps.join(", ")}\n${diff.message.replace(/^(.{120}).+$/gm, "$1…")}`;
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null;
}

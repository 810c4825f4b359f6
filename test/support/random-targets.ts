/** Arbitraries for targets, both as parsed specs and as user options. */

import { isolations, type TargetSpec } from "../../src/core/model/items/definition.ts";
import type { TargetOptions } from "../../src/core/options/target-options.ts";
import { fc } from "./fast-check.ts";

/** Always uses the default prototype, since `assert.equal` treats null-prototype objects as different. */
function record<T>(model: { [K in keyof T]: fc.Arbitrary<T[K]> }): fc.Arbitrary<T> {
  return fc.record(model, { noNullPrototype: true });
}

const maybe = <T>(of: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> => fc.option(of, { nil: undefined });
const text = fc.string({ unit: "grapheme", maxLength: 20 }).filter((value) => !value.includes("\0"));
/** Short, awkward strings, so that equal targets come up occasionally and field boundaries are ambiguous. */
const awkwardString = fc.oneof(fc.constantFrom("a", '"', ",", "[", "]]", "a,b", "\\", "0", " "), text);
const name = fc.oneof(
  fc.constantFrom("A", "B", "PATH", "_", "constructor", "toString"),
  fc.stringMatching(/^[A-Z_][A-Z0-9_]{0,6}$/),
);
const headerName = fc.constantFrom("a", "b", "x-1", "authorization", "constructor", "content-type");
const headerValue = fc.stringMatching(/^[\t\x20-\x7e\x80-\xff]{0,12}$/);
const path = awkwardString.map((value) => `./${value.trim()}x.js`);
const smallInteger = fc.nat(3);

/** Values that survive a JSON round trip unchanged. */
const json: fc.Arbitrary<unknown> = fc
  .jsonValue({ maxDepth: 3, stringUnit: "grapheme" })
  .filter((value) => !/"(__proto__|constructor|prototype)":/.test(JSON.stringify(value)))
  .map((value) => JSON.parse(JSON.stringify(value)) as unknown);

function sorted(env: Record<string, string>): Record<string, string> {
  return Object.fromEntries(Object.entries(env).sort(([a], [b]) => (a < b ? -1 : 1)));
}

const ranges = fc.array(fc.tuple(fc.integer({ min: 100, max: 300 }), fc.integer({ min: 300, max: 599 })), {
  minLength: 1,
  maxLength: 3,
});

/** Targets that `parseTarget` can return. */
export const targets: fc.Arbitrary<TargetSpec> = fc.oneof(
  fc.constant({ kind: "callback" as const }),
  record({ kind: fc.constant("task" as const), task: fc.constantFrom("mail", "mail,", '"') }),
  record({
    kind: fc.constant("module" as const),
    path,
    export: fc.constantFrom("default", "run", '"'),
    isolate: fc.constantFrom(...isolations),
    maxHeapMb: smallInteger,
    maxRunsPerThread: smallInteger,
    maxMemoryBytes: smallInteger,
  }),
  record({
    kind: fc.constant("command" as const),
    command: fc.array(awkwardString, { maxLength: 3 }).map((rest) => ["x", ...rest]),
    cwd: maybe(fc.constantFrom("/tmp", "a")),
    env: fc.dictionary(name, awkwardString, { maxKeys: 3, noNullPrototype: true }).map(sorted),
    shell: fc.constant(false),
  }),
  record({
    kind: fc.constant("command" as const),
    command: awkwardString.map((value) => [`x${value}`]),
    cwd: fc.constant(undefined),
    env: fc.constant({}),
    shell: fc.constant(true),
  }),
  record({
    kind: fc.constant("http" as const),
    method: fc.constantFrom("POST", "PUT", "DELETE"),
    url: awkwardString.map((value) => `https://example.com/${encodeURIComponent(value)}`),
    headers: fc.uniqueArray(fc.tuple(headerName, headerValue), { selector: ([key]) => key, maxLength: 3 }),
    body: maybe(json),
    success: ranges,
  }),
);

/** Options that `parseTarget` accepts. */
export const targetOptions: fc.Arbitrary<TargetOptions> = fc.oneof(
  fc.constant({}),
  record<TargetOptions>({
    module: fc.oneof(path, fc.constantFrom("file:///a/b.js", new URL("file:///c%20d.js"), "C:\\jobs\\a.js")),
    export: maybe(fc.constantFrom("run", "default")),
    isolate: maybe(fc.constantFrom(...isolations)),
    maxHeap: maybe(fc.integer({ min: 16 * 2 ** 20, max: 2 ** 40 })),
    maxRunsPerThread: maybe(fc.integer({ min: 1, max: 1_000_000_000 })),
    maxMemory: maybe(
      fc.oneof(fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }), fc.constantFrom("512MB", "1.5 GiB")),
    ),
  }),
  record<TargetOptions>({
    command: fc.array(awkwardString, { maxLength: 3 }).map((rest) => ["x", ...rest]),
    cwd: maybe(fc.constantFrom("/tmp", "a")),
    env: maybe(fc.dictionary(name, awkwardString, { maxKeys: 3 })),
    shell: maybe(fc.constant(false)),
  }),
  record<TargetOptions>({ command: awkwardString.map((value) => `x${value}`), shell: fc.constant(true) }),
  record<TargetOptions>({
    http: fc.oneof(
      fc.constantFrom("http://localhost", "https://[::1]:8080/x?y#z", "HTTP://ex.com:80"),
      record({
        url: fc.constant("https://example.com/ü"),
        method: maybe(fc.constantFrom("POST", "PUT", "PATCH", "DELETE", "OPTIONS")),
        headers: maybe(fc.dictionary(headerName, headerValue, { maxKeys: 3 })),
        body: maybe(json),
        success: maybe(fc.oneof(fc.constant(200), fc.constant("2xx"), fc.constant([201, "300-399", "4xx"]))),
      }),
      record({ url: fc.constant("https://example.com/"), method: maybe(fc.constantFrom("GET", "HEAD")) }),
    ),
  }),
);

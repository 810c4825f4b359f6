/** Records the calls to `node:fs` that decide what survives a power loss. */

import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { relative } from "node:path";
import { ok } from "uvu/assert";

/**
 * Runs `work`, and returns its steps: `write <path>`, `truncate <path>`, `rename <new path>`, `remove <path>`, and
 * `sync <path>` once a sync has finished. Paths are relative to `root`. A file must be opened during the trace.
 */
export async function traceFiles(root: string, work: (steps: string[]) => unknown): Promise<string[]> {
  const steps: string[] = [];
  const paths = new Map<unknown, unknown>();
  const record = (action: string, file: unknown): void => {
    const path = paths.get(file) ?? file;
    if (typeof path === "string") steps.push(`${action} ${relative(root, path) || "."}`);
  };

  const originals = { fdatasync: fs.fdatasync };
  const watch = (name: keyof typeof fs, onReturn: (args: unknown[], result: unknown) => void): void => {
    const original = fs[name] as (...args: unknown[]) => unknown;
    Object.assign(originals, { [name]: original });
    Reflect.set(fs, name, (...args: unknown[]) => {
      const result = original(...args);
      onReturn(args, result);
      return result;
    });
  };

  watch("openSync", ([path], file) => paths.set(file, path));
  watch("writeSync", ([file]) => record("write", file));
  watch("ftruncateSync", ([file]) => record("truncate", file));
  watch("unlinkSync", ([path]) => record("remove", path));
  watch("fsyncSync", ([file]) => record("sync", file));
  watch("fdatasyncSync", ([file]) => record("sync", file));
  watch("renameSync", ([from, to]) => {
    for (const [file, path] of paths) if (path === from) paths.set(file, to);
    record("rename", to);
  });
  Reflect.set(fs, "fdatasync", (file: number, done: fs.NoParamCallback) =>
    originals.fdatasync(file, (error) => {
      record("sync", file);
      done(error);
    }),
  );
  syncBuiltinESMExports();

  try {
    await work(steps);
    return steps;
  } finally {
    Object.assign(fs, originals);
    syncBuiltinESMExports();
  }
}

/** Asserts that `expected` happened in order, perhaps with other steps in between. `*` matches part of a name. */
export function assertSteps(steps: readonly string[], ...expected: readonly string[]): void {
  let position = -1;
  for (const step of expected) {
    const pattern = new RegExp(`^${step.replaceAll(".", "\\.").replaceAll("*", "[^/]*")}$`);
    position = steps.findIndex((actual, index) => index > position && pattern.test(actual));
    ok(position >= 0, `Missing "${step}" of [${expected.join(", ")}] in: ${steps.join(", ")}`);
  }
}

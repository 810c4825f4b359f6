/**
 * Adds the built-ins that Kron uses and Node.js 24 lacks, for `npm run test:edge`, whose sources have no build of 26.
 * Nothing else may load this: Kron doesn't support 24.
 */

function define(prototype: object, name: string, value: unknown): void {
  if (!(name in prototype)) Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
}

function getOrInsertComputed<Key, Value>(this: Map<Key, Value>, key: Key, compute: (key: Key) => Value): Value {
  if (!this.has(key)) this.set(key, compute(key));
  return this.get(key) as Value;
}

function getOrInsert<Key, Value>(this: Map<Key, Value>, key: Key, value: Value): Value {
  return this.getOrInsertComputed(key, () => value);
}

function toHex(this: Uint8Array): string {
  return Buffer.from(this).toString("hex");
}

for (const { prototype } of [Map, WeakMap]) {
  define(prototype, "getOrInsertComputed", getOrInsertComputed);
  define(prototype, "getOrInsert", getOrInsert);
}
define(Uint8Array.prototype, "toHex", toHex);

// The tests' own helpers need the workaround in src/system/system.ts too. The apps that they start get it from Kron.
if (process.arch === "riscv64" && /(\.test|test\/run)\.js$/.test(process.argv[1] ?? "")) {
  process.getBuiltinModule("node:v8").setFlagsFromString("--no-sparkplug");
}

// Children go through the script that loads this file, even if they're given their own environment.
process.execPath = "/usr/local/bin/node";

// Kron keeps preloads out of its own threads, but they need this one.
const threads = process.getBuiltinModule("node:worker_threads");
threads.Worker = class extends threads.Worker {
  constructor(...[entry, options]: ConstructorParameters<typeof threads.Worker>) {
    super(
      entry,
      options?.execArgv ? { ...options, execArgv: [...options.execArgv, "--require", __filename] } : options,
    );
  }
};

/**
 * The file that piscina's thread loads with `require`. The code is in `module-thread.ts`, which is loaded with
 * `import()`.
 *
 * When a thread is terminated while it requires an ES module, Node 20 aborts the whole process ("IsGraphAsync must be
 * used on an instantiated module"). Terminating it during an import is safe.
 */

type Main = typeof import("./module-thread.ts", { with: { "resolution-mode": "import" }});

module.exports = {
  run: async (task: Parameters<Main["run"]>[0]) => (await import("./module-thread.ts")).run(task),
};

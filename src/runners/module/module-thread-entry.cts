/**
 * The file that piscina's threads `require`. It loads the real code, `module-thread.ts`, with `import()`.
 *
 * If a thread is terminated while it's requiring an ES module, Node 20 aborts the whole process ("IsGraphAsync must be
 * used on an instantiated module"). Terminating it during an import is safe.
 */

type Main = typeof import("./module-thread.ts", { with: { "resolution-mode": "import" }});

module.exports = {
  run: async (assignment: Parameters<Main["run"]>[0]) => (await import("./module-thread.ts")).run(assignment),
};

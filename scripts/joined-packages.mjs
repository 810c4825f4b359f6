// Other packages that become a part of the built files, for `bundle.mjs` and `browser.mjs`.

import { isBuiltin } from "node:module";

/**
 * Packages that ship as one file each: what is exported, and the modules that are left out, with what stands in their place.
 * The framework compiles no schemas here, writes no log, is given no requests by hand, and has no plugins, trusted proxies or
 * routes with patterns. cron-parser makes a date with each expression, at which nobody looks.
 */
export const joinedPackages = {
  "@modelcontextprotocol/server": {
    exported:
      'export { Server } from "@modelcontextprotocol/server";\nexport { serveStdio } from "@modelcontextprotocol/server/stdio";',
    // Its validator checks only answers to questions that a server asks the user. Kron asks none.
    leftOut: {
      "@modelcontextprotocol/server/_shims":
        'export { default as process } from "node:process"; export class DefaultJsonSchemaValidator {}',
    },
  },
  ajv: { exported: 'export { Ajv } from "ajv";' },
  chokidar: { exported: 'export { watch } from "chokidar";' },
  "cron-parser": {
    exported: 'export { CronExpressionParser } from "cron-parser/dist/CronExpressionParser.js";',
    leftOut: { luxon: 'exports.DateTime = { fromMillis: () => ({ isValid: true, zoneName: "UTC" }) };' },
  },
  fastify: {
    exported: 'export { fastify } from "fastify";',
    leftOut: {
      "@fastify/ajv-compiler": "module.exports = () => undefined;",
      "@fastify/fast-json-stringify-compiler": "module.exports = () => undefined;",
      "@fastify/proxy-addr": "",
      "light-my-request": "",
      pino: "",
      "safe-regex2": "module.exports = () => true;",
      semver: "",
    },
  },
  msgpackr: {
    exported:
      'export { Packr, RESET_BUFFER_MODE, REUSE_BUFFER_MODE } from "msgpackr/pack";\nexport { Unpackr } from "msgpackr/unpack";',
  },
};

/** Puts texts in the place of modules, and imports those of Node: a `require()` would fail in an application that is bundled anew. */
export function withoutRequire(leftOut, resolveDir) {
  return {
    name: "without-require",
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /./ }, ({ path, kind }) => {
        if (path in leftOut) return { path, namespace: "left-out" };
        if (!isBuiltin(path)) return undefined;
        return kind === "require-call" ? { path, namespace: "node" } : { path, external: true };
      });
      onLoad({ filter: /./, namespace: "left-out" }, ({ path }) => ({ contents: leftOut[path], resolveDir }));
      onLoad({ filter: /./, namespace: "node" }, ({ path }) => ({
        contents: `import all from "node:${path.replace("node:", "")}"; module.exports = all;`,
      }));
    },
  };
}

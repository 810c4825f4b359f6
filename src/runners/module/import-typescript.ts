/**
 * Imports a TypeScript module in a thread. Neither tsx nor Vitest reaches threads by itself, so this sets up whichever
 * the project has. With neither, it's up to the runtime to strip the types.
 */

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { ignoreErrors } from "../../primitives/errors.ts";
import { isBun } from "../../system/process/bun.ts";
import { splitNodeOptions } from "../../system/process/node-options.ts";

type Namespace = Readonly<Record<string, unknown>>;
type Importer = (url: string) => Promise<Namespace>;

interface TsxManifest {
  readonly exports: { readonly "./esm/api": { readonly import: { readonly default: string } } };
}

interface TsxApi {
  register(): unknown;
}

interface Vite {
  createServer(config: object): Promise<{ ssrLoadModule(path: string): Promise<Namespace> }>;
}

const importNatively: Importer = (url) => import(url);
const vitestConfigNames = ["ts", "mts", "cts", "js", "mjs", "cjs"].map((extension) => `vitest.config.${extension}`);

/** Set up once per thread, and before the first import, because Node caches failed ones. */
let importer: Promise<Importer> | undefined;

export async function importTypeScript(url: string): Promise<Namespace> {
  importer ??= createImporter(url);
  return (await importer)(url);
}

async function createImporter(url: string): Promise<Importer> {
  if (isBun || "deno" in process.versions) return importNatively;

  // If tsx was installed globally or run by npx, only the flag that loaded it says where it is.
  const flags = [...process.execArgv, ...splitNodeOptions(process.env.NODE_OPTIONS)];
  const loaders = flags.flatMap((flag) => /^(?:--import=)?(file:.*\/tsx\/.*)/.exec(flag)?.[1] ?? []);
  const origins = [...loaders, url, "./index.js"];

  const tsx = findPackage("tsx", origins);
  if (tsx !== undefined) return registerTsx(tsx);

  const vitest = process.env.VITEST ? findPackage("vitest", origins) : undefined;
  return vitest === undefined ? importNatively : startVite(vitest);
}

/** Returns the path of the package's manifest, as seen from the first of the URLs that has one. */
function findPackage(name: string, origins: readonly string[]): string | undefined {
  const resolveFrom = (origin: string): string =>
    createRequire(origin.startsWith("file:") ? origin : join(process.cwd(), origin)).resolve(`${name}/package.json`);
  return origins.map((origin) => ignoreErrors(() => resolveFrom(origin))).find((path) => path !== undefined);
}

async function registerTsx(manifest: string): Promise<Importer> {
  const requireFromTsx = createRequire(manifest);
  (requireFromTsx("tsx/cjs/api") as TsxApi).register();

  // `require.resolve()` would return the CommonJS build.
  const { exports } = requireFromTsx(manifest) as TsxManifest;
  const api = new URL(exports["./esm/api"].import.default, pathToFileURL(manifest));
  ((await import(api.href)) as TsxApi).register();
  return importNatively;
}

/** Uses the same configuration as Vitest, for its aliases and plugins. The server listens on nothing. */
async function startVite(vitestManifest: string): Promise<Importer> {
  const entry = createRequire(vitestManifest).resolve("vite");
  const { createServer } = (await import(pathToFileURL(entry).href)) as Vite;
  const server = await createServer({
    configFile: vitestConfigNames.find((name) => existsSync(name)),
    mode: "test",
    appType: "custom",
    logLevel: "silent",
    server: { middlewareMode: true, hmr: false, ws: false, watch: null },
    optimizeDeps: { noDiscovery: true, include: [] },
  });
  return (url) => server.ssrLoadModule(fileURLToPath(url));
}

/**
 * Keeps the data directory out of build output, where the next build would silently delete every timer. It's easy to
 * end up there by accident: a Next.js standalone server changes into `.next/standalone` before it runs any application
 * code.
 */

import { basename, dirname, join, sep } from "node:path";
import type { Disk } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";

const frameworkOutputs = [".next", ".open-next", ".nuxt", ".output", ".svelte-kit", ".vercel", ".netlify"];
/**
 * These names have other uses too, so they only count next to a package.json, and only for the default data directory.
 */
const genericOutputs = ["dist", "build", "out"];

/** Throws `KRON_DIR_UNUSABLE` if `dataDir` is inside a directory that a build replaces. */
export function rejectBuildOutput(dataDir: string, disk: Pick<Disk, "exists">): void {
  const isDefault = dataDir.split(sep).includes(".kron");
  for (let path = dirname(dataDir); path !== dirname(path); path = dirname(path)) {
    const name = basename(path);
    const hasSibling = (sibling: string): boolean => disk.exists(join(dirname(path), sibling));
    const isOutput =
      frameworkOutputs.includes(name) ||
      // Next.js with a custom `distDir`.
      (name === "standalone" && hasSibling("BUILD_ID")) ||
      (isDefault && genericOutputs.includes(name) && hasSibling("package.json"));
    if (!isOutput) continue;

    throw new KronError(
      "KRON_DIR_UNUSABLE",
      `The data directory ${dataDir} is inside ${name}, so the next build would delete it`,
      {
        hint: "Set KRON_HOME or the dataDir option to an absolute path outside the build output, such as /var/lib/my-app/kron",
        details: { buildOutput: path },
      },
    );
  }
}

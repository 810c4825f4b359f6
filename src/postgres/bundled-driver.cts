/**
 * Gets `pg` into the bundle of an app that bundles Kron. This file is CommonJS because bundlers follow a plain
 * `require()`, and tolerate a missing package if it's inside a `try`.
 */

declare const require: (name: "pg") => { readonly Pool?: unknown };
declare const exports: { loadBundledPool: () => unknown };

/** Returns `pg.Pool`, or undefined if the bundle has no working copy of it. */
export declare function loadBundledPool(): unknown;

exports.loadBundledPool = () => {
  try {
    return require("pg").Pool;
  } catch {
    return undefined;
  }
};

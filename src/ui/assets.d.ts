// `scripts/browser.mjs` generates this module from `browser/`. The assets are inlined as strings, so they survive any
// bundler.

/** The dashboard's script, `kron.js`. */
export const script: string;
/** The stylesheet, `kron.css`. */
export const style: string;
/** The favicon, `kron.svg`. */
export const icon: string;

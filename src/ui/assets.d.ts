// `scripts/browser.mjs` builds this module from `browser/`. The files are texts in it, so that no bundler can lose them.

/** The program of the dashboard, `kron.js`. */
export const script: string;
/** Its style sheet, `kron.css`. */
export const style: string;
/** Its icon, `kron.svg`. */
export const icon: string;

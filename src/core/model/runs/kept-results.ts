/** The limits on what `keepStepResults` keeps. The dashboard names them, so this file has no imports. */

/** For each result or value. */
export const maxResultBytes = 64 * 1024;
/** For those of one round. */
export const maxRoundResultBytes = 256 * 1024;

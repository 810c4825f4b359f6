import type { Logger } from "../../src/ports.ts";

const ignore = (): void => undefined;

/** A logger that discards everything. */
export const quiet: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

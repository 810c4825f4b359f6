import { AsyncLocalStorage } from "node:async_hooks";

/** The user whose request is being served. It's apart from the rest so that a request can be what first loads Kron. */
export const session = new AsyncLocalStorage<string>();

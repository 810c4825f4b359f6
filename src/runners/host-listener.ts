/**
 * Accepts connections of host processes, which execute modules. It is a method of the socket on which the runtime
 * serves its directory. The method exists from the start; the registry behind it is loaded with the first module that
 * needs a host.
 */

import { KronError } from "../core/errors.ts";
import type { IpcMethod } from "../ipc/methods.ts";
import type { Link } from "../ports.ts";
import { attachMethod } from "./host-settings.ts";

/** Knows the host processes. */
export interface HostRegistry {
  /** Accepts the connection of a host. Throws when this runtime did not start it. */
  attach(params: unknown, link: Link): null;
  /** The hosts there are, as plain data. */
  hosts(): readonly object[];
  /** Later attempts get new hosts. The present ones end after their attempts. */
  renew(): void;
}

/** Accepts the hosts of one runtime. */
export class HostListener {
  /** Call it when it is known whether the directory's socket is served. */
  served: (isServed: boolean) => void = () => undefined;
  /** Resolves when `served` was called. */
  readonly isServed = new Promise<boolean>((resolve) => {
    this.served = resolve;
  });
  #registry: HostRegistry | undefined;

  /** The methods for the socket. */
  methods(): [name: string, method: IpcMethod][] {
    return [[attachMethod, { kind: "link", open: (params, link) => this.#attach(params, link) }]];
  }

  /** The hosts there are, as plain data. */
  hosts(): readonly object[] {
    return this.#registry?.hosts() ?? [];
  }

  /** See `HostRegistry`. */
  renew(): void {
    this.#registry?.renew();
  }

  /** Accepts hosts from now on. */
  open(registry: HostRegistry): void {
    this.#registry = registry;
  }

  #attach(params: unknown, link: Link): null {
    if (this.#registry !== undefined) return this.#registry.attach(params, link);
    throw new KronError("KRON_UNAUTHORIZED", "Expected a host that this runtime has started, it has started none");
  }
}

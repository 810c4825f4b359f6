import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron, type KronOptions } from "../../src/index.ts";
import { type DashboardAccess, dashboard } from "../../src/ui.ts";

/** A Kron instance with its dashboard on a local port. */
export class DashboardApp {
  readonly kron: Kron;
  access: DashboardAccess = { role: "operator", name: "ada" };
  readonly #server: Server;

  constructor(options: KronOptions) {
    this.kron = new Kron({ ...options, logger: quiet });
    this.#server = createServer(dashboard(this.kron, { authorize: () => this.access }));
  }

  async start(): Promise<void> {
    await Promise.all([this.kron.start(), once(this.#server.listen(0, "127.0.0.1"), "listening")]);
  }

  urlOf(route: string): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/#/${route}`;
  }

  /** Cuts the browser off, while Kron keeps running. */
  unplug(): void {
    this.#server.close().closeAllConnections();
  }

  async whileUnplugged(work: () => Promise<void>): Promise<void> {
    const { port } = this.#server.address() as AddressInfo;
    this.unplug();
    await work();
    await once(this.#server.listen(port, "127.0.0.1"), "listening");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.unplug();
    await this.kron.shutdown({ drain: 0 });
  }
}

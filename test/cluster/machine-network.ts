/**
 * Simulates a machine per node with network namespaces, joined by a bridge that this process is also attached to.
 * Faults behave as they do on a real network: packets are dropped silently and TCP retransmits. See
 * `test/support/private-network.ts` for how this process gets a namespace of its own.
 *
 * Cutting one direction of a link also drops the ACKs for the other direction, so TCP soon stalls both ways. For a true
 * one-way cut, use `proxy-network.ts`.
 */

import { type ChildProcessByStdio, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import type { Socket } from "node:net";
import type { Readable, Writable } from "node:stream";
import type { NodeEndpoints, NodeNetwork } from "./node-network.ts";

/** An unassigned MAC address. Frames sent to it are dropped. */
const blackHoleMac = "02:00:00:00:00:fe";
const subnet = "10.77.0";
const hostNumber = 254;

interface Machine {
  readonly number: number;
  readonly holder: Holder;
}

/** An idle process that keeps a network namespace alive. */
type Holder = ChildProcessByStdio<Writable, Readable, null>;

/** A bridge and the simulated machines attached to it. */
export class MachineNetwork implements NodeNetwork {
  readonly #machines = new Map<string, Machine>();
  #lastNumber = 0;
  /** Callbacks that undo the active faults. */
  readonly #undoCallbacks = new Map<string, () => void>();

  constructor() {
    ip("link add wire type bridge");
    ip(`address add ${subnet}.${hostNumber}/24 dev wire`);
    ip("link set wire up");
  }

  async allocate(): Promise<NodeEndpoints> {
    this.#lastNumber += 1;
    const number = this.#lastNumber;
    const holder = await createNamespace();
    const machine = { number, holder };
    ip(`link add port${number} type veth peer name eth0 address ${macAddressOf(number)} netns ${holder.pid}`);
    ip(`link set port${number} master wire up`);
    ip(`address add ${subnet}.${number}/24 dev eth0`, machine);
    for (const name of ["lo", "eth0"]) ip(`link set ${name} up`, machine);
    const host = `${subnet}.${number}`;
    const address = `${host}:7380`;
    this.#machines.set(address, machine);
    return { http: `${host}:7379`, raft: address, address, launcher: launcherOf(machine) };
  }

  cut(from: NodeEndpoints, to: NodeEndpoints): void {
    this.#dropPackets(this.#machineOf(from), this.#machineOf(to));
  }

  delay(): void {
    // Not supported, because few systems can add latency to an interface. Use `ProxyNetwork` instead.
  }

  /** Drops packets to a node from the clients, which run in this process. Other nodes can still reach it. */
  hide(endpoints: NodeEndpoints): void {
    this.#dropPackets(undefined, this.#machineOf(endpoints));
  }

  /** Takes a machine's link down. */
  unplug(endpoints: NodeEndpoints): void {
    const { number } = this.#machineOf(endpoints);
    ip(`link set port${number} down`);
    this.#undoCallbacks.set(`port${number}`, () => ip(`link set port${number} up`));
  }

  heal(): void {
    for (const undo of this.#undoCallbacks.values()) undo();
    this.#undoCallbacks.clear();
  }

  /** Deletes the bridge so that another can be created. Stop the nodes first. */
  close(): void {
    for (const { number, holder } of this.#machines.values()) {
      ip(`link delete port${number}`);
      holder.stdin.end();
    }
    ip("link delete wire");
  }

  /** Drops all packets from `from` to `to`. If `from` is undefined, the sender is this process. */
  #dropPackets(from: Machine | undefined, to: Machine): void {
    if (from === to) return;
    const device = from === undefined ? "wire" : "eth0";
    const send = (mac: string): void =>
      ip(`neighbour replace ${subnet}.${to.number} lladdr ${mac} nud permanent dev ${device}`, from);
    send(blackHoleMac);
    this.#undoCallbacks.set(`${from?.number} ${to.number}`, () => send(macAddressOf(to.number)));
  }

  #machineOf({ address }: NodeEndpoints): Machine {
    const machine = this.#machines.get(address);
    if (machine === undefined) throw new Error(`${address} is not on this network`);
    return machine;
  }
}

/** Creates a network namespace that lasts until this process exits, however it exits. */
async function createNamespace(): Promise<Holder> {
  const holder = spawn("unshare", ["--net", "cat"], { stdio: ["pipe", "pipe", "ignore"] });
  holder.stdin.write("?");
  // Once `cat` echoes, the namespace exists.
  await once(holder.stdout, "data");
  for (const handle of [holder, holder.stdin as Socket, holder.stdout as Socket]) handle.unref();
  return holder;
}

function launcherOf({ holder }: Machine): readonly string[] {
  return ["nsenter", "--target", String(holder.pid), "--net"];
}

/** Runs `ip` in a machine's namespace, or in this process's by default. */
function ip(args: string, machine?: Machine): void {
  const [command = "", ...rest] = [...(machine === undefined ? [] : launcherOf(machine)), "ip", ...args.split(" ")];
  execFileSync(command, rest, { stdio: ["ignore", "ignore", "inherit"] });
}

function macAddressOf(number: number): string {
  return `02:00:00:00:00:${number.toString(16).padStart(2, "0")}`;
}

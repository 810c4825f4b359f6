import { isKronError } from "../../primitives/errors.ts";
import { dial } from "./handshake.ts";

const maxHandshakesPerAddress = 8;

/**
 * Returns a `dial` that limits the handshakes in progress with each node. Every forwarded call opens a TLS connection,
 * and thousands at once would keep the leader from sending heartbeats. If a node is unreachable, the calls in line fail
 * too, rather than each timing out in turn.
 */
export function createDialQueue(dialNow = dial): typeof dial {
  /** By address: the last call in each line. */
  const tailsByAddress = new Map<string, Set<Promise<unknown>>>();

  return (address, context, hello) => {
    const tails = tailsByAddress.get(address) ?? new Set();
    tailsByAddress.set(address, tails);
    const [previous = Promise.resolve()] = tails.size < maxHandshakesPerAddress ? [] : tails;
    tails.delete(previous);

    const dialing = previous.then(() => dialNow(address, context, hello));
    const tail = dialing.catch((error: unknown) => {
      if (isKronError(error, "KRON_UNREACHABLE") && context.signal?.aborted !== true) throw error;
    });
    const forget = (): boolean => tails.delete(tail);
    tails.add(tail);
    void tail.then(forget, forget);

    return dialing;
  };
}

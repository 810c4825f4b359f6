/** The methods of a server, by name, and the parameters of each. Types only. */

import type { Link } from "../ports.ts";
import type { KronError } from "../primitives/errors.ts";

/** One method. It must check its parameters: they are any plain data that the client sent. */
export type IpcMethod =
  | {
      readonly kind: "unary";
      /** Returns the answer, or a promise of it: plain data. An error is sent as the answer too. */
      call(params: unknown, call: IpcCall): unknown;
    }
  | {
      readonly kind: "stream";
      /** Starts to push items, and may return before the last. An error ends the stream. */
      open(params: unknown, stream: IpcStream): void | Promise<void>;
    }
  | {
      readonly kind: "link";
      /** Returns the reply to the opening. Both sides may send messages from the start. */
      open(params: unknown, link: Link, peer: IpcPeer): unknown;
    };

/** One call of a method. */
export interface IpcCall {
  readonly peer: IpcPeer;
  /** Aborted with a `KronError` when the client cancels the call, its deadline passes, or the connection ends. */
  readonly signal: AbortSignal;
}

/** One stream, for its method. */
export interface IpcStream {
  /** Aborted as for a call, and when the method has ended the stream. */
  readonly signal: AbortSignal;
  /**
   * Sends an item. Returns false, and sends nothing, while the client or the connection takes no more, and after the end.
   * Throws `KRON_PAYLOAD_INVALID`.
   */
  push(item: unknown): boolean;
  /** Calls `listener` when there is credit again, after `push` returned false. Then push until it returns false. */
  onCredit(listener: () => void): void;
  /** Resolves when there is credit or the stream has ended. */
  ready(): Promise<void>;
  end(): void;
}

/** The client of a connection. */
export interface IpcPeer {
  /** Identifies the connection within this server. */
  readonly id: number;
  /** The process id that it reports. */
  readonly pid: number | undefined;
  /** Closes the connection, and sends the error if there is one. */
  close(error?: KronError): void;
}

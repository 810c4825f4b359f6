/** Types for implementing a socket server's methods. */

import type { Link } from "../ports.ts";
import type { KronError } from "../primitives/errors.ts";

/** A socket method. It must validate its parameters, which can be any plain data that the client sent. */
export type IpcMethod =
  | {
      readonly kind: "unary";
      /** Returns the response as plain data, or a promise for it. A thrown error is sent to the client. */
      call(params: unknown, call: IpcCall): unknown;
    }
  | {
      readonly kind: "stream";
      /** Starts pushing items, and may return before the last one. A thrown error ends the stream. */
      open(params: unknown, stream: IpcStream): void | Promise<void>;
    }
  | {
      readonly kind: "link";
      /** Returns the reply to the opening request. Both sides can send messages right away. */
      open(params: unknown, link: Link, peer: IpcPeer): unknown;
    };

/** The context of one method call. */
export interface IpcCall {
  readonly peer: IpcPeer;
  /** Aborted with a `KronError` when the client cancels the call, its deadline passes, or the connection closes. */
  readonly signal: AbortSignal;
}

/** The server side of a stream. */
export interface IpcStream {
  /** Aborted in the same cases as a call's signal, and also when the method ends the stream. */
  readonly signal: AbortSignal;
  /**
   * Sends an item. Returns false without sending if there is no credit, the connection is congested, or the stream has
   * ended. Throws `KRON_PAYLOAD_INVALID`.
   */
  push(item: unknown): boolean;
  /**
   * Calls `listener` when credit is available again after `push` returned false. The listener should push until it
   * returns false again.
   */
  onCredit(listener: () => void): void;
  /** Resolves when there is credit or the stream has ended. */
  ready(): Promise<void>;
  end(): void;
}

/** The client at the other end of a connection. */
export interface IpcPeer {
  /** Identifies the connection within this server. */
  readonly id: number;
  /** The PID that the client reported. */
  readonly pid: number | undefined;
  /** Closes the connection, sending `error` to the client if given. */
  close(error?: KronError): void;
}

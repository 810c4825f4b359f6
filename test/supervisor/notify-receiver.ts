/** A stand-in for systemd's notify socket. It's written in Python because Node.js can't open Unix datagram sockets. */

import { type ChildProcess, spawn, spawnSync } from "node:child_process";

const program = `
import socket, sys
name = sys.argv[1]
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.bind("\\0" + name[1:] if name.startswith("@") else name)
print("bound", flush=True)
while True:
    print(s.recv(65536).decode("utf-8").replace("\\n", "|"), flush=True)
`;

/** Returns the reason that the receiver can't run on this machine, or undefined if it can. */
export function receiverSkipReason(): string | undefined {
  if (process.platform !== "linux") return `systemd isn't available on ${process.platform}`;
  return ["python3", "systemd-notify"]
    .filter((command) => spawnSync(command, ["--version"]).status !== 0)
    .map((command) => `${command} is not installed`)[0];
}

/** Collects the messages sent to a notify socket. */
export class NotifyReceiver {
  readonly messages: string[] = [];
  readonly #child: ChildProcess;
  #onMessage: () => void = () => undefined;

  private constructor(child: ChildProcess) {
    this.#child = child;
  }

  /** Listens on an address in `NOTIFY_SOCKET` format. */
  static async listen(address: string): Promise<NotifyReceiver> {
    const child = spawn("python3", ["-c", program, address], { stdio: ["ignore", "pipe", "inherit"] });
    const receiver = new NotifyReceiver(child);
    let rest = "";
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      receiver.messages.push(...lines);
      receiver.#onMessage();
    });
    await receiver.waitFor(/^bound$/);
    receiver.messages.length = 0;
    return receiver;
  }

  /** Resolves with the first matching message, waiting for one if necessary. */
  async waitFor(pattern: RegExp): Promise<string> {
    for (;;) {
      const found = this.messages.find((message) => pattern.test(message));
      if (found !== undefined) return found;
      await new Promise<void>((resolve) => {
        this.#onMessage = resolve;
      });
    }
  }

  async close(): Promise<void> {
    const exited = new Promise((resolve) => this.#child.once("close", resolve));
    this.#child.kill("SIGKILL");
    await exited;
  }
}

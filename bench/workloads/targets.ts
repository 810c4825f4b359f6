import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { Kron } from "kron-scheduler";
import { createPayload } from "../peers/peer.ts";
import { callEach } from "../routes/route.ts";
import { type Cost, measureCost, type Workload } from "../workload.ts";

const slotCount = 8;
const program = "true";
const payload = createPayload(0);

/** Gets ready for `count` runs, and returns the function that makes them. */
type Prepare = (count: number) => Promise<() => Promise<unknown>>;

export const workload: Workload = {
  name: "targets",
  title: "Commands and HTTP targets",
  description: `Timers that are all due run \`${program}\`, or post a tiny payload to a server in the same process, ${slotCount} at a time, after a warm-up of as many. The
floor makes the same calls with \`spawn\` and \`http.request\`, and stores nothing. CPU is the whole machine's. BullMQ has no such targets.`,
  columns: {
    command: { title: "Commands", unit: "/s" },
    commandCpu: { title: "CPU per 1,000", unit: "ms" },
    http: { title: "Requests", unit: "/s" },
    httpCpu: { title: "CPU per 1,000", unit: "ms" },
  },
  rows: { kron: "Kron", floor: "Bare Node.js" },
  async measure(row, { directory, scale }) {
    const url = await startReceiver();
    const [commands, requests] = row === "kron" ? await openKron(directory, url) : openFloor(url);
    const command = await measureWarm(commands, 200 * scale);
    const http = await measureWarm(requests, 2_000 * scale);
    return { command: command.rate, commandCpu: command.cpuUs, http: http.rate, httpCpu: http.cpuUs };
  },
};

async function measureWarm(prepare: Prepare, count: number): Promise<Cost> {
  await (await prepare(count))();
  return measureCost(count, await prepare(count));
}

async function startReceiver(): Promise<string> {
  const server = createServer((incoming, response) => {
    incoming.resume().on("end", () => response.setHeader("content-type", "application/json").end('{"ok":true}'));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}

async function openKron(directory: string, url: string): Promise<[Prepare, Prepare]> {
  const kron = new Kron({ dataDir: join(directory, "data"), logger: false, concurrency: slotCount });
  await kron.start();

  let lastId = 0;
  const prepareFor = (target: { command: string[] } | { http: { method: "POST"; url: string }; payload: unknown }) =>
    (async (count) => {
      await kron.pauseAll();
      await callEach(count, count, () => kron.schedule(`timer-${++lastId}`, { at: new Date(), ...target }));

      return async () => {
        let leftCount = count;
        const finished = new Promise((resolve, reject) => {
          kron.on("job:completed", () => --leftCount === 0 && resolve(undefined));
          kron.on("job:dead", reject);
        });
        await kron.resumeAll();
        await finished;
      };
    }) satisfies Prepare;
  return [prepareFor({ command: [program] }), prepareFor({ http: { method: "POST", url }, payload })];
}

function openFloor(url: string): [Prepare, Prepare] {
  const runCommand = (): Promise<unknown> => {
    const child = spawn(program, { stdio: ["ignore", "pipe", "pipe"] });
    child.stdout.resume();
    child.stderr.resume();
    return once(child, "close");
  };
  const post = async (): Promise<unknown> => {
    const outgoing = request(url, { method: "POST", headers: { "content-type": "application/json" } });
    const [response] = await once(outgoing.end(JSON.stringify(payload)), "response");
    return json(response);
  };

  const prepareFor = (action: () => Promise<unknown>) => async (count: number) => () =>
    callEach(count, slotCount, action);
  return [prepareFor(runCommand), prepareFor(post)];
}

import { randomBytes } from "node:crypto";
import { concurrency, createPayload, type Peer } from "../peers/peer.ts";
import { openPeer } from "../peers/peers.ts";
import { callEach } from "../routes/route.ts";
import { measureDrain } from "../throughput.ts";
import { type Column, measureCost, type Workload } from "../workload.ts";

const jobCount = 1_500;
const fileBytes = 10_000;
const sentence = "It’s been a busy week at the café, and here’s what you missed. ";
const files = randomBytes(2 ** 20);

interface Shape {
  readonly title: string;
  /** `hasBytes` says whether the queue can store a `Buffer`. */
  readonly create: (number: number, hasBytes: boolean) => object;
}

const shapes: Readonly<Record<string, Shape>> = {
  text: { title: "10 KB of text", create: (number) => ({ body: `${number} ${sentence.repeat(150)}` }) },
  keys: {
    title: "100 new keys",
    create: (number) => Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`user-${100 * number + at}`, at])),
  },
  binary: {
    title: "10 KB of binary",
    create(number, hasBytes) {
      const start = (number * fileBytes) % (files.length - fileBytes);
      const file = files.subarray(start, start + fileBytes);
      return { file: hasBytes ? file : file.toBase64() };
    },
  },
};

export const workload: Workload = {
  name: "payload-shapes",
  title: "Payloads of other shapes",
  description: `64 callers enqueue ${jobCount.toLocaleString("en-US")} jobs of each shape, and a worker then drains them, after a warm-up of as many. The text isn't all ASCII, no
two jobs share a key, and the binary data is random. BullMQ only stores JSON, so it gets that as base64.`,
  columns: Object.fromEntries(
    Object.entries(shapes).flatMap(([id, { title }]): [string, Column][] => [
      [`${id}Enqueue`, { title, unit: "/s", table: "Enqueue" }],
      [`${id}Drain`, { title, unit: "/s", table: "Drain" }],
    ]),
  ),
  rows: { bullmq: "BullMQ", kron: "Kron" },
  baselines: { kron: "bullmq" },
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const count = jobCount * context.scale;
    const sample: Record<string, number> = {};

    for (const [id, { create }] of Object.entries(shapes)) {
      await measureBacklog(peer, count, (number) => create(number, row === "kron"));
      const { enqueue, drain } = await measureBacklog(peer, count, (number) => create(count + number, row === "kron"));
      Object.assign(sample, { [`${id}Enqueue`]: enqueue, [`${id}Drain`]: drain });
    }
    return sample;
  },
};

async function measureBacklog(peer: Peer, count: number, create: (number: number) => object) {
  const add = (number: number) => peer.add({ ...createPayload(number), items: [create(number)] });
  const { rate: enqueue } = await measureCost(count, () => callEach(count, concurrency, add));
  const { perSecond: drain } = await measureDrain(peer, count);
  return { enqueue, drain };
}

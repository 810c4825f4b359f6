import { guideSuite, importPeer } from "./guide.ts";
import { useServers } from "./servers.ts";

const test = guideSuite("bullmq");
const servers = useServers(test);

interface Queue {
  add(name: string, data: unknown, options?: object): Promise<unknown>;
  drain(): Promise<void>;
  getJobs(): Promise<{ readonly data: unknown }[]>;
  close(): Promise<void>;
}

const bullmq = await importPeer<{ Queue: new (name: string, options: object) => Queue }>(
  ["bullmq@6.9.0", "ioredis@6.2.0"],
  "bullmq",
);

test.scenario("draining keeps delayed jobs", {
  quotes: ['| `queue.drain()` | `kron.queue(name).clear({ state: "waiting" })` |'],
  async peer({ defer }) {
    const queue = new bullmq.Queue("app", { connection: { host: "127.0.0.1", port: servers.redisPort } });
    defer(() => queue.close());
    await queue.add("mail", "now");
    await queue.add("mail", "later", { delay: 86_400_000 });
    await queue.drain();
    return (await queue.getJobs()).map((job) => job.data);
  },
  async kron({ start }) {
    const kron = await start();
    await kron.enqueue("mail", "now");
    await kron.enqueue("mail", "later", { after: "1d" });
    await kron.queue("mail").clear({ state: "waiting" });
    return (await kron.jobs.list({ state: ["waiting", "scheduled"] })).items.map((job) => job.payload);
  },
  both: ["later"],
});

test.run();

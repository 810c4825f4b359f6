/**
 * An app that shares a store with other processes: `application.js <url> <schema> <lease> [tenant]…`. Prints `ready`,
 * then `run <scheduled>` and `end <scheduled>` as each run of `tick` starts and finishes. With tenants, each has its
 * own `tick`, printed as `<tenant>/<scheduled>`. With `--idle` instead of tenants, it has no timers.
 * It also prints `standby` once it is one, and `kept` if it leads with the state that it had.
 */

import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron } from "../support/shipped.ts";

const [url = "", schema = "", lease = "", ...tenants] = process.argv.slice(2);
const print = (text: string): void => void process.stdout.write(`${text}\n`);
const info = (fields: object, message: string): void => {
  if (message.includes("is the standby")) print("standby");
  if (Object(fields).wasStandby === true) print("kept");
};
const kron = new Kron({ store: { url, schema, lease }, logger: { ...quiet, info } });
const scopes =
  tenants.length === 0 ? [kron] : tenants.filter((name) => name !== "--idle").map((name) => kron.tenant(name));
for (const timers of scopes) {
  await timers.schedule("tick", { cron: "* * * * * *", retry: false }, async ({ scheduledAt, signal, tenant }) => {
    const occurrence = tenant === null ? scheduledAt.getTime() : `${tenant}/${scheduledAt.getTime()}`;
    print(`run ${occurrence}`);
    await new Promise((resolve) => setTimeout(resolve, 100));
    print(`${signal.aborted ? "stopped" : "end"} ${occurrence}`);
  });
}
await kron.start({ signals: true });
print("ready");

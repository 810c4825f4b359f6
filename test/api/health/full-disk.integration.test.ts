import { equal, match } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import type { InternalOptions } from "../../../src/config/kron-options.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import type { Disk } from "../../../src/ports.ts";
import { HookServer } from "../../support/hook-server.ts";
import { assertRejects } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { openLab, withLab } from "./lab.ts";

const test = suite("a full disk's alert");

test("is sent while the disk is full, and only once, and then so is its recovery", async () => {
  const hook = await HookServer.start();
  let answeredCount = 0;
  // The virtual clock doesn't wait for a request that isn't a job, so the test does.
  hook.respond = (response) => {
    response.socket?.once("close", () => answeredCount++);
    response.writeHead(200, { connection: "close" }).end();
  };

  let isFull = false;
  const disk: Disk = {
    ...nodeDisk,
    write(file, from, position) {
      if (isFull) throw Object.assign(new Error("No space left"), { code: "ENOSPC" });
      return nodeDisk.write(file, from, position);
    },
  };
  const options: InternalOptions = { disk, notify: [{ http: hook.url }, { http: hook.url, on: ["dead"] }] };
  const sent = () => hook.notifications.map(({ event, subjects }) => `${event} ${subjects[0]?.issue?.kind}`);

  await withLab(async ({ kron, clock, expect }) => {
    await clock.advance("1s");
    isFull = true;
    await assertRejects(() => kron.enqueue("mail"), "KRON_DISK_FULL");
    await clock.advance("10s");
    await until(() => answeredCount === 1, "the alert");
    await clock.advance("1m");
    equal(sent(), ["critical disk-full"]);
    match(hook.notifications[0]?.text ?? "", "disk is full");

    isFull = false;
    while (
      await kron.enqueue("mail", null, { after: "1d" }).then(
        () => false,
        () => true,
      )
    )
      await clock.advance("1s");
    await clock.advance("10s");
    await until(() => answeredCount === 2, "the recovery");
    await clock.advance("2m");
    await expect();
    equal(sent(), ["critical disk-full", "recovered disk-full"]);
  }, openLab(options));
});

test.run();

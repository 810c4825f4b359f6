/** The supervisor's sd_notify messages to systemd. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { NotifyReceiver, receiverSkipReason } from "./notify-receiver.ts";
import { killAllSupervisors, Supervised } from "./supervised.ts";

const test = suite("supervisor under systemd");
const skipReason = receiverSkipReason();

const title = "notifies systemd on ready, reload and stop, and hides the notify socket from the app";
const earlyReloadTitle = "a reload that fails before the app was ever ready doesn't report readiness";
if (skipReason !== undefined) {
  test.skip(title, skipReason);
  test.skip(earlyReloadTitle, skipReason);
} else {
  test(title, async () => {
    const directory = scratchDirectory();
    const address = join(directory, "notify");
    const receiver = await NotifyReceiver.listen(address);
    const environment = { NOTIFY_SOCKET: address, WATCHDOG_USEC: "200000" };
    const supervised = Supervised.start("plain", [], { directory, environment });
    await receiver.waitFor(/^READY=1\|STATUS=Supervising .*app\.js$/);
    await receiver.waitFor(/^WATCHDOG=1$/);
    await supervised.line(/is ready/);
    await supervised.line(/app \d+ generation/);
    assert.not.match(readFileSync(`/proc/${supervised.appPid}/environ`, "latin1"), /NOTIFY_SOCKET|WATCHDOG_USEC/);
    receiver.messages.length = 0;
    supervised.signal("SIGHUP");
    await receiver.waitFor(/^RELOADING=1\|MONOTONIC_USEC=\d+$/);
    await receiver.waitFor(/^READY=1/);
    supervised.signal("SIGTERM");
    await receiver.waitFor(/^STOPPING=1/);
    assert.is((await supervised.exited).code, 0);
    await receiver.close();
  });

  test(earlyReloadTitle, async () => {
    const directory = scratchDirectory();
    const address = join(directory, "notify");
    const receiver = await NotifyReceiver.listen(address);
    const options = ["--wait-ready", "--ready-timeout", "1h", "--max-restarts", "1"];
    const supervised = Supervised.start("never", options, { directory, environment: { NOTIFY_SOCKET: address } });
    await supervised.line(/app \d+ generation/);
    supervised.setGeneration("crash");
    supervised.signal("SIGHUP");
    await receiver.waitFor(/^STOPPING=1/);
    assert.is((await supervised.exited).code, 1);
    await receiver.close();
    assert.not.match(receiver.messages.join("\n"), /READY=1/);
  });
}

test.after(killAllSupervisors);
test.run();

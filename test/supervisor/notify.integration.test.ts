/** The supervisor's sd_notify messages to systemd. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { NotifyReceiver, whyNoReceiver } from "./notify-receiver.ts";
import { endSupervised, Supervised } from "./supervised.ts";

const test = suite("supervisor under systemd");
const why = whyNoReceiver();

const tells = "notifies systemd on ready, reload and stop, and hides the notify socket from the app";
if (why !== undefined) test.skip(tells, why);
else {
  test(tells, async () => {
    const folder = scratchDirectory();
    const address = join(folder, "notify");
    const receiver = await NotifyReceiver.listen(address);
    const environment = { NOTIFY_SOCKET: address, WATCHDOG_USEC: "200000" };
    const supervised = Supervised.start("plain", [], { folder, environment });
    await receiver.got(/^READY=1\|STATUS=Supervising .*app\.js$/);
    await receiver.got(/^WATCHDOG=1$/);
    await supervised.line(/is ready/);
    assert.not.match(readFileSync(`/proc/${supervised.appPid}/environ`, "latin1"), /NOTIFY_SOCKET|WATCHDOG_USEC/);
    receiver.messages.length = 0;
    supervised.signal("SIGHUP");
    await receiver.got(/^RELOADING=1\|MONOTONIC_USEC=\d+$/);
    await receiver.got(/^READY=1/);
    supervised.signal("SIGTERM");
    await receiver.got(/^STOPPING=1/);
    assert.is((await supervised.exited).code, 0);
    await receiver.close();
  });
}

test.after(endSupervised);
test.run();

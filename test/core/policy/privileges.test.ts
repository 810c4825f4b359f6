import { is } from "uvu/assert";
import { codeOf } from "../../support/runtimes.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("target privileges");

test("setting a heartbeat takes the same grant as an HTTP target", async () => {
  const service = new ServiceRig();
  await service.rig.add("daily", { every: "1d", task: "mail" });
  const input = { id: "daily", options: { every: "1d", task: "mail", heartbeat: "http://10.0.0.1/" } };

  for (const name of ["timer.schedule", "timer.update"])
    is(await codeOf(() => service.call(name, { ...input, targets: ["task"] })), "KRON_FORBIDDEN", name);
  is(await codeOf(() => service.call("timer.update", { ...input, targets: ["task", "http"] })), "none");
});

test.run();

import { is, throws } from "uvu/assert";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { checkMayDefine } from "../../../src/core/policy/privileges.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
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

test("refusing a callback timer doesn't suggest --allow, which can't grant it", () => {
  const { definition } = parseScheduleOptions("daily", { every: "1d" }, () => undefined);
  throws(
    () => checkMayDefine(definition, ["task"]),
    (error: unknown) => isKronError(error, "KRON_FORBIDDEN") && error.hint?.includes("--allow") === false,
  );
});

test.run();

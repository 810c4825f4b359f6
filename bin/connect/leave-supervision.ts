import { supervisionVariable } from "../../src/supervisor/supervision.ts";
import { appHomeVariable } from "../../src/system/process/app-home.ts";

/** Makes a command act as it would in a terminal, even if a supervised app has started it. */
export function leaveSupervision(): void {
  delete process.env[supervisionVariable];
  delete process.env[appHomeVariable];
}

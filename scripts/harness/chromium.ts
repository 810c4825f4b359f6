/** Drives the locally installed Chromium with playwright-core, which doesn't bundle a browser. */

import { existsSync } from "node:fs";
import { type Browser, chromium } from "playwright-core";

const candidates = [
  process.env.CHROMIUM,
  ...["chromium", "chromium-browser", "google-chrome"].map((name) => `/usr/bin/${name}`),
  "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
];

/** The path to Chromium, or undefined if it isn't installed. */
export const chromiumPath = candidates.find((path) => path !== undefined && existsSync(path));

/** Launches headless Chromium. */
export function startChromium(): Promise<Browser> {
  if (chromiumPath === undefined) throw new Error("Chromium not found. Install it, or set CHROMIUM to its path.");
  return chromium.launch({ executablePath: chromiumPath, args: ["--font-render-hinting=none"] });
}

/** Page options for a user in Berlin. */
export const inBerlin = { timezoneId: "Europe/Berlin", locale: "en-GB" } as const;

/** The Chromium of this machine, driven by playwright-core, which brings no browser of its own. */

import { existsSync } from "node:fs";
import { type Browser, chromium } from "playwright-core";

const places = [
  process.env.CHROMIUM,
  ...["chromium", "chromium-browser", "google-chrome"].map((name) => `/usr/bin/${name}`),
  "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
];

/** Undefined if none is installed. */
export const chromiumPath = places.find((path) => path !== undefined && existsSync(path));

/** Starts it without a window. */
export function startChromium(): Promise<Browser> {
  if (chromiumPath === undefined) throw new Error("Expected Chromium: install it, or set CHROMIUM to its path");
  return chromium.launch({ executablePath: chromiumPath, args: ["--font-render-hinting=none"] });
}

/** A viewer in Berlin. */
export const inBerlin = { timezoneId: "Europe/Berlin", locale: "en-GB" } as const;

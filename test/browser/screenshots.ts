/**
 * Takes the Overview and Timeline screenshots for the docs, from a real Kron. Run
 * `node dist/test/browser/screenshots.js`.
 */

import { inBerlin, startChromium } from "../../scripts/harness/chromium.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { removeDirectories } from "../support/runtimes.ts";
import { Shop } from "./shop.ts";

/** Each screenshot waits for the `ready` elements, and is cropped below `last`. */
const screenshots = [
  { name: "overview", query: "?range=24h", ready: [".issues", ".sparkline .ran", ".lane"], last: ".activity" },
  { name: "timeline", query: "", ready: [".count", ".timeline li"], last: ".legend" },
];

process.env.KRON_PROCESS_NAME = "shop-web";
const shop = new Shop(true);
await shop.open();
await shop.grow(1_284);
const browser = await startChromium();
const page = await browser.newPage({ ...inBerlin, viewport: { width: 1_280, height: 1_200 }, deviceScaleFactor: 1.5 });
page.setDefaultTimeout(120_000);
for (const { name, query, ready, last } of screenshots) {
  await page.goto(`${shop.url}#/${name}${query}`);
  for (const selector of ready) await page.locator(selector).first().waitFor({ state: "attached" });
  await page
    .getByText(/so far|Still loading|Checking/)
    .first()
    .waitFor({ state: "detached" });
  const { y = 0, height = 0 } = (await page.locator(last).boundingBox()) ?? {};
  const clip = { x: 0, y: 0, width: 1_280, height: y + height + 16 };
  await page.screenshot({ path: repositoryPath(`docs/images/ui-${name}.png`), clip });
}
await browser.close();
await shop.close();
removeDirectories();
console.log(
  "The screenshots are checked in, so compress them: pngquant --nofs --strip --force --ext .png docs/images/ui-*.png",
);

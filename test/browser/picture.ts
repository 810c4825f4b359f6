/** Takes the README's timeline screenshot from a real Kron. Run `node dist/test/browser/picture.js`. */

import { removeDirectories } from "../support/runtimes.ts";
import { repositoryPath } from "../tooling/source-files.ts";
import { inBerlin, startChromium } from "./chromium.ts";
import { Shop } from "./shop.ts";

const shop = new Shop(true);
await shop.open();
await shop.grow(1_284);
const browser = await startChromium();
const page = await browser.newPage({ ...inBerlin, viewport: { width: 1_280, height: 1_200 }, deviceScaleFactor: 1.5 });
await page.goto(`${shop.url}#/timeline`);
await page.getByRole("link", { name: "stock-import" }).waitFor();
await page.locator(".count").waitFor();
const { y = 0, height = 0 } = (await page.locator(".legend").boundingBox()) ?? {};
const clip = { x: 0, y: 0, width: 1_280, height: y + height + 16 };
await page.screenshot({ path: repositoryPath("docs/images/ui-timeline.png"), clip });
await browser.close();
await shop.close();
removeDirectories();
console.log(
  "The screenshot ships in the package, so compress it: pngquant --nofs --strip --force --ext .png docs/images/ui-timeline.png",
);

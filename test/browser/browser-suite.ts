import type { Browser } from "playwright-core";
import * as assert from "uvu/assert";
import { chromiumPath, startChromium } from "../../scripts/harness/chromium.ts";
import { removeDirectories } from "../support/runtimes.ts";
import type { suite } from "../support/suite.ts";
import { PageRig } from "./page-rig.ts";

type BrowserTest = (name: string, body: (rig: PageRig) => Promise<void>) => void;

/** Returns a function that adds a test with a page of its own. The test also fails if the page reports an error. */
export function inBrowser(test: ReturnType<typeof suite>): BrowserTest {
  let browser: Browser | undefined;
  test.skipRest(chromiumPath === undefined ? "Chromium is not installed" : undefined);
  test.after(async () => {
    await browser?.close();
    removeDirectories();
  });

  return (name, body) =>
    test(name, async () => {
      browser ??= await startChromium();
      const rig = await PageRig.create(browser);
      try {
        await body(rig);
        assert.equal(rig.errors, []);
      } finally {
        await rig.page.close();
      }
    });
}

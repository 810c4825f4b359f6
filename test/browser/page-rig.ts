/** A Chromium page with the helpers that the dashboard's tests share. */

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import type { Browser, Locator, Page } from "playwright-core";
import * as assert from "uvu/assert";
import { inBerlin } from "../../scripts/harness/chromium.ts";
import { until } from "../../scripts/harness/deadline.ts";

const axeSource = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const desktop = { width: 1_280, height: 720 };

/** Drives one page. */
export class PageRig {
  readonly page: Page;
  /** Uncaught errors, Content-Security-Policy violations, and requests to other servers. */
  readonly errors: string[] = [];

  private constructor(page: Page) {
    this.page = page;
  }

  static async create(browser: Browser, reducedMotion: "reduce" | "no-preference" = "reduce"): Promise<PageRig> {
    const rig = new PageRig(await browser.newPage({ ...inBerlin, viewport: desktop, reducedMotion }));
    const { page, errors } = rig;
    page.setDefaultTimeout(90_000);
    page.on("pageerror", (error) => errors.push(String(error.stack)));
    page.on("request", (request) => request.url().startsWith("http://127.0.0.1:") || errors.push(request.url()));
    page.on("console", (line) => /Content Security|Trusted/.test(line.text()) && errors.push(line.text()));
    await page.addInitScript(axeSource);
    return rig;
  }

  /** Navigates, and waits for the screen to load. */
  async open(url: string): Promise<void> {
    const { page } = this;
    // A failed test may have left a dialog open.
    await page.keyboard.press("Escape");
    await page.mouse.move(0, 0);
    await page.goto(url);
    // The page handles a new URL in a later task. Until then, the previous screen isn't marked as busy.
    await page.evaluate("new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)))");
    await page.locator("main:not([aria-busy=true]) h1").waitFor();
  }

  waitForText(text: string | RegExp): Promise<void> {
    return this.page.getByText(text).filter({ visible: true }).first().waitFor();
  }

  /** Returns the lines on the page that match. */
  async findLines(pattern: RegExp): Promise<string[]> {
    return (await this.page.locator("body").innerText()).split("\n").filter((line) => pattern.test(line));
  }

  /** Resolves to a function that returns every match that the page has shown since, however briefly. */
  async watchFor({ source }: RegExp): Promise<() => Promise<string[]>> {
    const matches = await this.page.evaluateHandle(`{
      const matches = new Set();
      const look = () => document.body.innerText.match(new RegExp(${JSON.stringify(source)}, "g"))?.forEach((text) => matches.add(text));
      new MutationObserver(look).observe(document.body, { subtree: true, childList: true, characterData: true });
      look();
      matches;
    }`);
    return () => matches.evaluate((found) => [...(found as Set<string>)]);
  }

  button(name: string): Locator {
    return this.page.getByRole("button", { name, exact: true });
  }

  link(name: string): Locator {
    return this.page.getByRole("link", { name, exact: true });
  }

  /** Confirms the open dialog, and waits for it to close. */
  async confirm(label: string): Promise<void> {
    await this.button(label).click();
    await this.page.getByRole("dialog").waitFor({ state: "detached" });
  }

  async assertAccessible(): Promise<void> {
    const formatViolations =
      "({ violations }) => violations.map(({ id, nodes }) => [id, ...nodes.slice(0, 3).map(({ html }) => html)].join(' '))";
    assert.equal(
      await this.page.evaluate(`axe.run({ resultTypes: ["violations"], preload: false }).then(${formatViolations})`),
      [],
    );
  }

  /** Runs axe-core in the light theme on a desktop, and in the dark theme at 360 pixels, which the page must fit. */
  async assertUsable(): Promise<void> {
    const { page } = this;
    await this.assertAccessible();
    await page.emulateMedia({ colorScheme: "dark" });
    await page.setViewportSize({ width: 360, height: 720 });
    try {
      await until(() => page.evaluate<boolean>("document.documentElement.scrollWidth <= 360"), "the page fits");
      await this.assertAccessible();
    } finally {
      await page.emulateMedia({ colorScheme: "light" });
      await page.setViewportSize(desktop);
    }
  }
}

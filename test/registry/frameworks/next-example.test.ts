/** Installs `examples/nextjs` as its README says, and uses it in Chromium. */

import { cpSync } from "node:fs";
import type { Page } from "playwright-core";
import * as assert from "uvu/assert";
import { chromiumPath, startChromium } from "../../../scripts/harness/chromium.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { blocksOf } from "../../docs/shell-session.ts";
import { suite } from "../../support/suite.ts";
import { Project } from "./project.ts";

const test = suite("Next.js example", 600_000);
if (chromiumPath === undefined) test.skipRest("Chromium isn't installed");

const project = new Project();

test.before(() => {
  cpSync(repositoryPath("examples/nextjs"), project.directory, { recursive: true });
  project.run(blocksOf(project.read("README.md"), "sh").join(""));
});

test("in production, a report shows its progress and result, and the dashboard is closed", async () => {
  project.run("npm run build");

  await browse("npm start", async (page) => {
    await page.getByRole("button", { name: "Build report" }).click();
    await page.getByText("Counting orders in").waitFor();
    await page.getByText("833 orders").waitFor();

    await page.getByRole("link", { name: "Dashboard" }).click();
    await page.getByText("Log in to Kron").waitFor();
  });
});

test("in development, the dashboard shows the timer", () =>
  browse("npm run dev", async (page) => {
    await page.getByRole("link", { name: "Dashboard" }).click();
    await page.getByText("daily-report").first().waitFor();
  }));

test.run();

async function browse(command: string, use: (page: Page) => Promise<void>): Promise<void> {
  await using server = await project.serve(command);
  await using browser = await startChromium();
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);

  await page.goto(server.url);
  await use(page);
  assert.equal(await page.pageErrors(), []);
}

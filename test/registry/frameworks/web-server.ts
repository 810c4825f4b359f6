import { type ChildProcess, spawn } from "node:child_process";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { freePort } from "../../../scripts/harness/free-port.ts";
import { killOnExit } from "../../../scripts/harness/processes.ts";
import { ignoreErrors } from "../../../src/primitives/errors.ts";
import { LiveProcess } from "../../bin/live-process.ts";

/** A running web app. Disposing of it kills every process that it started. */
export class WebServer extends LiveProcess implements AsyncDisposable {
  readonly url: string;

  private constructor(child: ChildProcess, port: number) {
    super(child);
    killOnExit(child);
    this.url = `http://localhost:${port}`;
  }

  /** Runs `command` with a free `PORT`, and sends it no request. */
  static async launch(command: string, cwd: string, env: NodeJS.ProcessEnv): Promise<WebServer> {
    const port = await freePort();
    const options = { cwd, env: { ...env, PORT: String(port) }, detached: true };
    return new WebServer(spawn("/bin/sh", ["-c", `exec ${command} 2>&1`], options), port);
  }

  /** Like `launch`, but waits until the app serves the dashboard. */
  static async start(command: string, cwd: string, env: NodeJS.ProcessEnv): Promise<WebServer> {
    const server = await WebServer.launch(command, cwd, env);

    try {
      await server.serving();
      return server;
    } catch (error) {
      await server[Symbol.asyncDispose]();
      throw error;
    }
  }

  get output(): string {
    return this.lines.join("\n");
  }

  /** Returns how many times the app has printed `text`. */
  count(text: string): number {
    return this.output.split(text).length - 1;
  }

  async serving(): Promise<void> {
    await this.until("the dashboard", async () => {
      assert.is(this.child.exitCode, null, this.output);
      const html = await fetch(`${this.url}/kron`).then((response) => response.text(), String);
      return html.includes("?file=kron.js");
    });
  }

  async printed(text: string): Promise<void> {
    await this.until(text, () => this.count(text) > 0);
  }

  async until(description: string, poll: () => boolean | Promise<boolean>): Promise<void> {
    await until(poll, () => `${description}\n${this.output}`);
  }

  /** Posts to one of the app's routes, or to the dashboard's API. */
  async post<Result = { readonly id: string }>(path: string, body: object): Promise<Result> {
    const headers = { "x-kron": "1", "content-type": "application/json" };
    const response = await fetch(this.url + path, { method: "POST", headers, body: JSON.stringify(body) });
    const text = await response.text();
    assert.is(response.status, 200, `${path}: ${text.slice(0, 500)}\n${this.output}`);
    return JSON.parse(text);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { pid } = this.child;
    if (pid !== undefined) ignoreErrors(() => process.kill(-pid, "SIGKILL"));
    await this.exited();
  }
}

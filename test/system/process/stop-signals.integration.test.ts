import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { equal, match, not } from "uvu/assert";
import { scratchDirectory } from "../../bin/command-line.ts";
import { LiveProcess, spawnKron } from "../../bin/live-process.ts";
import { libraryPath } from "../../support/library-path.ts";
import { suite } from "../../support/suite.ts";

const test = suite("stop signals");

/** Runs `script` in a child process that has a `kron` instance in scope. */
function spawnScript(dataDir: string, script: string): LiveProcess {
  const start = `import { Kron } from ${JSON.stringify(libraryPath)}; const kron = new Kron({ dataDir: ${JSON.stringify(dataDir)} });`;
  return new LiveProcess(spawn(process.execPath, ["--input-type=module", "-e", start + script], { stdio: "pipe" }));
}

/** Starts an app with a single run, which prints when it starts and finishes on input from stdin. */
function app(dataDir = scratchDirectory(), attach = false): LiveProcess {
  const script = `
    await kron.schedule("slow", { after: 0 }, async () => {
      console.log("started");
      await new Promise((resolve) => process.stdin.once("data", resolve));
      console.log("done");
    });
    await kron.start({ signals: true, attach: ${attach} });`;
  return spawnScript(dataDir, script);
}

test("start({ signals: true }) drains runs on Ctrl-C, then exits", async () => {
  const running = app();
  await running.line(/started/);
  const closed = once(running.child, "close");
  running.child.kill("SIGINT");
  await running.waitForStderr(/Waiting for 1 run to finish/);
  running.child.stdin?.write("end");
  equal(await closed, [0, null]);
  equal(running.lines, ["started", "done"]);
});

test("a SIGINT during the shutdown exits immediately", async () => {
  const running = app();
  await running.line(/started/);
  const closed = once(running.child, "close");
  running.child.kill("SIGTERM");
  await running.waitForStderr(/Waiting for 1 run/);
  running.child.kill("SIGINT");
  equal(await closed, [130, null]);
});

for (const method of ["kron.shutdown()", "kron.drain()", "task.stop()"]) {
  test(`an exit logs a warning during ${method}, but not after it`, async () => {
    const stderrOf = async (handler: string): Promise<string> => {
      const running = spawnScript(
        scratchDirectory(),
        `const task = kron.task("slow", async () => { ${handler} });
        await kron.start();
        await task.enqueue();`,
      );
      equal(await once(running.child, "close"), [0, null]);
      return running.stderr;
    };

    match(await stderrOf(`${method}; await new Promise(setImmediate); process.exit();`), `Await ${method}`);
    equal(await stderrOf(`${method}.then(() => process.exit());`), "");
  });
}

test("a repeated SIGTERM doesn't interrupt the drain", async () => {
  const running = spawnScript(
    scratchDirectory(),
    `await kron.schedule("slow", { after: 0 }, async () => {
      for (const _ of [1, 2]) process.emit("SIGTERM", "SIGTERM");
      await new Promise(setImmediate);
      console.log("done");
    });
    await kron.start({ signals: true });`,
  );
  equal(await running.exited(), 0);
  equal(running.lines, ["done"]);
});

test("signals.drain sets the shutdown's drain timeout", async () => {
  const running = spawnScript(
    scratchDirectory(),
    `for (const signals of [{ drain: "soon" }, { timeout: 1 }])
      await kron.start({ signals }).catch(({ code }) => console.log(code));
    await kron.start({ signals: { drain: "5m" } });
    const { shutdown } = kron;
    kron.shutdown = (options) => (console.log(String(options.drain)), shutdown.call(kron, options));
    process.kill(process.pid, "SIGTERM");`,
  );
  equal(await running.exited(), 0);
  equal(running.lines, ["KRON_DURATION_INVALID", "KRON_OPTION_INVALID", "300000"]);
});

test("an app's own signal listener is called once and decides when to exit", async () => {
  for (const method of ["on", "once"]) {
    const running = spawnScript(
      scratchDirectory(),
      `setInterval(() => undefined, 1000);
      process.${method}("SIGTERM", async () => {
        console.log("signalled");
        await new Promise((resolve) => process.stdin.once("data", resolve));
        process.exit(7);
      });
      await kron.start({ signals: true });
      const { shutdown } = kron;
      kron.shutdown = () => shutdown.call(kron).finally(() => setImmediate(() => console.log("shut down")));
      console.log("ready");`,
    );
    await running.line(/ready/);
    running.child.kill("SIGTERM");
    await running.line(/shut down/);
    running.child.stdin?.write("end");
    equal(await running.exited(), 7);
    equal(running.lines, ["ready", "signalled", "shut down"]);
  }
});

test("under Next.js, runs finish before the framework's own listener exits the process", async () => {
  const running = spawnScript(
    scratchDirectory(),
    `const cleanup = (signal) => { "start-server process cleanup"; console.log("Next.js got", signal, kron.state); process.exit(143); };
    process.on("SIGINT", cleanup).on("SIGTERM", cleanup).on("SIGTERM", () => console.log("app"));
    (await import("node:http")).createServer().listen(0, "127.0.0.1");
    await kron.schedule("slow", { after: 0 }, async () => {
      console.log("started");
      await new Promise((resolve) => process.stdin.once("data", resolve));
      console.log("finished");
    });
    // With this drain timeout, the test would time out if the shutdown waited for the server to close.
    const { shutdown } = kron;
    kron.shutdown = () => shutdown.call(kron, { drain: "1h" });
    await kron.start({ signals: true });`,
  );
  await running.line(/started/);
  running.child.kill("SIGTERM");
  await running.line(/app|Next/);
  running.child.stdin?.write("end");
  equal(await running.exited(), 143);
  equal(running.lines, ["started", "app", "finished", "Next.js got SIGTERM stopped"]);
});

test("under Next.js, a failed start hands the signals back to the framework", async () => {
  const running = spawnScript(
    join(scratchDirectory(), ".next/standalone/.kron"),
    `const cleanup = () => { "start-server process cleanup"; process.exit(7); };
    process.on("SIGTERM", cleanup);
    setInterval(() => undefined, 1000);
    await kron.start({ signals: true }).catch(({ code }) => console.log(code));`,
  );
  await running.line(/KRON_DIR_UNUSABLE/);
  running.child.kill("SIGTERM");
  equal(await running.exited(), 7);
});

test("after a signal, requests can enqueue jobs until the app closes its web server", async () => {
  const running = spawnScript(
    scratchDirectory(),
    `const { createServer } = await import("node:http");
    const server = createServer(async (request, response) => {
      if (request.url === "/last") server.close();
      for (let job = 0; job < 20; job += 1) await kron.enqueue("mail").then(() => new Promise(setImmediate));
      response.setHeader("connection", "close").end("accepted");
    });
    process.on("SIGTERM", () => console.log("signalled"));
    await kron.start({ signals: true });
    server.listen(0, "127.0.0.1", () => console.log("port", server.address().port));`,
  );
  await running.line(/port/);
  const url = `http://127.0.0.1:${running.lines[0]?.split(" ")[1]}`;
  running.child.kill("SIGTERM");
  await running.line(/signalled/);
  for (const path of ["/first", "/last"]) equal(await (await fetch(url + path)).text(), "accepted");
  equal(await running.exited(), 0);
  equal(running.stderr, "");
});

test("runs still drain when a listener re-raises the signal, as NestJS does", async () => {
  const running = spawnScript(
    scratchDirectory(),
    `const close = async () => {
      console.log("closed");
      await new Promise(setImmediate);
      process.off("SIGTERM", close);
      process.kill(process.pid, "SIGTERM");
      setTimeout(() => console.log("sent again"), 0);
    };
    process.on("SIGTERM", close);
    setInterval(() => undefined, 1000);
    await kron.schedule("slow", { after: 0 }, async () => {
      console.log("started");
      await new Promise((resolve) => process.stdin.once("data", resolve));
      console.log("done");
    });
    await kron.start({ signals: true });`,
  );
  await running.line(/started/);
  running.child.kill("SIGTERM");
  await running.line(/sent again/);
  running.child.stdin?.write("end");
  equal(await running.exited(), 0);
  equal(running.lines, ["started", "closed", "sent again", "done"]);
});

test("a second signal exits immediately even if a listener was removed after the first", async () => {
  const running = spawnScript(
    scratchDirectory(),
    `const close = async () => {
      await new Promise((resolve) => process.stdin.once("data", resolve));
      process.off("SIGINT", close);
      for (let turn = 0; turn < 20; turn += 1) await new Promise(setImmediate);
      console.log("closed");
    };
    process.on("SIGINT", close);
    await kron.schedule("slow", { after: 0 }, () => {
      console.log("started");
      return new Promise(() => undefined);
    });
    await kron.start({ signals: true });`,
  );
  await running.line(/started/);
  running.child.kill("SIGINT");
  await running.waitForStderr(/Waiting for 1 run/);
  running.child.stdin?.write("close");
  await running.line(/closed/);
  running.child.kill("SIGINT");
  equal(await running.exited(), 130);
});

test("exits when a listener re-raises the signal just as the shutdown completes", async () => {
  const running = spawnScript(
    scratchDirectory(),
    `const close = () => undefined;
    process.on("SIGTERM", close);
    setInterval(() => undefined, 1000);
    await kron.start({ signals: true });
    const { shutdown } = kron;
    kron.shutdown = async () => {
      await shutdown.call(kron);
      process.off("SIGTERM", close);
      process.kill(process.pid, "SIGTERM");
    };
    console.log("ready");`,
  );
  await running.line(/ready/);
  running.child.kill("SIGTERM");
  equal(await running.exited(), 0);
});

test("signal-exit's passive listener doesn't keep the process alive", async () => {
  const running = spawnScript(
    scratchDirectory(),
    `const { onExit } = await import("signal-exit");
    onExit((code) => console.log("exit", code));
    setInterval(() => undefined, 1000);
    await kron.start({ signals: true });
    console.log("ready");`,
  );
  await running.line(/ready/);
  running.child.kill("SIGTERM");
  equal(await running.exited(), 0);
  equal(running.lines, ["ready", "exit 0"]);
});

test("an attached process drains its runs even after losing the leader", async () => {
  const dataDir = scratchDirectory();
  const leader = spawnScript(dataDir, `await kron.start(); console.log("leading");`);
  await leader.line(/leading/);
  const attached = app(dataDir, true);
  await attached.line(/started/);
  leader.child.kill("SIGKILL");
  await attached.waitForStderr(/The leader has exited/);
  const closed = once(attached.child, "close");
  attached.child.kill("SIGTERM");
  attached.child.stdin?.write("end");
  equal(await closed, [0, null]);
  equal(attached.lines, ["started", "done"]);
});

test("a signal during startup doesn't cut short other instances or listeners", async () => {
  const dataDir = JSON.stringify(scratchDirectory());
  // A hung start normally forces an exit after 2 s. Shorten that to zero.
  const prepared = `
    const { setTimeout } = globalThis;
    globalThis.setTimeout = (call, ms) => setTimeout(call, ms === 2000 ? 0 : ms);
    const { Kron } = await import(${JSON.stringify(libraryPath)});
    const [kron, other] = [1, 2].map((n) => new Kron({ dataDir: ${dataDir} + "/" + n }));
    const stopDuringStart = async () => {
      const started = kron.start({ signals: true });
      process.emit("SIGTERM", "SIGTERM");
      await started.catch((error) => console.log(error.code));
      await new Promise((resolve) => process.stdin.once("data", resolve));
      console.log("done");
    };`;
  const otherRuntime = `
    await other.schedule("slow", { after: 0 }, stopDuringStart);
    await other.start({ signals: true });`;
  const ownListener = `
    process.on("SIGTERM", () => undefined);
    await stopDuringStart();
    process.exit();`;
  for (const script of [otherRuntime, ownListener]) {
    const child = spawn(process.execPath, ["--input-type=module", "-e", prepared + script], { stdio: "pipe" });
    const running = new LiveProcess(child);
    await running.line(/KRON_STOPPED/);
    child.stdin.write("end");
    equal(await running.exited(), 0);
    equal(running.lines, ["KRON_STOPPED", "done"]);
  }
});

test("a signal during a blocked startup exits cleanly", async () => {
  // Never responds, like a hung database.
  const server = createServer((socket) => void socket.on("error", () => undefined));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const url = `postgres://postgres@${address}/postgres`;
  const script = `import { Kron } from ${JSON.stringify(libraryPath)};
    const kron = new Kron({ store: ${JSON.stringify(url)} });
    kron.start({ signals: true }).catch((error) => { console.error(error); process.exit(1); });`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", script], { stdio: "pipe" });
  const app = new LiveProcess(child);
  await once(server, "connection");
  const closed = once(child, "close");
  child.kill("SIGTERM");
  equal(await closed, [0, null]);
  equal(app.stderr, "");

  const token = join(scratchDirectory(), "token");
  writeFileSync(token, "0123456789abcdef", { mode: 0o600 });
  const node = ["--data-dir", scratchDirectory(), "--http", "127.0.0.1:0", "--raft", "127.0.0.1:0"];
  for (const [command, stopLine] of [
    [["runtime", "start", "--store", url], /Shutting down; waiting for active runs/],
    [["server", "join", address, ...node, "--cluster-token-file", token], /Server stopped while waiting/],
  ] as const) {
    const run = spawnKron(command);
    await once(server, "connection");
    run.child.kill("SIGTERM");
    equal(await run.exited(), 0);
    match(run.stderr, stopLine);
    not.match(run.stderr, /KRON_|"level":[45]0/);
  }
  server.close();
});

test.run();

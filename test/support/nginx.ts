import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { findProgram, isListening } from "../../scripts/harness/postgres-server.ts";

const program = findProgram("nginx", ["/usr/sbin"]);

/** The reason to skip nginx tests, or undefined if it's installed. */
export const nginxMissing = program === undefined ? "nginx is not installed" : undefined;

/** Starts nginx with a plain `proxy_pass`, and Debian's settings. `directives` go beside it. */
export function startNginx(upstream: string, directives = "") {
  return startNginxWith(
    (address) => `server { listen ${address}; location / { proxy_pass http://${upstream}; ${directives} } }`,
  );
}

/** Starts nginx with a site that listens on the address it's given. */
export async function startNginxWith(siteAt: (address: string) => string) {
  const directory = mkdtempSync(join(tmpdir(), "kron-nginx-"));
  // Its workers drop root privileges, and still have to buffer bodies here.
  chmodSync(directory, 0o755);
  const port = await freePort();
  const temporaryPaths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((it) => `${it}_temp_path ${it};`);
  writeFileSync(
    join(directory, "nginx.conf"),
    `daemon off; pid nginx.pid; events {}
http {
  sendfile on; tcp_nopush on; gzip on; access_log off;
  ${temporaryPaths.join(" ")}
  ${siteAt(`127.0.0.1:${port}`)}
}`,
  );

  const child = spawn(String(program), ["-p", directory, "-c", "nginx.conf", "-e", "error.log"], { stdio: "ignore" });
  await until(() => isListening(port), "nginx is listening");
  return {
    address: `127.0.0.1:${port}`,
    async [Symbol.asyncDispose]() {
      child.kill("SIGTERM");
      await once(child, "exit");
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

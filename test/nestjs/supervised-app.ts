/**
 * A Nest worker with no HTTP server. Its task returns the contents of the file `release`. A "broken" release fails to
 * bootstrap, and a "warming" one waits for its own job.
 */

import { readFileSync } from "node:fs";
import { NestFactory } from "@nestjs/core";
import { Kron } from "../../src/index.ts";
import { KronModule, Task } from "../../src/nestjs.ts";

const release = readFileSync("release", "utf8");

class Service {
  onApplicationBootstrap(): void {
    if (release === "broken") throw new Error("Cannot connect to the database");
  }

  run(): string {
    return release;
  }
}
Task("release")(Service.prototype, "run", { value: Service.prototype.run });

const warmUp = {
  provide: "warm-up",
  inject: [Kron],
  useFactory: async (kron: Kron) => release === "warming" && (await kron.task("warm", () => 1).enqueue()).result(),
};

const root = { module: class AppModule {}, imports: [KronModule.forRoot()], providers: [Service, warmUp] };
const app = await NestFactory.createApplicationContext(root, { logger: false });
app.enableShutdownHooks();

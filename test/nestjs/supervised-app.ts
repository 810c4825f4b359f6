/** A Nest worker with no HTTP server. Its task returns the contents of the file `release`, which may say "broken". */

import { readFileSync } from "node:fs";
import { NestFactory } from "@nestjs/core";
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

const root = { module: class AppModule {}, imports: [KronModule.forRoot()], providers: [Service] };
const app = await NestFactory.createApplicationContext(root, { logger: false });
app.enableShutdownHooks();

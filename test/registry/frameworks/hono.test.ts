import { blocksOf } from "../../docs/shell-session.ts";
import { guideSection } from "./project.ts";
import { testRecipe } from "./recipe.ts";

const [build = ""] = blocksOf(guideSection("Hono"), "sh");

testRecipe({
  heading: "Hono",
  packages: "hono@5 @hono/node-server@2 esbuild@0.28",
  tasksFile: "tasks.js",
  commands: { dev: "node --watch server.js", build, start: "node dist/server.js" },
  exitCode: 0,
});

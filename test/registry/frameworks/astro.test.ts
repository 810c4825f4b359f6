import { testRecipe } from "./recipe.ts";

testRecipe({
  heading: "Astro",
  packages: "astro@7 @astrojs/node@11",
  files: {
    "astro.config.js": `
      import node from "@astrojs/node";
      export default { adapter: node({ mode: "standalone" }) };`,
    // Astro prerenders this page, which loads the middleware.
    "src/pages/index.astro": "<h1>Home</h1>",
  },
  tasksFile: "src/tasks.js",
  startFile: "src/start-kron.js",
  // With --ignore-lock, the server always stays in the foreground.
  commands: { dev: "astro dev --ignore-lock --port $PORT", build: "astro build", start: "node server.js" },
  exitCode: 0,
});

import { testRecipe } from "./recipe.ts";

testRecipe({
  heading: "Nuxt",
  packages: "nuxt@4",
  files: {
    "app/app.vue": "<template><h1>Home</h1></template>",
    "nuxt.config.js": 'export default { devtools: { enabled: false }, routeRules: { "/": { prerender: true } } };',
  },
  tasksFile: "server/tasks.js",
  commands: {
    dev: "nuxt dev",
    // Outside the project, the server can only load what file tracing copied.
    build: "nuxt build && mv .output ../output",
    start: "node ../output/server/index.mjs",
  },
  exitCode: 0,
});

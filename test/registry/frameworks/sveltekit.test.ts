import { testRecipe } from "./recipe.ts";

testRecipe({
  heading: "SvelteKit",
  packages: "@sveltejs/kit@3 @sveltejs/adapter-node@6 @sveltejs/vite-plugin-svelte@7 svelte@5 vite@8",
  files: {
    "vite.config.js": `
      import adapter from "@sveltejs/adapter-node";
      import { sveltekit } from "@sveltejs/kit/vite";
      export default { plugins: [sveltekit({ adapter: adapter() })] };`,
    "src/app.html": "<html><head>%sveltekit.head%</head><body><div>%sveltekit.body%</div></body></html>",
    "src/routes/+page.svelte": "<h1>Home</h1>",
    "src/routes/+page.js": "export const prerender = true;",
  },
  tasksFile: "src/lib/server/tasks.js",
  commands: { dev: "vite dev --port $PORT", build: "vite build", start: "node build" },
  exitCode: 0,
});

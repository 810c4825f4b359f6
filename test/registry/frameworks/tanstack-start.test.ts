import { testRecipe } from "./recipe.ts";

testRecipe({
  heading: "TanStack Start",
  packages:
    "@tanstack/react-start@1 @tanstack/react-router@1 nitro@3.0.261103-rc react@19 react-dom@19 vite@8 @vitejs/plugin-react@6",
  files: {
    "src/router.tsx": `
      import { createRouter } from "@tanstack/react-router";
      import { routeTree } from "./routeTree.gen";
      export const getRouter = () => createRouter({ routeTree });`,
    "src/routes/__root.tsx": `
      import { createRootRoute, Outlet, Scripts } from "@tanstack/react-router";
      export const Route = createRootRoute({ component: () => <html><body><Outlet /><Scripts /></body></html> });`,
    "src/routes/index.tsx": `
      import { createFileRoute } from "@tanstack/react-router";
      export const Route = createFileRoute("/")({ component: () => <h1>Home</h1> });`,
  },
  tasksFile: "src/tasks.js",
  startFile: "src/start-kron.js",
  prepare(project) {
    const config = project.read("vite.config.js");
    project.write(
      "vite.config.js",
      config.replace("tanstackStart()", "tanstackStart({ prerender: { enabled: true } })"),
    );
  },
  commands: {
    dev: "vite dev --port $PORT",
    // Outside the project, the server can only load what file tracing copied.
    build: "vite build && mv .output ../output",
    start: "node ../output/server/index.mjs",
  },
  exitCode: 0,
});

import { blocksOf } from "../../docs/shell-session.ts";
import { guideSection } from "./project.ts";
import { testRecipe } from "./recipe.ts";

const heading = "React Router";

testRecipe({
  heading,
  packages:
    "react-router@8 @react-router/dev@8 @react-router/node@8 @react-router/serve@8 react@19 react-dom@19 isbot@5 vite@8",
  files: {
    "vite.config.ts": `
      import { reactRouter } from "@react-router/dev/vite";
      export default { plugins: [reactRouter()] };`,
    "react-router.config.ts": 'export default { prerender: ["/"] };',
    "app/root.tsx": `
      import { Outlet, Scripts } from "react-router";
      export default function App() {
        return <html><body><Outlet /><Scripts /></body></html>;
      }`,
    "app/routes.ts": `
      import { index, route } from "@react-router/dev/routes";
      export default [index("routes/home.tsx"), route("signup", "routes/signup.js"), route("kron", "routes/kron.js")];`,
    "app/routes/home.tsx": "export default function Home() { return <h1>Home</h1>; }",
  },
  tasksFile: "app/tasks.server.js",
  startFile: "app/start-kron.server.js",
  prepare: (project) => project.run(blocksOf(guideSection(heading), "sh").join("\n")),
  commands: {
    dev: "react-router dev --port $PORT",
    build: "react-router build",
    start: "react-router-serve build/server/index.js",
  },
  exitCode: 0,
});

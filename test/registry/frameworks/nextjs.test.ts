import { testRecipe } from "./recipe.ts";

testRecipe({
  heading: "Next.js",
  packages: "next@16 react@19 react-dom@19",
  tasksFile: "tasks.js",
  commands: { dev: "next dev", build: "next build", start: "next start" },
  exitCode: 143,
});

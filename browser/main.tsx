/** The program of the dashboard. `app.tsx` is the place to start reading. */

import { render } from "preact";
import { App } from "./app.tsx";
import { connection } from "./connection.ts";

history.scrollRestoration = "manual";
connection.open();
render(<App />, document.getElementById("app") ?? document.body);

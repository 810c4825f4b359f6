/** The dashboard's entry point. Start reading at `app.tsx`. */

import { render } from "preact";
import { App } from "./app.tsx";
import { connection } from "./connection.ts";

history.scrollRestoration = "manual";
connection.open();
render(<App />, document.getElementById("app") ?? document.body);

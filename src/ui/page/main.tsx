/** Starts the page: the playground if a run is embedded, or else the views of a running cluster. */

import { render } from "preact";
import type { Run } from "../../playground/run.ts";
import { RUN_ELEMENT_ID } from "../portable/api.ts";
import { LivePage } from "./live/page.tsx";
import { PlaygroundPage } from "./playground/page.tsx";

const json = document.getElementById(RUN_ELEMENT_ID)?.textContent;
render(
  json ? <PlaygroundPage firstRun={JSON.parse(json) as Run} /> : <LivePage />,
  document.getElementById("app")!,
);

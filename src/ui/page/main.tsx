/** Starts the page: the replay of an embedded simulation, or the views of a running cluster. */

import { render, type VNode } from "preact";
import type { Run } from "../../playground/run.ts";
import type { Recording } from "../../trace/events.ts";
import { buildReplay } from "../../trace/replay.ts";
import { RUN_ELEMENT_ID } from "../portable/api.ts";
import { LivePage } from "./live/page.tsx";
import { Simulator } from "./playground/simulator.ts";
import { ReplayView } from "./replay/view.tsx";
import { App } from "./shell/app.tsx";

function simulationPage(recording: Recording): VNode {
  return (
    <App title={recording.title}>
      <ReplayView replay={buildReplay(recording)} simulation={recording} />
    </App>
  );
}

const json = document.getElementById(RUN_ELEMENT_ID)?.textContent;
render(
  json ? (
    simulationPage((await new Simulator().run(JSON.parse(json) as Run)).recording)
  ) : (
    <LivePage />
  ),
  document.getElementById("app")!,
);

/** Starts the page: the replay of an embedded simulation, or the views of a running cluster. */

import { render, type VNode } from "preact";
import type { Recording } from "../../trace/events.ts";
import { buildReplay } from "../../trace/replay.ts";
import { RECORDING_ELEMENT_ID } from "../portable/api.ts";
import { LivePage } from "./live/page.tsx";
import { ReplayView } from "./replay/view.tsx";
import { App } from "./shell/app.tsx";

function simulationPage(recording: Recording): VNode {
  return (
    <App title={recording.title}>
      <ReplayView replay={buildReplay(recording)} simulation={recording} />
    </App>
  );
}

const json = document.getElementById(RECORDING_ELEMENT_ID)?.textContent;
render(
  json ? simulationPage(JSON.parse(json) as Recording) : <LivePage />,
  document.getElementById("app")!,
);

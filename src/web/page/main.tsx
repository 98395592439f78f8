/** Starts the page: the playground or a story if one is embedded, or else a running cluster. */

import { render, type VNode } from "preact";
import type { FinishedReplay } from "../../teaching/trace/steps.ts";
import { type PlaygroundContent, RUN_ELEMENT_ID, STORY_ELEMENT_ID } from "../portable/api.ts";
import { LivePage } from "./live/page.tsx";
import { PlaygroundPage } from "./playground/page.tsx";
import { StoryPage } from "./replay/story-page.tsx";

function choosePage(): VNode {
  const run = document.getElementById(RUN_ELEMENT_ID)?.textContent;
  if (run) return <PlaygroundPage content={JSON.parse(run) as PlaygroundContent} />;
  const story = document.getElementById(STORY_ELEMENT_ID)?.textContent;
  return story ? <StoryPage story={JSON.parse(story) as FinishedReplay} /> : <LivePage />;
}

render(choosePage(), document.getElementById("app")!);

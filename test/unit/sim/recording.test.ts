/** Tests the limit on the size of a simulation's recording. */

import { describe, expect, it } from "vitest";
import { MAX_RECORDED_EVENTS, RecordingBuilder } from "../../../src/sim/recording.ts";

const NO_FAULTS = { crashes: 0, partitions: 0, loss: 0, duplicate: 0, reorder: 0 };
const OPTIONS = { seed: 7, nodes: 3, entries: 10, ...NO_FAULTS };

function record(count: number): RecordingBuilder {
  const builder = new RecordingBuilder();
  for (let timeMs = 0; timeMs < count; timeMs++) builder.add({ type: "request", timeMs, text: "" });
  return builder;
}

describe("RecordingBuilder", () => {
  it("keeps all events of a run that just fits", () => {
    const builder = record(MAX_RECORDED_EVENTS);
    expect(builder.truncatedAtMs).toBeNull();
    expect(builder.build(OPTIONS).events.length).toBe(MAX_RECORDED_EVENTS);
  });

  it("ends a longer run with one note", () => {
    const builder = record(MAX_RECORDED_EVENTS + 10);
    expect(builder.truncatedAtMs).toBe(MAX_RECORDED_EVENTS);
    expect(builder.build(OPTIONS).events.slice(MAX_RECORDED_EVENTS)).toMatchObject([
      { type: "note", title: "The recording ends here" },
    ]);
  });
});

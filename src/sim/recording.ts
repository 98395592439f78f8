/** Collects the events of a run without a scenario in a `Recording` of limited size. */

import type { Recording, TraceEvent } from "../trace/events.ts";
import type { DemonstrationOptions } from "./demonstration.ts";

/** The maximum number of events in a recording, which limits the memory and the size of a page. */
export const MAX_RECORDED_EVENTS = 50_000;

/** Keeps the first `MAX_RECORDED_EVENTS` events of a run. */
export class RecordingBuilder {
  /** The simulated time of the first event that did not fit, or null if all events have fit. */
  truncatedAtMs: number | null = null;
  readonly #events: TraceEvent[] = [];

  /** Adds an event. If the recording is full, it ends with a note that says so. */
  add(event: TraceEvent): void {
    if (this.truncatedAtMs !== null) return;
    if (this.#events.length < MAX_RECORDED_EVENTS) return void this.#events.push(event);
    this.truncatedAtMs = event.timeMs;
    this.#events.push({
      type: "note",
      timeMs: event.timeMs,
      title: "The recording ends here",
      headline: "The simulation continued, but its later events were not recorded.",
      text: `A recording holds at most ${MAX_RECORDED_EVENTS} events.`,
    });
  }

  /** Returns the recording of the run that had the given options. */
  build(options: DemonstrationOptions): Recording {
    const { seed, nodes, entries, crashes, partitions, loss, duplicate, reorder } = options;
    const faults = { crash: crashes, partition: partitions, loss, duplicate, reorder };
    const flags = Object.entries(faults).flatMap(([name, value]) =>
      value === 0 ? [] : [` --${name} ${value}`],
    );
    return {
      title: `Simulation with seed ${seed}`,
      description: `A client appends entries to a simulated cluster${flags.length > 0 ? " while faults occur at random" : ""}. The nodes run the same code as a real cluster.`,
      command: `raft simulate --seed ${seed} --nodes ${nodes} --entries ${entries}${flags.join("")}`,
      events: this.#events,
      labels: [],
    };
  }
}

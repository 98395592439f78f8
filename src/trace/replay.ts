/** Turns a recording into the steps of a replay. */

import type { NodeId } from "../base/types.ts";
import type { EntryLabel, Recording } from "./events.ts";
import { isOldLeader, latestLeaderTerm } from "./node-state.ts";
import type { Arrow, NodeView, Period, Replay, Step } from "./steps.ts";

/** Orders the events of `recording` and turns them into steps. */
export function buildReplay(recording: Recording): Replay {
  const labels = new Map<string, EntryLabel>();
  const views = new Map<NodeId, NodeView>();
  const steps: Step[] = [];
  const periods: Period[] = [];
  let cuts: Step["scene"]["cuts"] = [];
  let note: Step["note"] = null;
  for (const label of recording.labels) labels.set(`${label.index}/${label.term}`, label);
  for (const event of [...recording.events].sort((a, b) => a.timeMs - b.timeMs)) {
    const arrows: Arrow[] = [];
    if ("state" in event) {
      for (const label of event.entries) labels.set(`${label.index}/${label.term}`, label);
      const { node: id, state } = event;
      views.set(id, { id, state, down: null, isOldLeader: false, overwritten: null });
      if (event.type === "send")
        arrows.push({ from: id, to: event.to, label: event.message.type, phase: "sent" });
      if (event.type === "receive")
        arrows.push({ from: event.from, to: id, label: event.message.type, phase: "received" });
    } else if (event.type === "partition") cuts = event.cuts;
    else if (event.type === "note") note = event;
    else if (event.type === "down" && views.has(event.node))
      views.set(event.node, { ...views.get(event.node)!, down: event.cause });
    const term = latestLeaderTerm([...views.values()].map((view) => view.state));
    const nodes = [...views.values()]
      .sort((a, b) => a.id - b.id)
      .map((view) => ({ ...view, isOldLeader: isOldLeader(view.state, term) }));
    const leader =
      nodes.find((view) => view.state?.role === "leader" && !view.isOldLeader && !view.down)?.id ??
      null;
    const last = periods.at(-1);
    if (last?.term === term && last.leader === leader)
      periods[periods.length - 1] = { ...last, stepCount: last.stepCount + 1 };
    else periods.push({ firstStep: steps.length, stepCount: 1, term, leader });
    const actor = "node" in event ? event.node : null;
    const landmark = event.type === "timer" ? "election" : event.type === "down" ? "fault" : null;
    steps.push({
      id: String(steps.length),
      timeMs: event.timeMs,
      actor,
      sentence: `${actor === null ? "The observer" : `Node ${actor}`} records "${event.type}".`,
      details: [],
      landmark,
      note,
      scene: { nodes, arrows, cuts },
    });
  }
  return { steps, periods, labelOf: (index, term) => labels.get(`${index}/${term}`) };
}

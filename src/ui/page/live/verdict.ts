/** Decides what the top of the live view says about the cluster and the connection to it. */

import type { Health } from "../../api.ts";
import { formatTimeOfDay } from "./numbers.ts";
import type { LiveState } from "./use-live-updates.ts";

/** The most important fact about the cluster or the connection, with what to do about it. */
export interface Verdict {
  /** The choice of icon and color. */
  readonly tone: "good" | "warning" | "bad" | "neutral";
  /** One to three words. Screen readers announce them when they change. */
  readonly title: string;
  readonly detail: string;
  readonly problems: Health["problems"];
  /** True if the nodes and panels show the past instead of the present. */
  readonly isStale: boolean;
}

const TONES = {
  healthy: "good",
  degraded: "warning",
  unavailable: "bad",
  unreachable: "bad",
} as const;

const text = (line: string) => ({ text: line, isCommand: false });
const RAFT_UI = { text: "raft ui", isCommand: true };

const OPEN_ADDRESS = [
  text('Open the whole address that raft ui printed, including the part after "#".'),
  text("If you no longer have it, this command prints a new one:"),
  RAFT_UI,
];

/** Returns the verdict for the state that is on the screen. */
export function verdictOf(state: LiveState, isPaused: boolean): Verdict {
  const { connection, update } = state;
  const asOf = `This is the cluster as of ${formatTimeOfDay(state.receivedAtMs)}.`;
  const stale = (
    tone: Verdict["tone"],
    title: string,
    detail: string,
    ...problems: Health["problems"]
  ) => ({
    tone,
    title,
    detail,
    problems,
    isStale: true,
  });

  if (isPaused) return stale("neutral", "Paused", `${asOf} The cluster itself keeps running.`);
  if (connection === "no token")
    return stale("bad", "No token", "This page needs a token to read the cluster.", OPEN_ADDRESS);
  if (connection === "rejected") {
    if (update !== null)
      return stale("bad", "Token expired", `raft ui no longer accepts this page's token. ${asOf}`, [
        text(
          "raft ui has a new token after every start. Paste the address that it printed last into this tab.",
        ),
        text("Until then, you can still replay the events so far."),
      ]);
    const detail = "raft ui does not accept this token. It has a new one after every start.";
    return stale("bad", "Wrong token", detail, OPEN_ADDRESS);
  }
  if (connection === "disconnected")
    return stale(
      "bad",
      "Disconnected",
      `raft ui does not respond. ${update === null ? "" : asOf}`,
      [
        text(
          "raft ui has stopped, or the SSH connection to it has ended. The page keeps trying, and you can still replay the events so far.",
        ),
        text("If it has stopped, start it again and open the new address:"),
        RAFT_UI,
      ],
    );
  if (update === null) return stale("neutral", "Connecting", "Waiting for raft ui to respond.");

  // The summary of `raft status` starts with a few stable words and a colon.
  const { level, summary, details, problems } = update.health;
  const [, title = level, detail = summary] = /^([a-z ]+): (.*)$/s.exec(summary) ?? [];
  const noEvents = new Set(update.nodes.flatMap(({ noEventsReason }) => noEventsReason ?? []));
  return {
    tone: TONES[level],
    title: capitalize(title),
    detail: [`${capitalize(detail)}.`, ...details.slice(0, 1)].join(" "),
    problems: [
      ...details.slice(1).map((line) => [text(line)]),
      ...problems,
      ...[...noEvents].map((reason) => [text(reason)]),
    ],
    isStale: level === "unreachable",
  };
}

function capitalize(line: string): string {
  return line.charAt(0).toUpperCase() + line.slice(1);
}

/** Decides what the top of the live view says about the cluster and the connection to it. */

import { capitalize, formatTimeOfDay } from "../../../base/text.ts";
import type { LiveUpdate, MessageLines } from "../../portable/api.ts";
import type { LiveState } from "./use-live-updates.ts";

/** The most important fact about the cluster or the connection, with what to do about it. */
export interface HealthVerdict {
  /** The choice of icon and color. */
  readonly tone: "good" | "warning" | "bad" | "neutral";
  /** One to three words. Screen readers announce them when they change. */
  readonly title: string;
  readonly detail: string;
  /** A second, less important line. It may be empty. */
  readonly footnote: string;
  readonly problems: readonly MessageLines[];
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

const OPEN_ADDRESS = [
  text('Open the whole address that raft ui printed, including the part after "#".'),
  text("If you no longer have it, this command prints a new one:"),
];

const TOKEN_EXPIRED = [
  text(
    "raft ui has a new token after every start. Paste the address that it printed last into this tab.",
  ),
  text("Until then, you can still replay the events so far."),
];

const SERVER_GONE = [
  text(
    "raft ui has stopped, or the SSH connection to it has ended. The page keeps trying, and you can still replay the events so far.",
  ),
  text("If it has stopped, run this command and open the new address:"),
];

const DEMO_GONE = [
  text(
    "raft up --local has stopped, or the SSH connection to it has ended. You can still replay the events so far.",
  ),
  text("If it has stopped, repeat that command in its terminal, and open the new address."),
];

/** Returns the verdict for the state that is on the screen. */
export function verdictOf(state: LiveState, isPaused: boolean): HealthVerdict {
  const { connection, update } = state;
  const footnote =
    update === null
      ? ""
      : `The page shows the cluster as of ${formatTimeOfDay(new Date(state.receivedAtMs))}.`;
  const waiting = (title: string, detail: string): HealthVerdict => ({
    tone: "neutral",
    title,
    detail,
    footnote,
    problems: [],
    isStale: true,
  });
  const failure = (title: string, detail: string, remedy: MessageLines): HealthVerdict => ({
    ...waiting(title, detail),
    tone: "bad",
    problems: [remedy],
  });

  // Without an update, the page knows neither the name of the program nor the cluster.
  const raftUi = { text: update?.uiCommand ?? "raft ui", isCommand: true };

  if (isPaused) return waiting("Paused", "Only the picture is paused, not the cluster.");
  if (connection === "no token")
    return failure("No token", "This page needs a token to read the cluster.", [
      ...OPEN_ADDRESS,
      raftUi,
    ]);
  if (connection === "rejected" && update === null)
    return failure("Wrong token", "raft ui has a new token after every start.", [
      ...OPEN_ADDRESS,
      raftUi,
    ]);
  if (update?.uiCommand === null && (connection === "rejected" || connection === "disconnected"))
    return failure("Disconnected", "raft up --local no longer serves this page.", DEMO_GONE);
  if (connection === "rejected")
    return failure("Token expired", "raft ui no longer accepts this page's token.", TOKEN_EXPIRED);
  if (connection === "denied")
    return failure("Access denied", "raft ui does not accept requests through this address.", [
      text("If this is a reverse proxy that you trust, start raft again with this option:"),
      { text: `--proxy-origin ${location.origin}`, isCommand: true },
    ]);
  if (connection === "disconnected")
    return failure("Disconnected", "raft ui does not respond.", [...SERVER_GONE, raftUi]);
  return update === null
    ? waiting("Connecting", "Waiting for raft ui to respond.")
    : verdictOnCluster(update);
}

function verdictOnCluster({ health, cluster, nodes }: LiveUpdate): HealthVerdict {
  const { level, summary, problems } = health;
  // The summary of `raft status` starts with a few stable words and a colon.
  const [, title = level, rest = summary] = /^([a-z ]+): (.*)$/s.exec(summary) ?? [];
  // The header has the name already, and a long name would not fit here.
  const detail = rest.replace(`cluster "${cluster}"`, "the cluster").replace(/\.?$/, ".");
  const [footnote = "", ...caveats] = health.details;
  // The refusals of node/gatekeeper.ts differ only in the remedy after the semicolon.
  const reasons = nodes.flatMap(({ noEventsReason }) => noEventsReason ?? []);
  const noEvents = new Map(reasons.map((reason) => [reason.split(";")[0], reason])).values();
  return {
    tone: title === "not bootstrapped" ? "warning" : TONES[level],
    title: capitalize(title),
    detail: capitalize(detail),
    footnote,
    problems: [...problems, ...[...caveats, ...noEvents].map((line) => [text(line)])],
    isStale: level === "unreachable",
  };
}

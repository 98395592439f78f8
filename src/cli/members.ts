/** `raft members`: who belongs to the cluster, and changes of it, one voter at a time. */

import { addressText } from "../base/hosts.ts";
import type { NodeId } from "../base/types.ts";
import type { ClusterStatus } from "../client/types.ts";
import type { JoiningFact } from "../explain/facts.ts";
import { entriesText, spanText } from "../explain/wording.ts";
import type { CommandContext, RaftCommand } from "./command.ts";
import { FLAGS, parseNodeId } from "./settings.ts";
import { statusText } from "./status.ts";
import { CLIENT_FLAGS, withClient, type ClientSession } from "./with-client.ts";

const ACTIONS = ["add", "promote", "remove", "replace"] as const;
type Action = (typeof ACTIONS)[number];

export const membersCommand: RaftCommand = {
  name: "members",
  summary: "changes the members, and shows them as status does",
  notes: [
    "add: the node, which must be running, copies the log and then becomes a voter by itself: this only looks on, and may be ended and typed again.",
    "replace: the member's data is gone or was moved; the node that waits under its id takes its place, likewise.",
  ],
  words: {
    hint: "[add | promote | remove | replace ID]",
    min: 0,
    max: 2,
    firstOf: ACTIONS,
  },
  args: { learner: FLAGS.learner, json: FLAGS.json, ...CLIENT_FLAGS },
  json: "{cluster, members: [{id, member, role, stopped, address, host}]}",
  examples: [
    ["members", "the table"],
    ["members add 4", "let node 4 in, which runs and waits outside"],
    ["members remove 2", "node 2 is no member any more"],
    ["members replace 2", "node 2 was wiped, or its data was moved"],
  ],
  exits: [3, 4, 5, 8, 130],
  changes: true,
  async run(args, context) {
    const [action, idText] = args.words;
    const id = args.word(idText, parseNodeId);
    if (action !== undefined && idText === undefined)
      args.problems.push(`which node?  ${context.executable} members ${action} ID`);
    if (args.on("learner") && action !== "add") args.problems.push("--learner goes with add");
    return withClient(args, context, async (session) => {
      if (action !== undefined && id !== null)
        await change(session, action as Action, id, args.on("learner"), context);
      const status = await session.client.status();
      const isJson = args.on("json");
      const text = isJson ? membersJson(status) : statusText(status, session, context);
      await context.terminal.out(`${text}\n`);
      return 0;
    });
  },
};

async function change(
  { client, timeoutMs, timeoutGiven }: ClientSession,
  action: Action,
  id: NodeId,
  learner: boolean,
  { terminal, clock, signal }: CommandContext,
): Promise<void> {
  let first: { readonly entries: number; readonly atMs: number } | null = null;
  const onJoining = (fact: JoiningFact): void => {
    const nowMs = clock.monotonicMs();
    first ??= { entries: fact.entries, atMs: nowMs };
    terminal.progress(joiningLine(fact, fact.entries - first.entries, nowMs - first.atMs));
  };
  // Unless told otherwise a new voter may take as long as it needs to catch up.
  const options = { onJoining, signal, ...(timeoutGiven ? { timeoutMs } : {}) };
  try {
    if (action === "remove") await client.removeMember(id);
    else if (action === "add") await client.addMember(id, { learner, ...options });
    else if (action === "promote") await client.promoteMember(id, options);
    else await client.replaceMember(id, options);
  } finally {
    terminal.progress("");
  }
}

/** `copied`: so many of its entries in so many ms. */
export function joiningLine(
  { id, entries, of }: JoiningFact,
  copied: number,
  spentMs: number,
): string {
  const perMs = copied / Math.max(1, spentMs);
  const left = `, ${Math.round(1_000 * perMs)} a second, ${spanText((of - entries) / perMs)} left`;
  return `node ${id} is joining: ${entries} of ${entriesText(of)}${copied > 0 ? left : ""} (Ctrl-C is fine)`;
}

function membersJson(status: ClusterStatus): string {
  const rows = status.rows.map(({ id, member, role, stopped, address, host }) => ({
    id,
    member,
    role,
    stopped,
    address: address === null ? null : addressText(address),
    host,
  }));
  return JSON.stringify({ cluster: status.cluster, members: rows });
}

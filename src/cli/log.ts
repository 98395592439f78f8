/** `raft log`: what is in the log, up to date unless --stale. */

import { printableJson } from "../base/text.ts";
import { entryJson } from "../client/json.ts";
import type { FollowOptions, LogEntry, LogPage, RaftError } from "../client/types.ts";
import type { CommandContext, RaftCommand } from "./command.ts";
import type { ExitCode } from "./exit-codes.ts";
import { entryLine } from "./receipts.ts";
import { type LogSelection, readOffline } from "./offline.ts";
import { flagsOf, parseIndex, parseNodeId, type SettingsReader } from "./settings.ts";
import { sayByDay } from "./terminal.ts";
import { timeOfDay } from "../transport/clock.ts";
import { CLIENT_FLAGS, withClient, type ClientSession } from "./with-client.ts";

/** Lines are gathered into writes of about this size. */
const WRITE_BYTES = 64 * 1_024;

export const logCommand: RaftCommand = {
  name: "log",
  summary: "shows the entries, one a line: its index, then its text",
  notes: [
    "What it shows includes everything that was acknowledged before the question, except with --stale.",
    "Without --from it starts at the oldest retained entry. A program that needs every entry should pass --from 1: the command then exits with 8 if any have been trimmed. --follow also exits with 8 if a trim overtakes it, or if the cluster is replaced by a restored or recovered one.",
    "--offline shows all that a node held when it stopped: the last entries may never have been acknowledged. Behind what is damaged it goes on with --from.",
  ],
  words: { hint: "", min: 0, max: 0 },
  args: {
    ...flagsOf("from", "to", "tail", "follow", "all", "node", "stale", "offline", "raw", "json"),
    ...CLIENT_FLAGS,
  },
  json: "{index, term, timeMs, entry}; base64 instead of entry where it is no text; with --all also kind, and members of a configuration",
  examples: [
    ["log", "everything"],
    ["log -n 10 -f", "the last ten, then every new one"],
    ["log --from 45 --to 60 --json", "a part, for a program"],
    ["log --node 3 --stale", "what node 3 knows, even if there is no leader"],
    ["log --offline DIR -n 10", "the end of a backup, or of what is left of a node"],
  ],
  exits: [3, 4, 7, 8, 130],
  async run(args, context) {
    const options = readOptions(args);
    const typed = args.text("offline");
    args.check();
    if (typed !== null) return print(readOffline(typed, options, context), args, context);
    const show = (session: ClientSession): Promise<ExitCode> => {
      const { client, timeoutMs } = session;
      const onSilence = silenceTeller(session, context);
      const from = options.from ?? "oldest";
      const asked: FollowOptions = {
        ...options,
        from,
        timeoutMs,
        signal: context.signal,
        onSilence,
      };
      return print(client.pages(asked, args.on("follow")), args, context);
    };
    return withClient(args, context, show, { wanted: options.node ?? null });
  },
};

function readOptions(args: SettingsReader): LogSelection {
  const from = args.read("from", parseIndex, undefined);
  const to = args.read("to", parseIndex, undefined);
  const last = args.whole("tail", "a number of entries", 0, Number.MAX_SAFE_INTEGER) ?? undefined;
  const node = args.read("node", parseNodeId, undefined);
  if (from !== undefined && to !== undefined && from > to)
    args.problems.push(`--from ${from} comes after --to ${to}`);
  if (last !== undefined && from !== undefined)
    args.problems.push("--tail counts from the end, --from is a place: use one of them");
  if (args.on("raw") && args.on("json")) args.problems.push("--raw or --json, not both");
  if (args.on("follow") && to !== undefined)
    args.problems.push("--follow has no end, --to is one: use one of them");
  const asking = (["follow", "node", "stale"] as const).find((name) => args.typed(name));
  if (args.typed("offline") && asking !== undefined)
    args.problems.push(`--offline reads files, --${asking} asks a cluster: use one of them`);
  return { from, to, last, node, all: args.on("all"), stale: args.on("stale") };
}

async function print(
  pages: AsyncIterable<LogPage>,
  args: SettingsReader,
  { terminal, clock }: CommandContext,
): Promise<ExitCode> {
  const isRaw = args.on("raw");
  const render = args.on("json")
    ? (entry: LogEntry) => printableJson(entryJson(entry, args.on("all")))
    : entryLine;
  // Text becomes bytes when it leaves, many lines at once.
  let text = "";
  const write = async (lines: string | Uint8Array = text): Promise<void> => {
    if (lines.length > 0) await terminal.out(lines);
    text = "";
    // A file takes everything at once: without this the network has no turn, and nodes say again
    // what has arrived.
    await new Promise<void>((resolve) => clock.soon(resolve));
  };
  try {
    for await (const page of pages) {
      if (isRaw) await write(page.lines());
      for (const entry of isRaw ? [] : page.entries()) {
        text += `${render(entry)}\n`;
        if (text.length >= WRITE_BYTES) await write();
      }
      if (args.on("follow")) await write();
    }
  } finally {
    await write();
  }
  return 0;
}

/** Whoever follows the log is told once that nothing new can come, and once that it can again. */
export function silenceTeller(
  { explain }: Pick<ClientSession, "explain">,
  { terminal, clock }: Pick<CommandContext, "terminal" | "clock">,
): (reason: RaftError | null) => void {
  const say = sayByDay(terminal, clock);
  let isSilent = false;
  return (reason) => {
    if (isSilent === (reason !== null)) return;
    isSilent = reason !== null;
    const explained = reason === null ? null : explain(reason);
    const text =
      explained instanceof Error
        ? `waiting: ${explained.message.replace(/^not done: /, "")}`
        : "the log goes on";
    say(`${timeOfDay(clock.wallMs())}  ${text}`);
  };
}

/** `raft http PORT`: the log over HTTP, for programs on a machine without a node; and the same
 *  beside the nodes of `raft up --http`. */

import { once } from "node:events";
import { type Address, addressText } from "../base/hosts.ts";
import { RaftClient } from "../client/client.ts";
import type { ClientOptions } from "../client/types.ts";
import { type Gateway, openGateway } from "../http/gateway.ts";
import type { Answering } from "../http/routes.ts";
import { keepTrying, type Trying } from "../node/start.ts";
import type { CommandContext, RaftCommand } from "./command.ts";
import { CommandError, type ExitCode } from "./exit-codes.ts";
import { CLIENT_TIMEOUT_MS, parseHttp, SEND_TIMEOUT_MS } from "./settings.ts";
import { CLIENT_FLAGS, type ClientSession, withClient } from "./with-client.ts";

export const httpCommand: RaftCommand = {
  name: "http",
  summary: "gives the log over HTTP to programs on this machine, until Ctrl-C",
  notes: ["Beside a node that runs here `raft up --http` does the same."],
  words: { hint: "[HOST:]PORT", min: 1, max: 1 },
  args: CLIENT_FLAGS,
  examples: [["http 8080", "then, for example: `curl http://127.0.0.1:8080/log`"]],
  exits: [8, 130],
  changes: true,
  endsItself: true,
  async run(args, context) {
    const address = args.word(args.words[0], parseHttp);
    args.check();
    if (address === null) return 2;
    const { terminal, signal, version, clock } = context;
    const answer = async ({ client, cluster, explain }: ClientSession): Promise<ExitCode> => {
      const gateway = openOrSay(address, { client, node: null, version, clock });
      if (typeof gateway === "string") throw new CommandError(gateway, 8);
      terminal.say(`the log of cluster ${cluster} is at http://${addressText(address)}/log`);
      // The name may be mistyped; or its nodes start later, so this is no reason to end.
      void client.status({ timeoutMs: CLIENT_TIMEOUT_MS }).catch((error: unknown) => {
        const failure = explain(error);
        if (failure instanceof CommandError && !signal.aborted) terminal.say(failure.message);
      });
      if (!signal.aborted) await once(signal, "abort");
      await gateway.close();
      return 0;
    };
    return withClient(args, context, answer, {
      usualTimeoutMs: SEND_TIMEOUT_MS,
      saysWait: false,
    });
  },
};

/** For nodes that run here until `ended`: they need no gateway, so a port that is taken is said and
 *  tried again. */
export async function answerBeside(
  address: Address,
  node: Answering["node"],
  options: ClientOptions,
  { version, clock }: CommandContext,
  { ended, say }: Omit<Trying, "clock">,
): Promise<void> {
  let client: RaftClient | null = null;
  let gateway: Gateway | string = "";
  const attempt = async (): Promise<string | null> => {
    if (typeof gateway !== "string") {
      if (gateway.isOpen) return null;
      gateway = "";
      return `--http ${addressText(address)} had too many connections and ended all; it is tried again`;
    }
    try {
      client ??= await RaftClient.connect({ ...options, timeoutMs: SEND_TIMEOUT_MS });
    } catch (error) {
      return `--http ${addressText(address)} does not answer: ${String(error)}; it is tried again`;
    }
    gateway = openOrSay(address, { client, node, version, clock });
    return typeof gateway === "string" ? `--http ${gateway}; it is tried again` : null;
  };
  const place = `the log is at http://${addressText(address)}/log`;
  await keepTrying({ ended, clock, say }, attempt, place, null);
}

/** The gateway, or why there is none. */
function openOrSay(address: Address, answering: Answering): Gateway | string {
  try {
    return openGateway(address, answering);
  } catch (error) {
    const code = error instanceof Error && "code" in error ? String(error.code) : String(error);
    const hint = code === "EADDRINUSE" ? ", another program has that port" : "";
    return `${addressText(address)} cannot be used (${code}${hint})`;
  }
}

/**
 * `raft ui` shows a running cluster in the browser. `raft up --ui` runs this command as a child
 * process (see server-process.ts).
 */

import { userAtHost } from "../../os/host.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { customFlag, FLAGS } from "../args/options.ts";
import { parseClusterName } from "../args/values.ts";
import { CLIENT_FLAGS, readClientSettings } from "../cluster/with-client.ts";
import type { CommandContext, RaftCommand } from "../command.ts";
import type { ExitCode } from "../exit-codes.ts";
import { openLogger, readLogSettings } from "../output/logger.ts";
import { formatForwardingAdvice } from "../ui/browser.ts";
import { connectToParent, type ParentLink } from "../up/server-process.ts";

/** The declaration of `raft ui`. */
export const uiCommand: RaftCommand = {
  name: "ui",
  summary: "Watch the cluster in a browser, and replay its elections",
  notes: [
    "Serves a web page that shows the nodes, their logs and the health of the cluster, and that steps through recent events, such as an election. The command prints the address of the page, opens it in your browser, and runs until you press Ctrl-C. The nodes need no option and no restart, and they may start later.",
    "Only this machine can reach the page. Over SSH, the command opens no browser, and prints the `ssh` command that forwards the page to your own machine.",
    "The address contains a secret token, which changes with every start. A user of this machine who has the address can read the log, append entries, transfer leadership and stop the leader, as far as your key file permits.",
    "For the parts of the page, its keys and its limits, see `raft help ui`.",
  ],
  positionals: {
    usage: "",
    min: 0,
    max: 0,
    suggestFor: (argument) => (parseClusterName(argument).ok ? `--cluster ${argument}` : null),
  },
  args: {
    port: customFlag(
      "port",
      "TCP port on which to serve the page",
      "a free port, which changes with every start",
    ),
    "no-open": FLAGS["no-open"],
    json: customFlag("json", "Print the address, or the error, as one JSON object"),
    ...CLIENT_FLAGS,
    timeout: customFlag("timeout", "Time to wait for the result of an action of the page", "5s"),
  },
  json: {
    shape: "{url, port}",
    fields: [["url", "Address of the page, including its token"]],
  },
  examples: [
    ["ui", "Open the page in your browser"],
    ["ui --no-open --port 8080", "Serve the page on port 8080, and only print its address"],
    ["ui --key-file client.key", "Use a client key, with which the page cannot stop a node"],
  ],
  exitCodes: [8, 130],
  hasSideEffects: true,
  handlesShutdown: true,
  async run(args, context) {
    const parent = connectToParent(context);
    if (parent !== null) return runAsChild(parent, args, context);
    const port = args.readInteger("port", "a port", 0, 65_535);
    // Report invalid options and an unusable key before the address.
    readClientSettings(args, context, {});
    const { live, server, presentPage } = await startServer(port, args, context);
    const options = {
      port,
      opensBrowser: !args.isEnabled("no-open"),
      asJson: args.isEnabled("json"),
    };
    const running = live.run({
      clusterId: undefined,
      servingNode: null,
      isOnDemand: false,
      signal: context.signal,
    });
    await presentPage(server, "the page", options, context, running);
    return 0;
  },
};

/** Loads the page and its server, which `raft --help` does not need, and starts to listen. */
async function startServer(port: number | null, args: ArgumentReader, context: CommandContext) {
  const { LiveCluster } = await import("../ui/live-cluster.ts");
  const { openPageServer } = await import("../../ui/server.ts");
  const { presentPage } = await import("../ui/serve-page.ts");
  const live = new LiveCluster(args, context);
  return { live, server: openPageServer(port ?? 0, { live }, context.clock), presentPage };
}

/** Serves the page for `raft up --ui`, which logs the address, until the parent process stops. */
async function runAsChild(
  parent: ParentLink,
  args: ArgumentReader,
  context: CommandContext,
): Promise<ExitCode> {
  const logOptions = { ...readLogSettings(args), node: parent.nodeId };
  const log = openLogger({ ...logOptions, cluster: args.text("cluster") }, context);
  const { live, server } = await startServer(null, args, context);
  const { url, port } = server;
  const forwarding = formatForwardingAdvice(port, context.machine, userAtHost());
  const message = [`serving the page at ${url}`, ...(forwarding === null ? [] : [forwarding])];
  log({ event: "ui.listening", message: message.join("\n"), fields: { url } });
  parent.reportListening();
  const stopping = new AbortController();
  // Close the server before the client, so that the request that stopped this node gets a response.
  void parent.closed.then(() => server.close()).then(() => stopping.abort());
  const signal = AbortSignal.any([context.signal, stopping.signal]);
  await live.run({
    clusterId: parent.clusterId ?? undefined,
    servingNode: parent.nodeId,
    isOnDemand: true,
    signal,
  });
  await server.close();
  return 0;
}

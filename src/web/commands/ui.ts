/**
 * `raft ui` shows a running cluster in the browser. `raft up --ui` runs this command as a child
 * process (see up/services.ts).
 */

import { userAtHost } from "../../base/os/host.ts";
import { type ParentLink, runService } from "../../service/child.ts";
import { type Service, servingAt, withFindings } from "../../service/service.ts";
import type { PageAddress } from "../server.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { customFlag, FLAGS, valueFlag, booleanFlag } from "../../cli/args/options.ts";
import { parseClusterName, parseOrigin } from "../../cli/args/values.ts";
import { CLIENT_FLAGS, readClientSettings } from "../../cli/cluster/with-client.ts";
import { type CommandContext, defineRaftCommand } from "../../cli/command.ts";
import type { ExitCode } from "../../cli/exit-codes.ts";
import { formatForwardingAdvice, formatProxyAdvice } from "./browser.ts";
import { isChildService, prepareService } from "../../cli/service/service-command.ts";

/** The options of `raft ui`, in the order of its help. */
const UI_FLAGS = {
  port: valueFlag(
    "PORT",
    "TCP port on which to serve the page",
    "a free port, which changes with every start",
  ),
  "proxy-origin": FLAGS["proxy-origin"],
  "no-open": booleanFlag("Print the address of the page, but do not open a browser"),
  json: customFlag("json", "Print the address, or the error, as one JSON object"),
  ...CLIENT_FLAGS,
  timeout: customFlag("timeout", "Time to wait for the result of an action of the page", "5s"),
};

type UiOption = keyof typeof UI_FLAGS;

/** The declaration of `raft ui`. */
export const uiCommand = defineRaftCommand({
  name: "ui",
  overview: [
    "Serves a web page to this machine until you press Ctrl-C. The nodes need no option.",
    "The page's address contains a secret token. Anyone who has it and can reach the page can read and write data and stop nodes, as far as your key file permits.",
  ],
  positionals: {
    usage: "",
    min: 0,
    max: 0,
    suggestFor: (argument) => (parseClusterName(argument).ok ? `--cluster ${argument}` : null),
  },
  args: UI_FLAGS,
  json: {
    shape: "{url, port}",
    fields: [["url", "Address of the page, including its token"]],
  },
  commonOptions: ["port", "no-open", "cluster"],
  examples: [
    ["ui", "Open the page in your browser"],
    ["ui --no-open --port 8080", "Serve the page on port 8080, and only print its address"],
    ["ui --key-file client.key", "Use a client key, with which the page cannot stop a node"],
  ],
  exitCodes: [8, 130],
  hasSideEffects: true,
  handlesShutdown: true,
  isServer: true,
  async run(args, context) {
    const address = {
      port: args.readInteger("port", "a port", 0, 65_535),
      proxyOrigin: args.read("proxy-origin", parseOrigin, null),
    };
    if (isChildService(context)) return runAsChild(address, args, context);
    // Report invalid options and an unusable key before the address.
    readClientSettings(args, context, {});
    const { presentPage } = await import("./serve-page.ts");
    const { server, service } = await startPage(address, null, args, context);
    const options = {
      ...address,
      opensBrowser: !args.isEnabled("no-open"),
      asJson: args.isEnabled("json"),
    };
    const running = runService(service, null, context.signal);
    await presentPage(server, "the page", options, context, running);
    return 0;
  },
});

/** Loads the page and its server, which `raft --help` does not need, and starts to listen. */
async function startPage(
  address: PageAddress,
  parent: ParentLink | null,
  args: ArgumentReader<UiOption>,
  context: CommandContext,
) {
  const { LiveCluster } = await import("./live-cluster.ts");
  const { openPageServer } = await import("../server.ts");
  const live = new LiveCluster(args, context, parent?.nodeId === null ? parent : undefined);
  const server = openPageServer(address, { live }, context.clock);
  const closing = new AbortController();
  const ended = live.run({
    clusterId: parent?.clusterId ?? undefined,
    servingNode: parent?.nodeId ?? null,
    isOnDemand: parent !== null,
    signal: closing.signal,
  });
  const service: Service = {
    ended,
    // The status is public, so it must not contain the token.
    status: () => withFindings(servingAt(new URL(server.url).origin), server.findings()),
    async close() {
      // Close the server before the client, so that a request to stop this node gets a response.
      await server.close();
      closing.abort();
      await ended;
    },
  };
  return { server, service };
}

/** Serves the page for `raft up --ui`, which logs the address, until the parent process stops. */
async function runAsChild(
  address: PageAddress,
  args: ArgumentReader<UiOption>,
  commandContext: CommandContext,
): Promise<ExitCode> {
  // The log settings of `raft up` arrive in environment variables.
  const withLogging = args.including("log-level", "log-format");
  const { parent, context, openLog } = await prepareService(withLogging, commandContext);
  const log = openLog(args.text("cluster"));
  const { server, service } = await startPage(address, parent, args, context);
  const { url, port } = server;
  const forwarding =
    formatProxyAdvice(url, address.proxyOrigin) ??
    formatForwardingAdvice(port, context.machine, userAtHost());
  const message = [`serving the page at ${url}`, ...(forwarding === null ? [] : [forwarding])];
  log({ event: "ui.listening", message: message.join("\n"), fields: { url } });
  await runService(service, parent, context.signal);
  return 0;
}

/**
 * `raft http PORT`: serves the HTTP API. `raft up --http` runs this command as a child process (see
 * up/services.ts).
 */

import {
  type Address,
  formatAddress,
  formatUrlHost,
  isLoopback,
  isWildcard,
} from "../../base/hosts.ts";
import { DEFAULT_CALL_TIMEOUT_MS, DEFAULT_SEND_TIMEOUT_MS } from "../../client/timeouts.ts";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import { MAX_MEMORY_BYTES, openGateway } from "../gateway.ts";
import { ClusterKeyRequirement } from "../cluster-key-requirement.ts";
import type { ParentStatus } from "../../node/parent-status.ts";
import type { ParentNode } from "../parent-node.ts";
import { Problem } from "../problem.ts";
import type { Clock } from "../../base/os/clock.ts";
import { localHosts } from "../../base/os/host.ts";
import { tellsSocketOwners } from "../../base/os/posix/socket-owner.ts";
import { DEFAULT_DEMO_CLUSTER } from "../../client/lookup/cluster-choice.ts";
import type { HostEnvironment } from "../../client/lookup/paths.ts";
import { type ParentLink, runService } from "../../service/child.ts";
import { endpointUrls, listeningHosts } from "../../service/endpoint.ts";
import { type ServiceStatus, servingAt, withFindings } from "../../service/service.ts";
import { pickFlags, SEND_TIMEOUT_FLAG } from "../../cli/args/options.ts";
import { parseHttpAddress } from "../../cli/args/values.ts";
import { CLIENT_FLAGS, type CommandClient, withClient } from "../../cli/cluster/with-client.ts";
import { defineRaftCommand } from "../../cli/command.ts";
import { CommandError, type ExitCode } from "../../cli/exit-codes.ts";
import { readOwnNodes } from "../../cli/host/local-nodes.ts";
import { readTokenFile, type TokenFile } from "../../cli/host/token-file.ts";
import type { Logger } from "../../cli/output/logger.ts";
import { readPorts, TLS_FILE_FLAGS } from "../../cli/service/port-options.ts";
import { prepareService } from "../../cli/service/service-command.ts";
import { startTls } from "../../cli/service/service-tls.ts";
import { createLocalUsers } from "../../cli/service/service-users.ts";

/** The time without refused requests after which a replaced cluster is logged again. */
const REPLACEMENT_QUIET_MS = 600_000;

/** The declaration of `raft http`. */
export const httpCommand = defineRaftCommand({
  name: "http",
  overview: [
    "Runs an HTTP gateway until you press Ctrl-C. On a machine without a member, everything but appends and the status needs a key file. To start a gateway together with a node, use `raft up --http`.",
    "HOST is the IP address to listen on, in brackets if it is IPv6, as in '[::]:8080'. The default is 127.0.0.1, which only this machine can reach. To let other machines access the log, specify both a HOST, such as 0.0.0.0, and --http-tls or --http-token-file.",
    "With neither of those options, the gateway serves the log to programs on this machine. With a cluster key, their user must be root, the gateway's user, or allowed to read the key file. This check needs Linux.",
  ],
  positionals: { usage: "[HOST:]PORT", min: 1, max: 1 },
  args: {
    ...pickFlags("http-token-file", "http-tls", "http-kv", ...TLS_FILE_FLAGS),
    ...pickFlags("log-level", "log-format"),
    ...CLIENT_FLAGS,
    timeout: SEND_TIMEOUT_FLAG,
  },
  commonOptions: ["http-token-file", "http-tls", "http-kv", "cluster"],
  examples: [
    ["http 8080", "Serve the log to this machine at http://127.0.0.1:8080/log"],
    ["http 8080 --http-kv", "Also serve the key-value store, at http://127.0.0.1:8080/kv"],
    [
      "http 0.0.0.0:8080 --http-token-file http.token",
      "Serve the log to any machine that sends the token",
    ],
    ["http 0.0.0.0:8443 --http-tls", "Serve the log to clients with files from `raft key cert`"],
  ],
  exitCodes: [8, 130],
  hasSideEffects: true,
  handlesShutdown: true,
  isServer: true,
  async run(args, commandContext) {
    const { parent, context, openLog } = await prepareService(args, commandContext);
    const http = args.readPositional(args.positionals[0], parseHttpAddress);
    const portArgs = args.including("http", "etcd-advertise", "etcd-insecure");
    const address = readPorts(portArgs, { etcd: null, http }, context).http;
    const servesStore = args.isEnabled("http-kv");
    args.throwIfInvalid();
    if (address === null) return 2;
    const { signal, version, clock, machine } = context;
    const tokenFile = readTokenFile(args, machine);
    const token = tokenFile?.token ?? null;
    const node = parent && toParentNode(parent);
    const serve = async ({ client, target, auth, explain }: CommandClient): Promise<ExitCode> => {
      const { cluster } = target;
      const log = openLog(cluster);
      // Ask the cluster and not the parent, because the gateway serves data that its node may lack.
      const revocations = client.pollRevocations.bind(client);
      const requirement = new ClusterKeyRequirement(client, () => localHosts("both"), clock);
      const tls = await startTls(address, target, log, context, revocations, {
        restrictKey: (key) => requirement.withoutDroppedKey(key),
      });
      const demo = parent === null ? watchForDemo(cluster, client, machine) : () => parent.policy;
      const isKeyOptional = requirement.isOptionalFor.bind(requirement);
      const users = createLocalUsers(target, demo, context, isKeyOptional);
      const gateway = await openGateway(address, {
        client,
        kv: servesStore ? client.kv : null,
        node,
        token,
        users,
        tls,
        version,
        clock,
        onClusterReplaced: createReplacementLogger(cluster, log, clock),
      });
      const subject = parent === null ? `the log of cluster "${cluster}"` : "the log";
      const tlsUrls = () => endpointUrls(address, true, localHosts("both"));
      const messages =
        tls === null
          ? formatAddresses(subject, address, token !== null, localHosts("both"))
          : tlsUrls().map((url) => `serving ${subject} at ${url}/log`);
      const storeMessages = servesStore ? ["also serving the key-value store, at /kv"] : [];
      for (const message of [...messages, ...storeMessages])
        log({ event: "http.listening", message, fields: { address: formatAddress(address) } });
      const access = tls !== null ? "certificate" : token !== null ? "token" : "local";
      if (auth === "none" && access !== "local")
        log({ event: "http.insecure", message: formatBypassWarning(access) });
      const warning = formatAccessWarning(auth === "key", tokenFile);
      if (warning !== null && tls === null) log({ event: "http.insecure", message: warning });
      if (parent === null) {
        // Warn if the cluster is unreachable, because its name may be mistyped. Keep the gateway
        // running, because the nodes may start later.
        void client.status({ timeoutMs: DEFAULT_CALL_TIMEOUT_MS }).catch((error: unknown) => {
          const failure = explain(error);
          if (failure instanceof CommandError && !signal.aborted)
            log({ event: "http.cluster_unavailable", message: failure.message });
        });
      }
      const ended = gateway.outOfMemory.then(() => {
        throw new CommandError(
          `the HTTP gateway stopped because it used more than ${MAX_MEMORY_BYTES >> 20} MiB of memory\nThe likely cause is a client that opens a very large number of connections to port ${address.port}.`,
          8,
        );
      });
      const status = (): ServiceStatus => {
        const url = tls === null ? `http://${formatAddress(address)}` : tlsUrls()[0]!;
        const serving: ServiceStatus = {
          ...servingAt(url),
          access,
          checksUsers: access === "local" && tellsSocketOwners(),
          tls: tls?.report() ?? null,
        };
        return withFindings(serving, gateway.findings());
      };
      await runService({ ended, status, close: () => gateway.close() }, parent, signal);
      return 0;
    };
    return withClient(args, context, serve, {
      defaultTimeoutMs: DEFAULT_SEND_TIMEOUT_MS,
      reportsLongWait: false,
      clusterId: parent?.clusterId ?? undefined,
    });
  },
});

/**
 * Returns a function that gives the policy of a gateway without a node. The gateway's own user may
 * use a demo, so the demo's nodes cannot refuse the gateway's clients. The function looks at the
 * user's nodes until the gateway has reached its cluster, because the demo may start later.
 * It ignores the demo's `--insecure`, because the demo can restart without that option.
 */
function watchForDemo(
  cluster: string,
  client: CommandClient["client"],
  machine: HostEnvironment,
): () => ParentLink["policy"] {
  let isDemo = cluster === DEFAULT_DEMO_CLUSTER;
  let isKnown = false;
  return () => {
    if (!isKnown)
      isDemo ||= readOwnNodes(machine).some(
        (node) => node.cluster === cluster && node.identity?.isLocal === true,
      );
    isKnown = isDemo || client.clusterId !== null;
    return { isDemo, isInsecure: false };
  };
}

/** Returns the gateway's access to the node in the parent process, or null if there is no node. */
function toParentNode(parent: ParentLink): ParentNode | null {
  if (parent.nodeId === null) return null;
  return {
    id: parent.nodeId,
    async snapshot(kind) {
      const status = await parent.describeNode(kind === "metrics");
      if (status === null) throw new Problem(503, `Node ${parent.nodeId} is shutting down.`);
      return status as ParentStatus;
    },
  };
}

/**
 * Returns the startup lines, which name only URLs that the gateway will serve.
 *
 * @param machineHosts - The addresses of this machine in both families.
 */
export function formatAddresses(
  subject: string,
  { host, port }: Address,
  hasToken: boolean,
  machineHosts: readonly string[],
): readonly string[] {
  const listening = listeningHosts(host, machineHosts);
  const hosts = isWildcard(host) ? [...new Set(["127.0.0.1", ...listening])] : listening;
  const urls = (urlHosts: readonly string[], path: string): string =>
    urlHosts.map((urlHost) => `http://${formatUrlHost(urlHost)}:${port}${path}`).join(" and ");
  if (hasToken)
    return [`serving ${subject} at ${urls(hosts, "/log")} (requests need the bearer token)`];
  const local = hosts.filter(isLoopback);
  const remote = hosts.filter((urlHost) => !isLoopback(urlHost));
  const lines = local.length > 0 ? [`serving ${subject} at ${urls(local, "/log")}`] : [];
  if (remote.length === 0) return lines;
  return [
    ...lines,
    `serving metrics at ${urls(remote, "/metrics")} (other machines cannot access the log unless you add --http-token-file)`,
  ];
}

/** Returns a function to call for each refused request, which logs one error for all of them. */
function createReplacementLogger(cluster: string, log: Logger, clock: Clock): () => void {
  const message = `the HTTP gateway refuses requests, because cluster "${cluster}" has been replaced by a new cluster with the same name\nAfter a restore or recovery, check what the new cluster contains, and then restart 'raft http'.\nIf a node has started without its data by mistake, start it with its own data directory. The gateway then continues by itself.`;
  let lastRefusalMs = -Infinity;
  return () => {
    const nowMs = clock.monotonicMs();
    if (nowMs - lastRefusalMs > REPLACEMENT_QUIET_MS)
      log({ event: "http.cluster_replaced", message });
    lastRefusalMs = nowMs;
  };
}

function formatBypassWarning(credential: "certificate" | "token"): string {
  return `the HTTP port requires a ${credential}, but raft's own commands can read and write the log without one, because the cluster accepts clients without a cluster key\nTo require one, follow 'raft help security rotate-the-cluster-key' to its end.`;
}

/** Returns a warning if other users of this machine can access the log, and otherwise null. */
function formatAccessWarning(hasClusterKey: boolean, tokenFile: TokenFile | null): string | null {
  if (tokenFile === null && hasClusterKey && !tellsSocketOwners())
    return "every user of this machine can read and write the log over HTTP without the cluster key, because this system does not tell who owns a connection\nTo require a bearer token, restart with --http-token-file FILE. See 'raft help http access-control'.";
  if (tokenFile?.isWorldReadable !== true) return null;
  const fix = advice(
    "To make it readable only by its owner:",
    `chmod 600 ${shellQuote(tokenFile.path)}`,
  );
  return `every user of this machine can read the HTTP token file, and can therefore access the log\n${fix}`;
}

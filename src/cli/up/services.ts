/**
 * Runs the services of `raft up` as child processes, so that no request of their clients delays the
 * node's event loop. A child is `raft kv serve`, or an ordinary `raft http` or `raft ui`. This file
 * has their command lines and log messages, and src/service has their life cycle.
 */

import type { ChildProcess } from "node:child_process";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice } from "../../diagnostics/format.ts";
import type { ParentStatus } from "../../node/parent-status.ts";
import { ENV_FILE_VARIABLE, LOOPBACK_VARIABLE, OFF } from "../../client/lookup/variables.ts";
import type { NodeServices, NodeHandle, NodeOptions } from "../../node/types.ts";
import { isSameFile } from "../../base/os/file-system.ts";
import { spawnSameBuild } from "../../base/os/same-build.ts";
import type { ServiceReport } from "../../formats/status-report.ts";
import { PARENT_VARIABLE, type ParentInfo } from "../../service/child.ts";
import { SERVICE_STDIO } from "../../service/pipe-streams.ts";
import { type HostOptions, ServiceHost } from "../../service/host.ts";
import type { DemoControl } from "../../service/pipe.ts";
import { formatKeyFile } from "../../network/transport/key-file.ts";
import { FLAG_VARIABLES } from "../args/options.ts";
import type { CommandContext } from "../command.ts";
import type { LogLevel } from "../output/log-events.ts";
import { type Logger, type LogMessage, parseChildLine } from "../output/logger.ts";
import type { KeyWatcher } from "./key-watcher.ts";

/**
 * The settings with which the runtime collects the garbage of the store's service once its heap has
 * grown by 15%. By default it waits until the heap has doubled, and the store's buffers count as
 * heap, although they cost a collection nothing. The first setting applies on large machines.
 *
 * The last setting is the heap size below which the runtime need not collect. With its default of
 * 8 MiB, a small store is collected so often that a put costs 25 to 65% more CPU time. The price is
 * that a small, busy store's service needs 200 MB instead of 110 MB.
 */
const STORE_HEAP_SETTINGS = {
  BUN_JSC_heapGrowthMaxIncrease: "0.15",
  BUN_JSC_smallHeapGrowthFactor: "1.15",
  BUN_JSC_mediumHeapGrowthFactor: "1.15",
  BUN_JSC_largeHeapGrowthFactor: "1.15",
  BUN_JSC_largeHeapSize: String(64 << 20),
};

/** The command of each service, the prefix of its log events, its option and its name. */
const SERVICES = {
  http: { command: ["http"], prefix: "http", option: "--http", title: "the HTTP gateway" },
  store: { command: ["kv", "serve"], prefix: "kv", option: "--etcd", title: "the store service" },
  ui: { command: ["ui"], prefix: "ui", option: "--ui", title: "the server of the page" },
} as const;

/** One service that `raft up` runs beside its nodes. */
export interface ServiceSettings {
  readonly kind: ServiceReport["kind"];
  /** The URL that the user has chosen. A store service without one waits for the first write. */
  readonly address: string | null;
  /** The arguments of the command. */
  readonly args: readonly string[];
}

/** The settings that `raft up` passes on to each of its services. */
interface InheritedSettings {
  /** The holder of the cluster key that `raft up` uses now. */
  readonly keys: Pick<KeyWatcher, "key">;
  /** The nodes to contact directly. */
  readonly peers: readonly string[];
  readonly loopbackOnly: boolean;
  readonly logLevel: LogLevel;
  /** The options that decide which accounts the ports serve without a key. */
  readonly access: Pick<NodeOptions, "isInsecure" | "isDemo">;
}

/** The services of one `raft up`. There are none until `start` is called. */
export class Services implements NodeServices {
  /** The services of the parent process of `--local`, which this node reports on its behalf. */
  shared: readonly ServiceReport[] = [];
  readonly #context: CommandContext;
  readonly #log: Logger;
  readonly #hosts = new Map<ServiceReport["kind"], ServiceHost>();

  constructor(context: CommandContext, log: Logger) {
    this.#context = context;
    this.#log = log;
  }

  /**
   * Starts the services. Resolves when each is listening or has failed, or after 5 s.
   *
   * @param node - The node that runs in this process, or null for `up --local`.
   * @param demo - The nodes of `up --local`, which only the page may restart.
   */
  async start(
    services: readonly ServiceSettings[],
    inherited: InheritedSettings,
    node: NodeHandle | null,
    demo?: DemoControl,
  ): Promise<void> {
    for (const service of services) {
      const { kind, address } = service;
      const options: HostOptions = {
        kind,
        address,
        spawn: () => spawnService(service, inherited, node, this.#context),
        isNeeded: isOnDemand(service) ? () => node?.isStoreUsed() === true : undefined,
        clusterKey: () => (inherited.keys.key === null ? "" : formatKeyFile(inherited.keys.key)),
        describeNode: (withMetrics) => node && this.#describe(node, withMetrics),
        revocations: (known) => node && node.revocations(known),
        connectStore: kind === "store" ? (send) => node!.connectStore(send) : undefined,
        demo: kind === "ui" ? demo : undefined,
        ...relayLog(service, this.#log),
      };
      this.#hosts.set(kind, new ServiceHost(options, this.#context.clock));
    }
    await Promise.all([...this.#hosts.values()].map(({ started }) => started));
  }

  reports(): readonly ServiceReport[] {
    const own = [...this.#hosts.values()].flatMap((host) => host.report() ?? []);
    return [...own, ...this.shared];
  }

  /** Passes the current cluster key to the services. */
  handleKeyChange(): void {
    for (const host of this.#hosts.values()) host.handleKeyChange();
  }

  handleStoreUsed(): void {
    this.#hosts.get("store")?.checkDemand();
  }

  /** Lets the services respond to their pending requests, and resolves when they have exited. */
  async stop(): Promise<void> {
    await Promise.all([...this.#hosts.values()].map((host) => host.stop()));
  }

  async #describe(node: NodeHandle, withMetrics: boolean): Promise<ParentStatus> {
    if (!withMetrics)
      return { report: node.report(), measures: node.stats(), isNonMember: node.isNonMember() };
    // Import lazily, so that a node whose metrics are never requested does not load prom-client.
    const { formatProcessMetrics } = await import("../../service/process-metrics.ts");
    const processMetrics = await formatProcessMetrics();
    const metrics = await node.metrics();
    const storeRequests = this.#hosts.get("store")?.requests() ?? [];
    return {
      report: node.report(),
      measures: node.stats(),
      metrics,
      processMetrics,
      storeRequests,
    };
  }
}

/**
 * Returns a logger that repeats the address of the page in the "ready" message, which is where the
 * user looks for what to do next. The nodes do not know that address.
 */
export function withPageAddress(log: Logger): Logger {
  let url: unknown = null;
  return (record) => {
    if (record.event === "ui.listening") url = record.fields?.["url"];
    if (record.event !== "node.ready" || typeof url !== "string") return log(record);
    const message = `${record.message}\n${advice("Watch the cluster in your browser:", url)}`;
    log({ ...record, message });
  };
}

/** Logs that the page ends together with the nodes, and names the command that outlives them. */
export function logPageEnd(log: Logger, suggestions: CommandSuggestions): void {
  const message = advice(
    "no longer serving the page, because this command is exiting\nFor a page that does not depend on any node, run:",
    suggestions.command("ui"),
  );
  log({ event: "ui.stopped", message });
}

function isOnDemand({ kind, address }: ServiceSettings): boolean {
  return kind === "store" && address === null;
}

function spawnService(
  { kind, args }: ServiceSettings,
  { peers, loopbackOnly, logLevel, access }: InheritedSettings,
  node: NodeHandle | null,
  context: CommandContext,
): ChildProcess {
  // The store service contacts no node but its parent.
  const peerArgs = peers.length === 0 || kind === "store" ? [] : [`--peers=${peers.join(",")}`];
  const report = node?.report();
  const parent: ParentInfo = {
    nodeId: report?.id ?? null,
    incarnation: report?.incarnation ?? null,
    clusterId: report?.clusterId ?? null,
    policy: { isDemo: access.isDemo === true, isInsecure: access.isInsecure },
  };
  return spawnSameBuild(context, [...SERVICES[kind].command, ...args, ...peerArgs], {
    env: {
      // The user's own settings take precedence.
      ...(kind === "store" && STORE_HEAP_SETTINGS),
      ...context.machine.environment,
      [PARENT_VARIABLE]: JSON.stringify(parent),
      // Clear the environment variables that set options, because the arguments have the final
      // values. An inherited variable could bring back a value that the user has overridden.
      ...Object.fromEntries(Object.values(FLAG_VARIABLES).map((name) => [name, ""])),
      [ENV_FILE_VARIABLE]: OFF,
      RAFT_LOG_FORMAT: "json",
      RAFT_LOG_LEVEL: logLevel,
      ...(loopbackOnly && { [LOOPBACK_VARIABLE]: "1" }),
    },
    // The runtime refuses to start in a deleted directory. All paths in the arguments are absolute.
    ...(!isSameFile(".", context.machine.workingDirectory) && { cwd: "/" }),
    // Ctrl-C reaches only the parent, which stops the services first and the node second.
    detached: true,
    stdio: SERVICE_STDIO,
  });
}

/** Adds a service's log and its exits to `log`. A start that keeps failing is logged only once. */
function relayLog(
  service: ServiceSettings,
  log: Logger,
): Pick<HostOptions, "onLogLine" | "onStarted" | "explainExit"> {
  const { prefix, option, title } = SERVICES[service.kind];
  const portAdvice =
    service.address === null
      ? ""
      : `\nTo change the port, restart with another ${option} PORT. To close it, omit that option.`;
  /** The messages that were logged since a process last started successfully. */
  const logged = new Set<string>();
  let hasStarted = false;
  /** The error with which the current process is ending. */
  let failure: string | null = null;
  const logOnce = (record: LogMessage): void => {
    if (hasStarted || !logged.has(record.message)) log(record);
    if (!hasStarted) logged.add(record.message);
  };
  return {
    onStarted() {
      hasStarted = true;
      logged.clear();
    },
    onLogLine(line) {
      const record = parseChildLine(line);
      // Only the service has failed, and the parent process keeps running.
      const event = `${prefix}.failed` as const;
      if (record.event !== "process.failed" && record.event !== event) return logOnce(record);
      const message = `${record.message}${portAdvice}`;
      if (record.event === "process.failed") failure = message;
      logOnce({ ...record, event, message });
    },
    explainExit(outcome) {
      const message = `${title} ${outcome}; it will be restarted automatically`;
      const problem = failure ?? message;
      hasStarted = false;
      failure = null;
      logOnce({ event: `${prefix}.restarting`, message });
      return problem;
    },
  };
}

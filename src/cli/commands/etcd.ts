/** `raft etcd [[HOST:]PORT]`: serves the key-value store to etcd clients. `raft up` runs this
 *  command as its store service (see up/services.ts). */

import { hostname } from "node:os";
import type { RaftError } from "../../client/errors.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "../../client/timeouts.ts";
import { advice } from "../../diagnostics/format.ts";
import type { EtcdEvent } from "../../kv/run.ts";
import type { ParentStatus } from "../../http/parent-node.ts";
import { loopbackId } from "../../os/loopback-id.ts";
import { type ParentLink, runService } from "../../service/child.ts";
import { customFlag, DEFAULT_ETCD_PORT, pickFlags, SEND_TIMEOUT_FLAG } from "../args/options.ts";
import { parseEtcdAddress } from "../args/values.ts";
import { explainClientError } from "../cluster/client-failure.ts";
import type { ClusterTarget } from "../cluster/target.ts";
import { CLIENT_FLAGS, readClientSettings } from "../cluster/with-client.ts";
import { type CommandContext, formatCommandLine, type RaftCommand } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { formatErrorSummary } from "../output/client-errors.ts";
import type { EventName } from "../output/log-events.ts";
import type { Logger } from "../output/logger.ts";
import { type PortSettings, readPorts, TLS_FILE_FLAGS } from "../up/port-options.ts";
import { prepareService } from "../up/service-command.ts";
import { startTls } from "../up/service-tls.ts";

/** The declaration of `raft etcd`. */
export const etcdCommand: RaftCommand = {
  name: "etcd",
  notes: [
    "Serves version 3 of etcd's API until you press Ctrl-C. It needs the cluster key, but no node on this machine. In a cluster without a key, it must run on the machine of a member. To start a server together with a node, use `raft up --etcd`.",
    "Without HOST, only this machine can connect. The port is then plain, so every user of this machine can read and write all keys, even if there is a cluster key.",
    "With a HOST such as 0.0.0.0, the port requires mutual TLS. PORT 0 means any free port. See `raft help etcd`.",
  ],
  positionals: { usage: "[[HOST:]PORT]", min: 0, max: 1 },
  args: {
    etcd: customFlag(
      "etcd",
      "Address to listen on, if the argument is not given",
      `port ${DEFAULT_ETCD_PORT}`,
    ),
    ...pickFlags("etcd-advertise", "etcd-insecure", ...TLS_FILE_FLAGS, "log-level", "log-format"),
    ...CLIENT_FLAGS,
    timeout: SEND_TIMEOUT_FLAG,
  },
  examples: [
    ["etcd", `Serve the store at http://127.0.0.1:${DEFAULT_ETCD_PORT}`],
    ["etcd 0.0.0.0:2379", "Serve the store to the network, with mutual TLS"],
    ["etcd 12379 --cluster lab", 'Serve the store of cluster "lab" on another port'],
  ],
  exitCodes: [8, 130],
  hasSideEffects: true,
  handlesShutdown: true,
  async run(args, commandContext) {
    const { parent, context, openLog } = await prepareService(args, commandContext);
    // Under `raft up`, the service opens only a port that is on its command line.
    const defaultAddress = { host: "127.0.0.1", port: DEFAULT_ETCD_PORT };
    const etcd =
      args.readPositional(args.positionals[0], parseEtcdAddress) ??
      (parent === null ? args.read("etcd", parseEtcdAddress, defaultAddress) : null);
    const port = readPorts(args, { etcd, http: null }, context).etcd;
    const defaultTimeoutMs = DEFAULT_SEND_TIMEOUT_MS;
    const { target, connect } = readClientSettings(args, context, { defaultTimeoutMs });
    if (target.key.node === null)
      throw new CommandError(
        `cannot serve the store with ${target.suggestions.keyFile}, because it is a client key\nA server requires the cluster key, because it writes snapshots and expires leases. Copy raft.key from the machine of a node.`,
        EXIT.rejected,
      );
    const log = openLog(target.cluster);
    const reporter = new EventReporter(target, port, parent, log, context);
    // Import lazily, because `raft help --all` and the shell completion load every command.
    const { StoreService } = await import("../../kv/run.ts");
    const service = await StoreService.start({
      endpoint: port,
      tls: port && (await startTls(port, target, log, context)),
      isStandalone: parent === null,
      identity: {
        name: parent?.nodeId ? `node-${parent.nodeId}` : hostname(),
        version: context.version,
        loopbackId: loopbackId(),
        incarnation: parent?.incarnation ?? null,
      },
      connect: (isReplacement) =>
        connect(isReplacement ? undefined : (parent?.clusterId ?? undefined)),
      async clusterIdOfNode() {
        const node = (await parent?.describeNode(false)) as ParentStatus | null | undefined;
        return node?.report.clusterId ?? null;
      },
      clock: context.clock,
      onEvent: (event) => reporter.handleEvent(event),
      onProgress: () => parent?.reportProgress(),
    });
    await runService(service, parent, context.signal).catch((error: unknown) => {
      throw explainClientError(error, context, target, null, false);
    });
    const wasDeleted = parent === null && !context.signal.aborted;
    return wasDeleted ? EXIT.rejected : EXIT.success;
  },
};

/** Reports the events of the service to the log and to the parent process. */
class EventReporter {
  readonly #port: PortSettings | null;
  /** The name of the service in messages. A user without `--etcd` may not know etcd. */
  readonly #title: string;
  readonly #target: ClusterTarget;
  readonly #parent: ParentLink | null;
  readonly #log: Logger;
  readonly #context: CommandContext;

  constructor(
    target: ClusterTarget,
    port: PortSettings | null,
    parent: ParentLink | null,
    log: Logger,
    context: CommandContext,
  ) {
    this.#port = port;
    this.#title = port === null ? "the store service" : "the etcd server";
    this.#target = target;
    this.#parent = parent;
    this.#log = log;
    this.#context = context;
  }

  handleEvent(event: EtcdEvent): void {
    this.#parent?.reportStatus();
    switch (event.type) {
      case "listening":
        return this.#handleListening(event.port, event.urls);
      case "serving":
        return this.#log({ event: "kv.serving", message: `${this.#title} has loaded the store` });
      case "listen failed": {
        const message = `${event.error.message}\nThe server keeps trying. 'raft kv' does not need the port.`;
        return this.#log({ event: "kv.failed", message, fields: { code: event.error.code } });
      }
      case "deleted":
        return this.#handleDeletion();
      case "waiting":
        return this.#handleWaiting(event.error, event.isTemporary);
      case "replica stopped": {
        const reason = formatErrorSummary(event.error, this.#target.suggestions);
        const message = `${this.#title} has closed its connections and will load the store again: ${reason}`;
        return this.#logFailure("kv.replica_stopped", message, event.error);
      }
      case "snapshot failed": {
        const reason = formatErrorSummary(event.error, this.#target.suggestions);
        const message = `${this.#title} could not write a snapshot, and will try again: ${reason}`;
        return this.#logFailure("kv.snapshot_failed", message, event.error);
      }
      case "overload": {
        const { message, ...fields } = event.overload;
        return this.#log({ event: "kv.limit_exceeded", message, fields });
      }
      case "internal error": {
        const { error } = event;
        const message = `a request to ${this.#title} failed: ${String(error)}\nThis is a bug in raft ${this.#context.version}. Please report it.`;
        const stack = error instanceof Error ? error.stack : undefined;
        return this.#log({ event: "kv.request_failed", message, fields: { stack } });
      }
    }
  }

  #handleListening(port: number, urls: readonly string[]): void {
    const { host, security } = this.#port!;
    const { cluster, key } = this.#target;
    const owner = this.#parent === null ? ` of cluster "${cluster}"` : "";
    const message = `serving the key-value store${owner} to etcd clients at ${urls.join(" and ")}`;
    this.#log({ event: "kv.listening", message, fields: { address: `${host}:${port}` } });
    if (security === "insecure")
      this.#log({
        event: "kv.insecure",
        message: `anyone who can reach port ${port} can read and write the key-value store, because of --etcd-insecure\nTo require client certificates, see 'raft help etcd'.`,
      });
    else if (security === "plain" && key.auth === "key")
      this.#log({
        event: "kv.insecure",
        message:
          "every user of this machine can read and write the key-value store without the cluster key\nA loopback port has no authentication. The cluster key protects only the traffic between machines.",
      });
  }

  #handleWaiting(error: RaftError, isTemporary: boolean): void {
    // A node reports by itself that its cluster has no leader.
    if (isTemporary && this.#parent !== null) return;
    const failure = explainClientError(error, this.#context, this.#target, null, !isTemporary);
    const message = `${this.#title} cannot load the store yet, and keeps trying: ${(failure as Error).message}`;
    this.#logFailure(isTemporary ? "kv.cluster_unavailable" : "kv.start_blocked", message, error);
  }

  #handleDeletion(): void {
    const { suggestions } = this.#target;
    const message =
      this.#parent === null
        ? advice(
            "the etcd server has stopped, because its state machine was deleted\nTo start a server with a new, empty store:",
            formatCommandLine(this.#context),
          )
        : advice(
            "the etcd server refuses all requests, because the store was deleted\nTo create a new, empty store, write a key:",
            suggestions.command("kv put KEY VALUE"),
          );
    this.#log({ event: "kv.deleted", message });
  }

  #logFailure(event: EventName, message: string, { code }: RaftError): void {
    this.#log({ event, message, fields: { code } });
  }
}

/** `raft etcd [PORT]`: serves the key-value store to etcd clients. `raft up --etcd` runs this
 *  command as a child process (see server-process.ts). */

import { hostname } from "node:os";
import type { RaftClient } from "../../client/client.ts";
import { ignoreRaftError, type RaftError } from "../../client/errors.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "../../client/options.ts";
import { advice } from "../../diagnostics/format.ts";
import type { EtcdEvent } from "../../etcd/run.ts";
import { logIdOf } from "../../protocol/cluster-id.ts";
import { customFlag, DEFAULT_ETCD_PORT, pickFlags, SEND_TIMEOUT_FLAG } from "../args/options.ts";
import { parseEtcdPort } from "../args/values.ts";
import { explainClientError } from "../cluster/client-failure.ts";
import type { ClusterTarget } from "../cluster/target.ts";
import { CLIENT_FLAGS, readClientSettings } from "../cluster/with-client.ts";
import type { CommandContext, RaftCommand } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { recordEtcdPort } from "../host/etcd-ports.ts";
import { formatErrorSummary } from "../output/client-errors.ts";
import type { EventName } from "../output/log-events.ts";
import { dropLinesIfBlocked, type Logger, openLogger, readLogSettings } from "../output/logger.ts";
import { connectToParent, type ParentLink } from "../up/server-process.ts";

/** The declaration of `raft etcd`. */
export const etcdCommand: RaftCommand = {
  name: "etcd",
  summary: "Serve a key-value store to etcd clients",
  notes: [
    "Starts a server that speaks version 3 of etcd's API, over gRPC and JSON. The server is a client of the cluster, so this machine does not need to run a node. It runs until you press Ctrl-C. To start a server together with a node, use `raft up --etcd` instead.",
    "PORT 0 means any free port. Only this machine can connect, so run a server on each machine that has clients. All servers of a cluster serve the same keys.",
    "Every user of this machine can read and write all keys through the server, even if the cluster has a key.",
    "The port opens immediately. Until the cluster has a leader, a request waits for up to 3 s and then fails. The keys are stored in the state machine `etcd`, which the first server creates. If you delete that state machine, the server exits with code 8.",
    "`raft help etcd` has examples, and lists the limits and the differences from etcd.",
  ],
  positionals: { usage: "[PORT]", min: 0, max: 1 },
  args: {
    etcd: customFlag(
      "etcd",
      "Port to listen on, if PORT is not given",
      `port ${DEFAULT_ETCD_PORT}`,
    ),
    ...pickFlags("log-level", "log-format"),
    ...CLIENT_FLAGS,
    timeout: SEND_TIMEOUT_FLAG,
  },
  examples: [
    ["etcd", `Serve the store at http://127.0.0.1:${DEFAULT_ETCD_PORT}`],
    ["etcd 12379 --cluster lab", 'Serve the store of cluster "lab" on another port'],
  ],
  exitCodes: [8, 130],
  hasSideEffects: true,
  handlesShutdown: true,
  async run(args, context) {
    const logging = readLogSettings(args);
    // Open the JSON logger early, so that a startup error is also logged as JSON.
    if (logging.format === "json") openLogger({ ...logging, node: null, cluster: null }, context);
    const port =
      args.readPositional(args.positionals[0], parseEtcdPort) ??
      args.read("etcd", parseEtcdPort, DEFAULT_ETCD_PORT);
    const defaultTimeoutMs = DEFAULT_SEND_TIMEOUT_MS;
    const { target, connect } = readClientSettings(args, context, { defaultTimeoutMs });
    const parent = connectToParent(context);
    const logOptions = { ...logging, node: parent?.nodeId ?? null, cluster: target.cluster };
    const log = openLogger(logOptions, context);
    // Under `raft up`, the output cannot block, because the parent process always reads it.
    if (parent === null) dropLinesIfBlocked(logOptions, context);
    const parentClosed = new AbortController();
    void parent?.closed.then(() => parentClosed.abort());
    // Import lazily, because the help and the shell completion load every command.
    const { runEtcd } = await import("../../etcd/run.ts");
    const reporter = new EventReporter(target, parent, log, context);
    const outcome = await runEtcd({
      port,
      identify: (client) => ({
        raftCluster: target.cluster,
        logId: client?.bootstrapRecord ? logIdOf(client.bootstrapRecord) : null,
      }),
      name: hostname(),
      isOnDemand: parent?.isOnDemand ?? false,
      connect: (isReplacement) =>
        connect(isReplacement ? undefined : (parent?.clusterId ?? undefined)),
      clock: context.clock,
      signal: AbortSignal.any([context.signal, parentClosed.signal]),
      onEvent: (event) => reporter.handleEvent(event),
    })
      .catch((error: unknown) => {
        throw explainClientError(error, context, target, null, false);
      })
      .finally(() => reporter.forgetPort());
    if (outcome === "stopped") return EXIT.success;
    const message = advice(
      "the etcd server has stopped, because its state machine was deleted\nTo start a server with a new, empty store:",
      target.suggestions.command(`etcd ${port}`),
    );
    log({ event: "etcd.deleted", message });
    parent?.reportFinished();
    return EXIT.rejected;
  },
};

/** Reports the events of the server to the log, to the parent process and to `raft kv`. */
class EventReporter {
  /** Deletes the file through which `raft kv` finds the server. */
  forgetPort = (): void => {};
  readonly #target: ClusterTarget;
  readonly #parent: ParentLink | null;
  readonly #log: Logger;
  readonly #context: CommandContext;

  constructor(
    target: ClusterTarget,
    parent: ParentLink | null,
    log: Logger,
    context: CommandContext,
  ) {
    this.#target = target;
    this.#parent = parent;
    this.#log = log;
    this.#context = context;
  }

  handleEvent(event: EtcdEvent): void {
    switch (event.type) {
      case "listening":
        return this.#handleListening(event.port, event.url);
      case "serving":
        this.#log({ event: "etcd.serving", message: "the etcd server has loaded the store" });
        return void this.#warnOfGrowth(event.client).catch(ignoreRaftError);
      case "waiting":
        return this.#handleWaiting(event.error, event.isTemporary);
      case "replica stopped": {
        const reason = formatErrorSummary(event.error, this.#target.suggestions);
        const message = `the etcd server has closed its connections and will load the store again: ${reason}`;
        return this.#logFailure("etcd.replica_stopped", message, event.error);
      }
      case "snapshot failed": {
        const reason = formatErrorSummary(event.error, this.#target.suggestions);
        const message = `the etcd server could not write a snapshot, and will try again: ${reason}`;
        return this.#logFailure("etcd.snapshot_failed", message, event.error);
      }
      case "internal error": {
        const { error } = event;
        const message = `a request to the etcd server failed: ${String(error)}\nThis is a bug in raft ${this.#context.version}. Please report it.`;
        const stack = error instanceof Error ? error.stack : undefined;
        return this.#log({ event: "etcd.request_failed", message, fields: { stack } });
      }
    }
  }

  #handleListening(port: number, url: string): void {
    const { cluster, key } = this.#target;
    this.forgetPort = recordEtcdPort(this.#context.machine, port);
    const owner = this.#parent === null ? ` of cluster "${cluster}"` : "";
    const message = `serving the key-value store${owner} to etcd clients at ${url}`;
    this.#log({ event: "etcd.listening", message, fields: { address: `127.0.0.1:${port}` } });
    if (key.auth === "key")
      this.#log({
        event: "etcd.insecure",
        message:
          "every user of this machine can read and write the key-value store without the cluster key\nThe etcd server has no authentication. The key protects only the traffic between machines.",
      });
    this.#parent?.reportListening();
  }

  #handleWaiting(error: RaftError, isTemporary: boolean): void {
    // A node reports by itself that its cluster has no leader.
    if (isTemporary && this.#parent !== null) return;
    const failure = explainClientError(error, this.#context, this.#target, null, !isTemporary);
    const message = `the etcd server cannot load the store yet, and keeps trying: ${(failure as Error).message}`;
    this.#logFailure(
      isTemporary ? "etcd.cluster_unavailable" : "etcd.start_blocked",
      message,
      error,
    );
  }

  async #warnOfGrowth(client: RaftClient): Promise<void> {
    const { policy, defaultLimitBytes } = await client.retention();
    if (policy.bytes !== null || policy.ageMs !== null || defaultLimitBytes !== null) return;
    const message = advice(
      "the log has no retention policy, so it will grow with every write to the key-value store\n" +
        "A policy deletes the oldest entries of the log, including those from 'raft send', but never a key. To limit the log to 1 GB:",
      this.#target.suggestions.command("retention 1GB"),
    );
    this.#log({ event: "etcd.retention_unset", message });
  }

  #logFailure(event: EventName, message: string, { code }: RaftError): void {
    this.#log({ event, message, fields: { code } });
  }
}

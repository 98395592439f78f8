/**
 * `raft kv serve` is the store service of a node. Only `raft up` runs it (see up/services.ts), so
 * the help and the shell completion leave it out.
 */

import { formatAddress } from "../../base/hosts.ts";
import { assert } from "../../base/assert.ts";
import type { PortSharing, ReleaseCause } from "../etcd/port.ts";
import type { StoreEvent } from "../run.ts";
import type { ParentStatus } from "../../node/parent-status.ts";
import { FileLock } from "../../base/os/file-lock.ts";
import { loopbackId } from "../../base/os/loopback-id.ts";
import { tellsSocketOwners } from "../../base/os/posix/socket-owner.ts";
import { type ParentLink, runService } from "../../service/child.ts";
import { pickFlags, valueFlag } from "../../cli/args/options.ts";
import { parseEtcdAddress } from "../../cli/args/values.ts";
import { type ClusterTarget, readTarget } from "../../cli/cluster/target.ts";
import { type CommandContext, defineRaftCommand } from "../../cli/command.ts";
import { EXIT } from "../../cli/exit-codes.ts";
import type { Logger } from "../../cli/output/logger.ts";
import { type PortSettings, readPorts, TLS_FILE_FLAGS } from "../../cli/service/port-options.ts";
import { prepareService } from "../../cli/service/service-command.ts";
import { startTls } from "../../cli/service/service-tls.ts";
import { createLocalUsers } from "../../cli/service/service-users.ts";

const RELEASE_MESSAGES: Readonly<Record<ReleaseCause, string>> = {
  "non-member": "leaving the etcd port to the other nodes, because this node is not a member",
  unresponsive: "leaving the etcd port to the other nodes, because this node does not respond",
  "disk full":
    "closed the etcd port, because a full disk has made this node fall behind\nClients that know other nodes move to those. The port opens again when this node has caught up.",
};

/** The declaration of `raft kv serve`. Without an address, the service opens no port. */
export const serveCommand = defineRaftCommand({
  name: "kv serve",
  notes: [],
  positionals: { usage: "[[HOST:]PORT]", min: 0, max: 1 },
  args: {
    "port-lock": valueFlag(
      "FILE",
      "Share the etcd port with the other store services that lock this file",
      "none",
    ),
    ...pickFlags(
      "etcd-advertise",
      "etcd-insecure",
      ...TLS_FILE_FLAGS,
      "cluster",
      "key-file",
      "log-level",
      "log-format",
    ),
  },
  examples: [],
  exitCodes: [8, 130],
  hasSideEffects: true,
  handlesShutdown: true,
  isServer: true,
  async run(args, commandContext) {
    const { parent, context, openLog } = await prepareService(
      args.including("verbose"),
      commandContext,
    );
    assert(parent !== null && parent.incarnation !== null, "the store service has no node");
    const etcd = args.readPositional(args.positionals[0], parseEtcdAddress);
    const port = readPorts(args.including("http", "http-tls"), { etcd, http: null }, context).etcd;
    const target = readTarget(args, context);
    const log = openLog(target.cluster);
    const reporter = new EventReporter(target, port, parent, log, context);
    const lockPath = args.text("port-lock");
    const { StoreService } = await import("../run.ts");
    const service = await StoreService.start({
      port: port && {
        endpoint: port,
        tls: await startTls(port, target, log, context, (known) => parent.revocations(known), {
          // A proxy offers both versions, and forwards gRPC on the one that it gets.
          prefersHttp2: true,
        }),
        // The other ports need a certificate, or are open to everyone with --etcd-insecure.
        users:
          port.security === "plain" ? createLocalUsers(target, () => parent.policy, context) : null,
        sharing: lockPath === null ? null : sharePort(lockPath, parent),
      },
      identity: {
        name: `node-${parent.nodeId}`,
        version: context.version,
        loopbackId: loopbackId(),
        incarnation: parent.incarnation,
        hasAdvertisedUrls: port !== null && port.advertised.length > 0,
      },
      pipe: parent.storePipe,
      clock: context.clock,
      onEvent: (event) => reporter.handleEvent(event),
      onProgress: () => parent.reportProgress(),
    });
    await runService(service, parent, context.signal);
    return EXIT.success;
  },
});

function sharePort(lockPath: string, parent: ParentLink): PortSharing {
  return {
    lock: new FileLock(lockPath),
    async isNonMember() {
      const node = (await parent.describeNode(false)) as ParentStatus | null;
      return node?.isNonMember === true;
    },
  };
}

/** Reports the events of the service to the log and to the parent process. */
class EventReporter {
  readonly #port: PortSettings | null;
  readonly #target: ClusterTarget;
  readonly #parent: ParentLink;
  readonly #log: Logger;
  readonly #context: CommandContext;

  constructor(
    target: ClusterTarget,
    port: PortSettings | null,
    parent: ParentLink,
    log: Logger,
    context: CommandContext,
  ) {
    this.#port = port;
    this.#target = target;
    this.#parent = parent;
    this.#log = log;
    this.#context = context;
  }

  handleEvent(event: StoreEvent): void {
    this.#parent.reportStatus();
    switch (event.type) {
      case "listening":
        return this.#handleListening(event.port, event.urls);
      case "serving":
        return this.#log({
          event: "kv.serving",
          message: "the store service has loaded the store",
        });
      case "listen failed": {
        const message = `${event.error.message}\nThe service keeps trying. 'raft kv' does not need the port.`;
        return this.#log({ event: "kv.failed", message, fields: { code: event.error.code } });
      }
      case "port released":
        return this.#log({ event: "kv.port_released", message: RELEASE_MESSAGES[event.cause] });
      case "stale on full disk":
      case "stopped":
      case "exclusion":
        return;
      case "blocked": {
        const message = `the store service cannot serve the store, and keeps trying: ${event.problem}`;
        return this.#log({ event: "kv.start_blocked", message });
      }
      case "reloading": {
        const reason =
          event.cause === "trimmed"
            ? "it has fallen so far behind that the log was trimmed"
            : "the store was emptied";
        const message = `the store service has closed its connections and loads the store again, because ${reason}`;
        return this.#log({ event: "kv.replica_stopped", message, fields: { cause: event.cause } });
      }
      case "snapshot failed": {
        const message = `the store service could not write a snapshot, and will try again: ${event.error.message}`;
        return this.#log({
          event: "kv.snapshot_failed",
          message,
          fields: { cause: event.error.code },
        });
      }
      case "overload": {
        const { message, ...fields } = event.overload;
        return this.#log({ event: "kv.limit_exceeded", message, fields });
      }
      case "internal error": {
        const { error } = event;
        const message = `a request to the store service failed: ${String(error)}\nThis is a bug in raft ${this.#context.version}. Please report it.`;
        const stack = error instanceof Error ? error.stack : undefined;
        return this.#log({ event: "kv.request_failed", message, fields: { stack } });
      }
    }
  }

  #handleListening(port: number, urls: readonly string[]): void {
    const { host, security } = this.#port!;
    const { key } = this.#target;
    const message = `serving the key-value store to etcd clients at ${urls.join(" and ")}`;
    this.#log({
      event: "kv.listening",
      message,
      fields: { address: formatAddress({ host, port }) },
    });
    if (security === "insecure")
      this.#log({
        event: "kv.insecure",
        message: `anyone who can reach port ${port} can read and write the key-value store, because of --etcd-insecure\nTo require client certificates, see 'raft help etcd security'.`,
      });
    else if (security === "plain" && key.auth === "key" && !tellsSocketOwners())
      this.#log({
        event: "kv.insecure",
        message:
          "every user of this machine can read and write the key-value store without the cluster key, because this system does not tell who owns a connection\nTo require client certificates, see 'raft help etcd security'.",
      });
  }
}

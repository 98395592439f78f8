/**
 * Contacts every node that has a given cluster name, whichever cluster ID it belongs to.
 *
 * A `RaftClient` addresses nodes by node ID and uses at most one of the clusters with its name. The
 * commands that diagnose and resolve that situation use a survey instead, which addresses each
 * process separately and never reads or writes the log.
 */

import type { ClusterId } from "../base/types.ts";
import { type Clock, sleep } from "../base/os/clock.ts";
import type { NodeHello } from "../formats/hello.ts";
import { isAdminRequest } from "../formats/permissions.ts";
import { decodeResponse, encodeRequest } from "../formats/request-codec.ts";
import type { Request } from "../formats/requests.ts";
import type { Response } from "../formats/responses.ts";
import type { NodeReport } from "../formats/status-report.ts";
import type { NodeConnection } from "../network/transport/types.ts";
import { hasOtherName } from "./binding.ts";
import type { ClientEnvironment, ClientNetwork } from "./environment.ts";
import type { ClientOptions } from "./options.ts";

const DISCOVERY_ROUNDS = 3;
const DISCOVERY_ROUND_MS = 400;
const POLL_INTERVAL_MS = 20;
const RETRANSMIT_INTERVAL_MS = 200;
const RESPONSE_TIMEOUT_MS = 2_000;

/** A running node that responded to a survey. */
export interface SurveyedNode {
  readonly connection: NodeConnection;
  readonly hello: NodeHello;
  readonly report: NodeReport;
}

/** Connections to all nodes of one cluster name, on a separate socket. Create it with `run`. */
export class Survey {
  readonly #network: ClientNetwork;
  readonly #clock: Clock;
  /**
   * The response to each pending request, by attempt ID. The value is null until the response
   * arrives.
   */
  readonly #responses: Map<number, Response | null>;
  readonly #options: Pick<ClientOptions, "key" | "userHost">;
  #nextAttemptId = 1;

  private constructor(
    network: ClientNetwork,
    clock: Clock,
    responses: Map<number, Response | null>,
    options: Pick<ClientOptions, "key" | "userHost">,
  ) {
    this.#network = network;
    this.#clock = clock;
    this.#responses = responses;
    this.#options = options;
  }

  /**
   * Opens a survey of the nodes that accept `options.key`, passes it to `use`, and closes it.
   *
   * @throws {RaftError} If no socket can be opened.
   */
  static async run<T>(
    options: ClientOptions,
    env: ClientEnvironment,
    use: (survey: Survey) => Promise<T>,
  ): Promise<T> {
    const responses = new Map<number, Response | null>();
    let network: ClientNetwork | null = null;
    network = await env.openNetwork(options, {
      onConnected: () => undefined,
      onKeyChanged: () => undefined,
      onAddress: (address) => network?.dial(address),
      onDiscovered: ({ beacon, address }) => {
        if (beacon.cluster === options.key.cluster && !beacon.isShuttingDown)
          network?.dial(address, 1);
      },
      onFrame: (_connection, frame) => {
        if (frame.type !== "response" || !responses.has(frame.attemptId)) return;
        const response = decodeResponse(frame.body);
        if (typeof response !== "string") responses.set(frame.attemptId, response);
      },
    });
    try {
      return await use(new Survey(network, env.clock, responses, options));
    } finally {
      await network.close();
    }
  }

  /** Runs discovery for about a second and returns the nodes that respond, sorted by node ID. */
  async nodes(): Promise<readonly SurveyedNode[]> {
    for (let round = 0; round < DISCOVERY_ROUNDS; round++) {
      this.#network.query();
      await sleep(this.#clock, DISCOVERY_ROUND_MS);
    }
    const pending = this.#network.nodes().map(async (connection) => {
      const response = await this.request(connection, { type: "status", targetId: null });
      if (response?.type !== "status") return [];
      if (hasOtherName(connection, response.report, this.#options.key.cluster)) return [];
      return [{ connection, hello: connection.remote.hello, report: response.report }];
    });
    return (await Promise.all(pending)).flat().toSorted((a, b) => a.hello.id - b.hello.id);
  }

  /**
   * Reports whether any node of the given cluster was discovered, even a node that uses another
   * key.
   */
  hasDiscovered(clusterId: ClusterId): boolean {
    const isMember = (node: { readonly clusterId: ClusterId | null }): boolean =>
      node.clusterId === clusterId;
    return (
      this.#network.report().discovered.some(({ beacon }) => isMember(beacon)) ||
      this.#network.nodes().some(({ remote }) => isMember(remote.hello))
    );
  }

  /** Sends an idempotent request to one process. Returns null if it does not respond in 2 s. */
  async request(to: NodeConnection, request: Request): Promise<Response | null> {
    const attemptId = this.#nextAttemptId++;
    const userHost = this.#options.userHost ?? null;
    const caller = isAdminRequest(request) ? { userHost, address: null } : null;
    const frame = {
      type: "request",
      attemptId,
      hops: 0,
      caller,
      body: encodeRequest(request),
    } as const;
    this.#responses.set(attemptId, null);
    let response: Response | null = null;
    for (
      let elapsedMs = 0;
      response === null && elapsedMs < RESPONSE_TIMEOUT_MS;
      elapsedMs += POLL_INTERVAL_MS
    ) {
      if (elapsedMs % RETRANSMIT_INTERVAL_MS === 0) this.#network.send(to, frame);
      await sleep(this.#clock, POLL_INTERVAL_MS);
      response = this.#responses.get(attemptId) ?? null;
    }
    this.#responses.delete(attemptId);
    return response;
  }
}

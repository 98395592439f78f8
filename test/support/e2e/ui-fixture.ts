/** Starts `raft ui` and calls its API as the page does, for the tests that need no browser. */

import type { Action, ActionResult, LiveUpdate } from "../../../src/web/portable/api.ts";
import { findLeader } from "../../../src/web/page/live/cluster.ts";
import type { ProcessFixture, RunOptions, RunningProcess } from "./cluster-fixture.ts";
import { GatewayClient } from "./http-fixture.ts";
import { until } from "./wait.ts";

const ADDRESS = /http:\/\/127\.0\.0\.1:(\d+)\/[#?]token=(\w+)/;

/** A process that serves the page, together with the address that it has printed. */
export class UiFixture {
  readonly process: RunningProcess;
  readonly url: string;
  readonly token: string;
  /** A client for requests that the page would not send. It does not add the token. */
  readonly http: GatewayClient;

  private constructor(process: RunningProcess, [url, port, token = ""]: RegExpExecArray) {
    this.process = process;
    this.url = url;
    this.token = token;
    this.http = new GatewayClient(Number(port));
  }

  /** Runs a command that serves the page, and waits until it has printed the address. */
  static async start(
    fixture: ProcessFixture,
    args: readonly string[] = ["ui", "--port", "0"],
    options: RunOptions = {},
  ): Promise<UiFixture> {
    const process = fixture.start(args, options);
    return new UiFixture(process, await process.waitForLine(ADDRESS));
  }

  /** The header that carries the token. */
  get authorization(): Record<string, string> {
    return { authorization: `Bearer ${this.token}` };
  }

  /** Polls from the oldest event on until an update satisfies `isDone`, and returns that update. */
  until(description: string, isDone: (update: LiveUpdate) => boolean): Promise<LiveUpdate> {
    let update: LiveUpdate | undefined;
    const poll = async () => {
      const response = await this.http.fetch("/api/live?cursor=0", { headers: this.authorization });
      update = (await response.json()) as LiveUpdate;
      return isDone(update) && update;
    };
    return until(() => `${description}: ${JSON.stringify({ ...update, events: [] })}`, poll);
  }

  /** Waits until the cluster has the given health and no leader is missing from the nodes. */
  untilHealth(level: LiveUpdate["health"]["level"]): Promise<LiveUpdate> {
    const needsLeader = level === "healthy" || level === "degraded";
    return this.until(
      level,
      ({ health, nodes }) => health.level === level && (!needsLeader || findLeader(nodes) !== null),
    );
  }

  /** Performs an action, on any cluster or only on that of the given `LiveUpdate.generation`. */
  async perform(action: Action, generation?: number): Promise<ActionResult> {
    const path = `/api/action${generation === undefined ? "" : `?generation=${generation}`}`;
    const request = { method: "POST", headers: this.authorization, body: JSON.stringify(action) };
    return (await (await this.http.fetch(path, request)).json()) as ActionResult;
  }

  /** Stops the leader that `update` shows. */
  stopLeader({ nodes }: LiveUpdate, kill: boolean): Promise<ActionResult> {
    const { id, term } = findLeader(nodes)!;
    return this.perform({ type: "stop", id, term, kill });
  }
}

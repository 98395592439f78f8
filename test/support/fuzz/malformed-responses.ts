/**
 * Fuzzes the client library with malformed responses, in the simulator. Responses have mutated
 * bytes, replaced fields or the wrong type. Every call must still end in time with a result or a
 * `RaftError`.
 */

import * as fc from "fast-check";
import { unpack } from "msgpackr/unpack";
import { expect } from "vitest";
import type { MsgpackValue } from "../../../src/base/msgpack.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import type { ClientEnvironment } from "../../../src/client/environment.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { Frame } from "../../../src/formats/frames.ts";
import { encodeResponse } from "../../../src/formats/request-codec.ts";
import { InterceptedCluster } from "../client/intercepted-cluster.ts";
import { mutate, FuzzRandom } from "./bytes.ts";
import { BOUNDARY_NUMBERS, mutateStructure, packHostile } from "./malformed-msgpack.ts";
import { allResponses } from "./sample-frames.ts";

const timeoutMs = 400;
/**
 * The simulated time that a client call may take beyond its timeout, to wait for final responses
 * from the nodes.
 */
const GRACE_MS = 2_000;
const CALLS_PER_CLUSTER = 12;

const CALLS: readonly ((client: RaftClient) => Promise<unknown>)[] = [
  (client) => client.send("entry", { timeoutMs }),
  (client) => client.status({ timeoutMs }),
  (client) => client.leader({ timeoutMs }),
  async (client) => {
    let entries = 0;
    for await (const { index } of client.log({ timeoutMs, to: 5 }))
      if (index > 0 && ++entries >= 20) break;
  },
];

/**
 * Runs random client calls against simulated clusters whose responses are corrupted.
 *
 * @param clusters - The number of clusters to test. Each has its own client.
 * @throws If a call overruns its timeout or fails with an error other than `RaftError`.
 */
export async function fuzzClient(clusters: number, seed?: number): Promise<void> {
  const property = fc.property(fc.nat(), async (runSeed) => {
    const random = new FuzzRandom(runSeed);
    const cluster = new InterceptedCluster(3, { seed: runSeed });
    await cluster.bootstrap();
    const client = await cluster.connect({}, (environment) =>
      corruptingEnvironment(environment, random),
    );
    for (let call = 0; call < CALLS_PER_CLUSTER; call++) {
      const startedMs = cluster.nowMs;
      const failure: unknown = await cluster.settled(random.pick(CALLS)(client)).then(
        () => null,
        (error: unknown) => error,
      );
      if (failure !== null && !(failure instanceof RaftError)) throw failure;
      expect(cluster.nowMs - startedMs).toBeLessThanOrEqual(timeoutMs + GRACE_MS);
    }
    await cluster.settled(client.close());
  });
  await fc.assert(property, { numRuns: clusters, ...(seed === undefined ? {} : { seed }) });
}

/** Returns a client environment that corrupts half of the responses in transit. */
function corruptingEnvironment(
  environment: ClientEnvironment,
  random: FuzzRandom,
): ClientEnvironment {
  return {
    ...environment,
    openNetwork: (options, listener) =>
      environment.openNetwork(options, {
        ...listener,
        onFrame: (connection, frame, nowMs) =>
          listener.onFrame(
            connection,
            random.oneIn(2) ? frame : corruptResponse(random, frame),
            nowMs,
          ),
      }),
  };
}

function corruptResponse(random: FuzzRandom, frame: Frame): Frame {
  if (frame.type !== "response") return frame;
  const body = new Uint8Array(frame.body);
  switch (random.below(5)) {
    case 0:
      mutate(random, body, 0, body.length);
      return { ...frame, body };
    case 1:
      return { ...frame, body: encodeResponse(random.pick(allResponses)) };
    case 2:
      return { ...frame, attemptId: random.pick(BOUNDARY_NUMBERS) };
    case 3:
      return { ...frame, body: body.subarray(0, random.below(body.length)) };
    default:
      return {
        ...frame,
        body: packHostile(mutateStructure(random, unpack(body) as readonly MsgpackValue[])),
      };
  }
}

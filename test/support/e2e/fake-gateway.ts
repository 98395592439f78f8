/** Imitates an HTTP gateway, for responses that a real one does not give on demand. */

import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { onTestFinished } from "vitest";
import { GatewayClient } from "./http-fixture.ts";

/** Starts a server that passes each request to `respond`, until the test ends. */
export async function startFakeGateway(respond: RequestListener): Promise<GatewayClient> {
  const server = createServer(respond).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  return new GatewayClient((server.address() as AddressInfo).port);
}

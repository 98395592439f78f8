/** A program that runs a service which returns each request, or misbehaves as the request says. */

import { systemClock } from "../../../src/os/clock.ts";
import { ParentLink, runService } from "../../../src/service/child.ts";
import { servingAt } from "../../../src/service/service.ts";

const parent = new ParentLink({ nodeId: 1, incarnation: null, clusterId: null }, systemClock);
let status = servingAt("echo");

async function call(body: Uint8Array): Promise<Uint8Array> {
  const text = Buffer.from(body).toString("latin1");
  if (text === "exit") process.exit(3);
  if (text === "hold") await new Promise(() => {});
  if (text === "work") for (;;) parent.reportProgress();
  if (text === "waiting" || text === "loading") status = { ...status, state: text };
  return body;
}

const service = {
  ended: new Promise(() => {}),
  status: () => status,
  call,
  close: async () => {},
};
await runService(service, parent, new AbortController().signal);
process.exit(0);

/** Tests which administrative requests a node reports, and to which caller it attributes them. */

import { describe, expect, it } from "vitest";
import { AdminAudit, callerOf } from "../../../src/node/admin-audit.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import { rejection } from "../../../src/node/responses.ts";
import type { AdminRequest } from "../../../src/formats/permissions.ts";
import type { Response } from "../../../src/formats/responses.ts";
import type { Connection } from "../../../src/network/transport/types.ts";

const address = { host: "10.0.0.7", port: 50_000 };
const client = { remote: { kind: "client", address } } as Connection;
const follower = { remote: { kind: "node", identity: { id: 3 } } } as Connection;
const REMOVE: AdminRequest = {
  type: "members",
  configurationIndex: 4,
  change: { type: "remove", id: 2 },
};

function done(index: number): Response {
  return { type: "done", text: "", configuration: { index, members: [] } };
}

/**
 * Returns the outcomes that the audit reports for a request whose attempts receive `responses`, one
 * per second. The client then stops retrying.
 */
function reportedOutcomes(
  request: AdminRequest,
  ...responses: readonly Response[]
): readonly string[] {
  const events: NodeEvent[] = [];
  let nowMs = 0;
  const audit = new AdminAudit(
    (event) => void events.push(event),
    () => nowMs,
  );
  const sent: Response[] = [];
  for (const response of responses) {
    audit.observe(client, callerOf(client, null), request, (reply) => sent.push(reply))(response);
    nowMs += 1_000;
    audit.tick();
  }
  nowMs += 10_000;
  audit.tick();
  expect(sent).toEqual(responses);
  return events.map((event) => (event.type === "admin" ? event.outcome.type : event.type));
}

describe("AdminAudit", () => {
  it("logs the outcome of an admin request only once, even if the client retransmits the request", () => {
    const [busy, invalid] = [rejection("busy"), rejection("bad request")];
    const responses = [rejection("not leader"), busy, busy, done(9), done(9), invalid];
    expect(reportedOutcomes(REMOVE, ...responses)).toEqual(["done"]);
    expect(reportedOutcomes(REMOVE, invalid, invalid)).toEqual(["rejected"]);
  });

  it("logs only the final outcome if a client retries an admin request after 'busy' responses", () => {
    const retries = Array.from({ length: 5 }, () => rejection("busy"));
    expect(reportedOutcomes(REMOVE, ...retries, done(9))).toEqual(["done"]);
    expect(reportedOutcomes(REMOVE, ...retries)).toEqual(["rejected"]);
  });

  it("logs the outcome 'unknown', not 'rejected', if an admin request may have taken effect", () => {
    expect(reportedOutcomes(REMOVE, rejection("unknown"))).toEqual(["unknown"]);
  });

  it("does not log an admin request that changed nothing", () => {
    expect(reportedOutcomes(REMOVE, done(4))).toEqual([]);
    const dryRun = {
      type: "retention",
      replacesIndex: null,
      policy: { bytes: 1e9, ageMs: null },
    } as const;
    expect(reportedOutcomes(dryRun, { type: "retained", firstEntry: 5 })).toEqual([]);
  });

  it("does not let a client forge its address in the audit log", () => {
    const stated = { userHost: "ana@lab-07", address: { host: "10.9.9.9", port: 1 } };
    expect(callerOf(client, stated)).toEqual({ ...stated, address, via: null });
    expect(callerOf(follower, stated)).toEqual({ ...stated, via: 3 });
    expect(callerOf(follower, null)).toEqual({ userHost: null, address: null, via: 3 });
  });
});

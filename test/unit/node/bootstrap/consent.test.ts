/** Tests when a node is held for its user's confirmation, and what it and its peers report. */

import { describe, expect, it } from "vitest";
import type { NodeHello } from "../../../../src/formats/hello.ts";
import {
  diagnoseConsent,
  diagnosePeers,
  nameOf,
} from "../../../../src/node/bootstrap/bootstrap-diagnostics.ts";
import { createBootstrapRecord } from "../../../../src/node/bootstrap/bootstrap-record.ts";
import { BootstrapState } from "../../../../src/node/bootstrap/bootstrap-state.ts";
import { CLUSTER, helloOf } from "../../../support/node/bootstrap-fixture.ts";

const SELF = { id: 1, incarnation: "1a" };
const RECORD = createBootstrapRecord(CLUSTER, [SELF, helloOf({ id: 2 }), helloOf({ id: 3 })]);

/** Returns the hello of a peer that is ready to bootstrap with node 1. */
function peer(id: number, user: string, fields: Partial<NodeHello> = {}): NodeHello {
  return helloOf({ id, userHost: `${user}@lab`, connectedMembers: [SELF], ...fields });
}

/** Returns ana's node 1 under the default name, after it has received `hellos`. */
function nodeBeside(...hellos: NodeHello[]): BootstrapState {
  const state = new BootstrapState({
    ...{ ...SELF, cluster: CLUSTER, initialVoters: [1, 2, 3], record: null, hasJoined: false },
    group: { isIdentified: false, account: "ana" },
  });
  state.update(hellos);
  return state;
}

describe("a node under the default name", () => {
  it("creates a record with its own account's nodes at once", () => {
    expect(nodeBeside(peer(2, "ana"), peer(3, "Ana")).record).toEqual(RECORD);
  });

  it.each([
    ["creates", {}],
    ["accepts", { bootstrapRecord: RECORD }],
  ])("%s a record with another account only after a confirmation", (_, fields) => {
    const hellos = [peer(2, "ana", fields), peer(3, "dan", fields)];
    const state = nodeBeside(...hellos);
    expect(state).toMatchObject({ record: null, peersToConfirm: hellos });
    expect(state.connectedMembers()).toEqual([SELF]);
    state.confirmed.add("3a");
    state.update(hellos);
    expect(state).toMatchObject({ record: RECORD, peersToConfirm: [] });
  });

  it("asks again if another node takes the place of a confirmed one", () => {
    const state = nodeBeside();
    state.confirmed.add("3a");
    state.update([peer(2, "ana"), peer(3, "dan", { incarnation: "3b" })]);
    expect(state).toMatchObject({ record: null, peersToConfirm: [{ id: 2 }, { id: 3 }] });
  });

  it("accepts no record with an unseen node from a confirmed peer of another account", () => {
    const state = nodeBeside();
    state.confirmed.add("2a");
    state.update([peer(2, "ben", { bootstrapRecord: RECORD })]);
    expect(state.record).toBeNull();
  });

  const older = createBootstrapRecord(CLUSTER, [{ id: 1, incarnation: "1-lost" }]);
  it.each([
    ["a node is missing", []],
    ["an ID is used twice", [peer(3, "cy"), peer(3, "dan", { incarnation: "3b" })]],
    ["a node has other initial voters", [peer(3, "cy", { initialVoters: [1, 2, 3, 4] })]],
    ["a node is a member", [peer(3, "cy", { bootstrapRecord: older, hasJoined: true })]],
  ])("asks nothing while %s", (_, others) => {
    const state = nodeBeside(peer(2, "ben"), ...others);
    expect(state).toMatchObject({ record: null, peersToConfirm: [] });
  });

  it("names a held peer, and does not take it for a machine with old data", () => {
    const held = peer(2, "ana", { connectedMembers: [{ id: 2, incarnation: "2a" }] });
    const state = nodeBeside(held, peer(3, "ana"));
    expect(state.record).toBeNull();
    expect(diagnosePeers(state)).toEqual([]);
    expect(diagnoseConsent(state, nameOf(peer(1, "ana")), true)).toEqual([
      { type: "not confirmed", unconfirmed: [nameOf(held)] },
    ]);
  });
});

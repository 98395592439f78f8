/** Tests how `ApiGate` treats calls while no server is running. */

import { describe, expect, it, vi } from "vitest";
import type { EtcdApi, StreamHandler } from "../../../../src/kv/etcd/api.ts";
import { EtcdError, GRPC_STATUS } from "../../../../src/formats/kv/errors.ts";
import { ApiGate, MAX_GATE_WAIT_MS } from "../../../../src/kv/etcd/gate.ts";
import { poolUserOf } from "../../../../src/service/pool.ts";
import type { WatchRequest } from "../../../../src/formats/kv/messages.ts";
import { FakeTime } from "../../../support/client/fake-time.ts";
import { stub } from "../../../support/stub.ts";

const CALL = { requiresLeader: false, timeoutMs: null };
const NO_LEADER = "etcdserver: no leader";

function setUp() {
  const time = new FakeTime();
  const stream = { send: vi.fn(), end: vi.fn(), setPaused: vi.fn() };
  const handleRequest = vi.fn();
  const status = vi.fn(() => Promise.resolve({ version: "v" }));
  const watch = vi.fn(() => stub<StreamHandler<WatchRequest>>({ handleRequest }));
  const server = { status, watch } as unknown as EtcdApi;
  return { time, gate: new ApiGate(time.clock), server, stream, status, watch, handleRequest };
}

describe("ApiGate", () => {
  it("forwards a waiting call when a server starts", async () => {
    const { gate, server } = setUp();
    const response = gate.api.status({}, CALL);
    gate.open(server);
    expect(await response).toEqual({ version: "v" });
  });

  it("fails a call before the client's timeout, and never forwards it later", async () => {
    const { time, gate, server, status } = setUp();
    const response = gate.api.status({}, { ...CALL, timeoutMs: 1_000 });
    await expect(time.settled(response, 999)).rejects.toThrow(NO_LEADER);
    gate.open(server);
    expect(status).not.toHaveBeenCalled();
  });

  it("does not forward a waiting call whose client has been disconnected", async () => {
    const { gate, server, status } = setUp();
    const connection = new AbortController();
    const response = gate.api.status({}, { ...CALL, signal: connection.signal });
    connection.abort(new Error("disconnected"));
    gate.open(server);
    await expect(response).rejects.toThrow("disconnected");
    expect(status).not.toHaveBeenCalled();
  });

  it("keeps room for other calls while a limited name has thousands that wait", async () => {
    const { gate, server, stream } = setUp();
    const user = poolUserOf(
      { name: "shop", limits: { prefixes: [""], isReadOnly: false } },
      "",
      () => {},
    );
    for (let count = 0; count < 2_000; count++) gate.api.watch(stream, { ...CALL, user });
    const response = gate.api.status({}, CALL);
    gate.open(server);
    expect(await response).toEqual({ version: "v" });
  });

  it("holds a stream and its requests until a server starts", async () => {
    const { time, gate, server, stream, handleRequest } = setUp();
    gate.api.watch(stream, CALL).handleRequest({ progressRequest: {} });
    await time.run(10 * MAX_GATE_WAIT_MS);
    gate.open(server);
    expect(stream.end).not.toHaveBeenCalled();
    expect(stream.setPaused.mock.calls).toEqual([[true], [false]]);
    expect(handleRequest.mock.calls).toEqual([[{ progressRequest: {} }]]);
  });

  it("lets RangeStream wait no longer than Range", async () => {
    const { time, gate, stream } = setUp();
    gate.api.rangeStream(stream, CALL);
    await time.run(MAX_GATE_WAIT_MS);
    expect(stream.end.mock.calls).toMatchObject([[{ message: NO_LEADER }]]);
  });

  it("ends a waiting stream that requires a leader", async () => {
    const { time, gate, stream } = setUp();
    gate.api.watch(stream, { ...CALL, requiresLeader: true });
    await time.run(MAX_GATE_WAIT_MS);
    expect(stream.end.mock.calls).toMatchObject([[{ message: NO_LEADER }]]);
  });

  it.each([
    [false, "raft: upgrade this server"],
    [true, NO_LEADER],
  ])(
    "ends a waiting stream if no server can start (requires a leader: %s)",
    async (requiresLeader, message) => {
      const { time, gate, stream } = setUp();
      gate.api.watch(stream, { ...CALL, requiresLeader });
      gate.shut(new EtcdError(GRPC_STATUS.unavailable, "raft: upgrade this server"));
      await time.run(MAX_GATE_WAIT_MS);
      expect(stream.end.mock.calls).toMatchObject([[{ message }]]);
    },
  );

  it("does not forward a stream that its client has closed", () => {
    const { gate, server, stream, watch } = setUp();
    gate.api.watch(stream, CALL).handleClose();
    gate.open(server);
    expect(watch).not.toHaveBeenCalled();
  });
});

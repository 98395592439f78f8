/** Tests that a command or stream that waits for changes either delivers them or says why not. */
import { connect } from "node:net";
import { describe, expect, it, onTestFinished } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import {
  fromHex,
  grpcHeadersFrame,
  grpcMessage,
  HTTP2_PREFACE,
  http2Frame,
} from "../support/etcd/transport-fixture.ts";

const TIMEOUT_MS = 45_000;
const FRAME_TYPE = { data: 0, settings: 4, windowUpdate: 8 };

/** Formats a SETTINGS frame that sets INITIAL_WINDOW_SIZE. */
function initialWindowFrame(bytes: number): Buffer {
  const setting = fromHex(`0004 ${bytes.toString(16).padStart(8, "0")}`);
  return http2Frame(FRAME_TYPE.settings, 0, 0, setting);
}

describe("a gRPC watch", () => {
  it("continues when the client enlarges the initial window (RFC 9113 §6.9.2)", async () => {
    const server = (await startEtcdCluster(createFixture(), 1)).server(1);
    await server.post("kv/put", { key: btoa("k"), value: btoa(".".repeat(500_000)) });
    const socket = connect(server.port, "127.0.0.1").on("error", () => {});
    onTestFinished(() => void socket.destroy());
    let receivedBytes = 0;
    socket.on("data", (chunk: Buffer) => (receivedBytes += chunk.length));
    const sendAndReceive = (frames: Buffer[], totalBytes: number) => {
      socket.write(Buffer.concat(frames));
      return until(
        () => `${totalBytes} bytes arrive, not only ${receivedBytes}`,
        () => receivedBytes >= totalBytes,
      );
    };

    // Watch the key "k" from revision 1.
    const request = http2Frame(FRAME_TYPE.data, 0, 1, grpcMessage("0a05 0a016b 1801"));
    const call = [grpcHeadersFrame(1, "Watch/Watch"), request];
    await sendAndReceive([HTTP2_PREFACE, initialWindowFrame(100_000), ...call], 100_000);
    await sendAndReceive([http2Frame(FRAME_TYPE.windowUpdate, 0, 1, fromHex("00030d40"))], 300_000);
    expect(receivedBytes).toBeLessThan(310_000);
    await sendAndReceive([initialWindowFrame(250_000)], 450_000);
  });
});

describe("the followers of keys and of the log", () => {
  it("report a frozen node, and the commands resume afterward", async () => {
    const [port = 0] = await freePorts(1);
    const { fixture, server } = await startEtcdCluster(createFixture(), 1, "--http", String(port));
    const write = async (value: string) => {
      await server(1).post("kv/put", { key: btoa("k"), value: btoa(value) });
      await fixture.mustRun(["send", value]);
      await Promise.all(
        [watch, log].map((each) => each.waitForLine(new RegExp(value), TIMEOUT_MS)),
      );
    };
    const watch = fixture.start(["kv", "watch", "k", "--from", "1"]);
    const log = fixture.start(["log", "--follow", "--raw"]);
    await write("first");
    const follow = () => fetch(`http://127.0.0.1:${port}/log?follow=1`).catch(() => null);
    const response = await until("the HTTP server responds", follow);

    await fixture.node(1).pause();
    await log.waitForLine(/waiting for the cluster/, TIMEOUT_MS);
    expect((await response.text()).trim().split("\n").at(-1)).toMatch(/"error".*"next":/);
    await watch.waitForLine(/The watch is waiting/, TIMEOUT_MS);
    fixture.node(1).resume();
    await server(1).ready();
    await write("second");
    expect(watch.stdoutLines).toEqual(["2\tput\tk\tfirst", "3\tput\tk\tsecond"]);
    expect(log.stdoutLines).toEqual(["first", "second"]);
  });
});

describe("raft kv watch", () => {
  it("reports a frozen server, and resumes afterward", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    await server(1).post("kv/put", { key: btoa("k") });
    const watch = fixture.start(["kv", "watch", "k", "--from", "1"]);
    await watch.waitForLine(/put/);
    await server(1).pause();
    await watch.waitForLine(/The watch is waiting/, TIMEOUT_MS).finally(() => server(1).resume());
    await watch.waitForLine(/Resumed at revision 3/, TIMEOUT_MS);
    expect(watch.stdoutLines).toHaveLength(1);
  });
});

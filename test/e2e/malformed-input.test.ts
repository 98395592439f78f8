/**
 * Sends malformed input to every port of a running cluster. The tests in test/fuzz send more of it,
 * but they run the source code, and so cannot find a fault of the executable's compiler.
 *
 * `RAFT_SEED` selects other input, and `RAFT_RUNS` the number of rounds. A seed does not repeat a
 * run exactly, because the ports and the timing differ.
 */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { connect as connectTls } from "node:tls";
import { afterEach, describe, expect, it } from "vitest";
import { encodeBeacon, encodeQuery } from "../../src/network/discovery/beacon.ts";
import { systemEntropy } from "../../src/base/os/entropy.ts";
import type { Credentials } from "../../src/service/tls/credentials.ts";
import { MESSAGE_TYPE, WIRE_VERSION } from "../../src/network/transport/datagram.ts";
import { parseKeyFile } from "../../src/network/transport/key-file.ts";
import { type ClusterKey, toClientKey } from "../../src/network/transport/key.ts";
import { freePorts } from "../bench/free-ports.ts";
import { childPids } from "../bench/process-use.ts";
import { forgeDiscoveryDatagram } from "../support/discovery/discovery-fixture.ts";
import { expectEqualLogs } from "../support/e2e/assertions.ts";
import { AttackerSocket } from "../support/e2e/attacker.ts";
import { createFixture, type ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { UiFixture } from "../support/e2e/ui-fixture.ts";
import { FuzzRandom, mutate } from "../support/fuzz/bytes.ts";
import { GRPC_CONNECTION, JSON_CONNECTION } from "../support/fuzz/etcd-requests.ts";
import { malformedBody } from "../support/fuzz/malformed-bodies.ts";
import { hostileValue, packHostile } from "../support/fuzz/malformed-msgpack.ts";
import { beacon, query } from "../support/fuzz/sample-frames.ts";
import { FakePeer } from "../support/transport/fake-peer.ts";

const SEED = Number(process.env["RAFT_SEED"] ?? 1);
const ROUNDS = Number(process.env["RAFT_RUNS"] ?? 300);
const DATAGRAMS_PER_PORT = 30;
const CONNECTIONS_PER_PORT = 4;
/** The time for which a connection stays open if the server neither responds nor closes it. */
const RESPONSE_WAIT_MS = 30;
const HOST = "127.0.0.1";

const hasSs = Bun.which("ss") !== null;
if (!hasSs) console.warn("skipped: malformed input on every port (there is no ss of iproute2)");

afterEach(AttackerSocket.closeAll);

/** Starts three nodes that run every kind of server, with and without TLS, and a playground. */
async function startEveryServer() {
  const fixture = createFixture();
  const keyFile = (fixture.env["RAFT_KEY_FILE"] = join(fixture.directory, "raft.key"));
  await fixture.mustRun(["key", "new"]);
  const [etcd, etcdTls, http, httpTls] = (await freePorts(4)) as [number, number, number, number];
  fixture.up(1, "--etcd", `${etcd}`, "--http", `${http}`);
  fixture.up(2, "--etcd", `0.0.0.0:${etcdTls}`, "--http", `${httpTls}`, "--http-tls");
  fixture.up(3);
  await fixture.ready();
  await fixture.waitUntilHealthy();
  const page = await UiFixture.start(fixture);
  const playground = fixture.start(["simulate", "--ui", "--no-open"]);
  const [, playgroundPort] = await playground.waitForLine(/http:\/\/[\d.]+:(\d+)/);

  const parsed = parseKeyFile(readFileSync(keyFile, "utf8"));
  if (!parsed.ok) throw new Error(parsed.reason);
  await fixture.mustRun(["key", "cert", "app", "--all-keys", "--out", fixture.directory]);
  const read = (name: string) => readFileSync(join(fixture.directory, name), "utf8");
  const credentials = { ca: read("ca.crt"), cert: read("app.crt"), key: read("app.key") };
  const servers = [...fixture.nodes, page.process, playground];
  const tlsPorts = [etcdTls, httpTls];
  const publicPorts = [http, etcd, ...tlsPorts, page.http.port, Number(playgroundPort)];
  return {
    fixture,
    servers,
    key: parsed.key,
    credentials,
    publicPorts,
    tlsPorts,
    token: page.token,
  };
}

/** Asks the kernel for the ports of some processes and their children, so that none is left out. */
function listPorts(protocol: "tcp" | "udp", parents: readonly number[]): number[] {
  const pids = parents.flatMap((pid) => [pid, ...childPids(pid)]);
  const ports = execFileSync("ss", ["-Hlnp", `--${protocol}`], { encoding: "utf8" })
    .split("\n")
    .filter((line) => pids.some((pid) => line.includes(`pid=${pid},`)))
    .map((line) => Number(/:(\d+) /.exec(line)![1]));
  return [...new Set(ports)];
}

/** Returns a datagram that an attacker without a key can send. */
function malformedDatagram(random: FuzzRandom): Uint8Array {
  const discovery = random.oneIn(2) ? encodeBeacon(beacon) : encodeQuery(query);
  const bytes = random.bytes(11 + random.below(random.oneIn(8) ? 1_200 : 120));
  switch (random.below(4)) {
    case 0:
      return bytes;
    case 1:
      // This header passes the checks before decryption.
      bytes.set([0x72, 0x46, WIRE_VERSION, 1 + random.below(MESSAGE_TYPE.fragment)]);
      return bytes.fill(0, 8, 10);
    case 2:
      return corrupt(random, discovery);
    default: {
      const fields = Array.from({ length: 11 }, () => hostileValue(random));
      return forgeDiscoveryDatagram(packHostile(fields).subarray(0, 900), discovery[3]!);
    }
  }
}

/** Connects to a node as a client, and returns a function that encrypts and sends any body. */
async function openSession(port: number, key: ClusterKey): Promise<(body: Uint8Array) => void> {
  const socket = await AttackerSocket.open();
  const node = { host: HOST, port };
  const transmit = (datagram: Uint8Array) => socket.send(datagram, port);
  const peer = new FakePeer(node, { entropy: systemEntropy, transmit }, null, key);
  socket.onDatagram = (datagram) => peer.receive(datagram, node, performance.now());
  const session = await until(`a session with port ${port}`, () => {
    if (peer.sessions.length === 0) peer.dial(node, performance.now());
    return peer.sessions[0];
  });
  return (body) => transmit(session.encrypt(MESSAGE_TYPE.data, body));
}

/** Returns valid input for each kind of TCP server. Every port gets all of it. */
function sampleConnections(port: number, token: string): Uint8Array[] {
  const request = (line: string, body = "", type = "application/json") =>
    Buffer.from(
      `${line} HTTP/1.1\r\nHost: ${HOST}:${port}\r\nAuthorization: Bearer ${token}\r\n` +
        `Content-Type: ${type}\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
    );
  return [
    GRPC_CONNECTION,
    JSON_CONNECTION,
    request("GET /"),
    request("GET /metrics"),
    request("GET /log?from=2&wait=1ms"),
    request("POST /log?if-last=7", '{"data":"a"}\n{"base64":"AAE="}\n', "application/x-ndjson"),
    request("GET /api/live?cursor=0"),
    request("POST /api/keys", '{"type":"list","prefix":"aw==","from":"","selected":"a2V5"}'),
    request("POST /api/action", '{"type":"append","text":"from the page"}'),
    // The start of a TLS handshake: a ClientHello with one cipher suite and no extension.
    Buffer.from(`160301002d010000290303${"ab".repeat(32)}00000213010100`, "hex"),
  ];
}

/** Returns a mutated copy of `bytes`, which is sometimes also truncated. */
function corrupt(random: FuzzRandom, bytes: Uint8Array): Uint8Array {
  const copy = Uint8Array.from(bytes);
  // Often spare the beginning, so that the input reaches the code after the first check.
  mutate(random, copy, random.below(copy.length), copy.length);
  return random.oneIn(8) ? copy.subarray(0, random.below(copy.length)) : copy;
}

/** Sends bytes on a new connection, and resolves to true if the server responds. */
function exchange(port: number, bytes: Uint8Array, tls: Credentials | null): Promise<boolean> {
  return new Promise((resolve) => {
    const finish = (hasResponded: boolean) => (socket.destroy(), resolve(hasResponded));
    const send = () => {
      socket.write(bytes);
      setTimeout(finish, RESPONSE_WAIT_MS, false);
    };
    const socket: Socket =
      tls === null ? connect(port, HOST, send) : connectTls({ port, host: HOST, ...tls }, send);
    socket.on("data", () => finish(true));
    for (const event of ["error", "close"]) socket.on(event, () => finish(false));
  });
}

/** Requires that all nodes have the same log, and that it has each acknowledged entry once. */
async function expectEntries(fixture: ProcessFixture, sent: readonly string[]): Promise<void> {
  const entries = (await fixture.mustRun(["log", "--raw"])).split("\n");
  expect(entries.filter((entry) => entry.startsWith("honest "))).toEqual(sent);
  await expectEqualLogs(fixture, Number.parseInt(await fixture.mustRun(["send", "last"])));
}

describe.skipIf(!hasSs)("malformed input on every port", () => {
  it("crashes no process, and changes no acknowledged data", { timeout: 900_000 }, async () => {
    const { fixture, servers, key, credentials, publicPorts, tlsPorts, token } =
      await startEveryServer();
    const client = await fixture.client({ key, timeoutMs: 60_000 });
    const nodePorts = (await client.status()).nodes.map(({ address }) => address!.port);
    const pids = servers.map(({ pid }) => pid);
    const [udpPorts, tcpPorts] = [listPorts("udp", pids), listPorts("tcp", pids)];
    expect(udpPorts).toEqual(expect.arrayContaining([...nodePorts, fixture.multicastPort]));

    const random = new FuzzRandom(SEED);
    const attacker = await AttackerSocket.open();
    const respondingPorts = new Set<number>();
    const attackTcpPort = async (port: number): Promise<void> => {
      const bytes = corrupt(random, random.pick(sampleConnections(port, token)));
      const tls = random.oneIn(2) && tlsPorts.includes(port) ? credentials : null;
      if (await exchange(port, bytes, tls)) respondingPorts.add(port);
    };
    const sent = Array.from({ length: ROUNDS }, (_, round) => `honest ${round}`);
    let sessions: ((body: Uint8Array) => void)[] = [];
    for (const [round, entry] of sent.entries()) {
      // With the client key, even a request that happens to be valid cannot stop a node.
      if (round % 10 === 0)
        sessions = await Promise.all(nodePorts.map((port) => openSession(port, toClientKey(key))));
      for (let count = 0; count < DATAGRAMS_PER_PORT; count++) {
        for (const port of udpPorts) attacker.send(malformedDatagram(random), port);
        for (const send of sessions) send(malformedBody(random));
      }
      const ports = tcpPorts.flatMap((port) => Array<number>(CONNECTIONS_PER_PORT).fill(port));
      await Promise.all([
        ...ports.map(attackTcpPort),
        client.send(entry),
        client.kv.put(entry, entry),
      ]);
    }

    expect(fixture.takeCrashes()).toEqual([]);
    expect(servers.map(({ isRunning }) => isRunning)).not.toContain(false);
    expect([...respondingPorts]).toEqual(expect.arrayContaining(publicPorts));
    const metrics = await (await fetch(`http://${HOST}:${publicPorts[0]}/metrics`)).text();
    for (const reason of ["malformed", "unexpected_sender"])
      expect(metrics).toMatch(new RegExp(`raft_datagrams_dropped_total.*"${reason}".* [1-9]`));
    await expectEntries(fixture, sent);
    for (const entry of sent) expect((await client.kv.get(entry))?.value).toBe(entry);
    await fixture.waitUntilHealthy();
  });
});

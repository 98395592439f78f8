/** Tests the certificate authority and the terminator with real handshakes and a manual clock. */

import { randomBytes, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect as connectTcp, type Socket } from "node:net";
import { connect, type ConnectionOptions } from "node:tls";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { MAX_HANDSHAKE_BYTES } from "../../../../src/base/limits.ts";
import { type Clock, systemClock } from "../../../../src/base/os/clock.ts";
import { certificateHosts, endpointUrls } from "../../../../src/service/endpoint.ts";
import { listenTcp } from "../../../../src/service/listen.ts";
import { Authority } from "../../../../src/service/tls/authority.ts";
import {
  authoritySecrets,
  type CredentialSource,
} from "../../../../src/service/tls/credentials.ts";
import { fileCredentials, parseCertificates } from "../../../../src/service/tls/files.ts";
import { BUDGET_MS, HandshakeBudget } from "../../../../src/service/tls/handshake-budget.ts";
import { HANDSHAKE_TIMEOUT_MS, maxHandshakes } from "../../../../src/service/tls/handshakes.ts";
import { issuedCredentials } from "../../../../src/service/tls/issued.ts";
import { REPORT_INTERVAL_MS } from "../../../../src/service/report-limiter.ts";
import { FINDING_MEMORY_MS } from "../../../../src/service/service.ts";
import { type TlsEvent, TlsTerminator } from "../../../../src/service/tls/terminator.ts";
import { formatKeyFile, parseKeyFile } from "../../../../src/network/transport/key-file.ts";
import {
  toClientKey,
  unauthenticatedKey,
  withPreviousKey,
} from "../../../../src/network/transport/key.ts";
import { until } from "../../../support/e2e/wait.ts";
import {
  certify,
  clientOf,
  costlyChain,
  forge,
  KEY_A,
  KEY_B,
  serverOf,
  writeCredentials,
} from "../../../support/service/certificates.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

const DAY_MS = 86_400_000;
const OPEN_KEY = unauthenticatedKey("lab");
/** The start of a TLS handshake, after which the server waits for 512 more bytes. */
const RECORD_HEADER = Buffer.from([22, 3, 1, 2, 0]);

/** An echo server behind a terminator. Its timers run only in `advance`. */
class Port {
  key = KEY_A;
  hosts = ["127.0.0.1"];
  clockErrorMs = 0;
  accepted = 0;
  /** The time that passes whenever the port logs a rejection, as if that handshake were costly. */
  rejectionCostMs = 0;
  tls!: TlsTerminator;
  readonly admitted: Socket[] = [];
  readonly events: TlsEvent[] = [];
  readonly #timers = new Set<{ dueMs: number; run: () => void }>();
  #nowMs = 0;
  #port = 0;
  readonly #clock: Clock = {
    defer: systemClock.defer,
    monotonicMs: () => this.#nowMs,
    wallMs: () => Date.now() + this.clockErrorMs,
    after: (delayMs, run) => {
      const timer = { dueMs: this.#nowMs + delayMs, run };
      this.#timers.add(timer);
      return () => void this.#timers.delete(timer);
    },
  };

  async start(source?: CredentialSource): Promise<this> {
    const issued = issuedCredentials(
      () => this.key,
      () => this.hosts,
    );
    this.tls = await TlsTerminator.start(source ?? issued, this.#clock, (event) => {
      this.events.push(event);
      if (event.type === "rejected") this.#nowMs += this.rejectionCostMs;
    });
    const server = await listenTcp("the test", { host: "127.0.0.1", port: 0 }, (socket) => {
      this.accepted++;
      this.tls.accept(socket, (admitted) => this.admitted.push(admitted.pipe(admitted)));
    });
    this.#port = (server.address() as AddressInfo).port;
    onTestFinished(() => void server.close());
    return this;
  }

  get rejections() {
    return this.events.filter((event) => event.type === "rejected");
  }

  /** Runs the timers that become due, and waits until the next refresh has been scheduled. */
  async advance(ms = 1_000): Promise<void> {
    this.#nowMs += ms;
    for (const timer of [...this.#timers])
      if (timer.dueMs <= this.#nowMs && this.#timers.delete(timer)) timer.run();
    await until("the refresh has ended", () =>
      [...this.#timers].some(({ dueMs }) => dueMs === this.#nowMs + 1_000),
    );
  }

  connect(options: ConnectionOptions) {
    return track(connect({ host: "127.0.0.1", port: this.#port, ...options }));
  }

  connectPlain(localAddress = "127.0.0.1"): Socket {
    return track(connectTcp({ host: "127.0.0.1", port: this.#port, localAddress }));
  }

  /** Opens connections that send nothing, and returns them in the order of their arrival. */
  async flood(count: number, hostOf: (at: number) => string): Promise<Socket[]> {
    // Connect one at a time, because a burst would overflow the listen queue. The kernel may then
    // use SYN cookies, and never pass a connection that sends nothing to the server.
    const sockets: Socket[] = [];
    while (sockets.length < count) {
      const socket = this.connectPlain(hostOf(sockets.length));
      sockets.push(socket);
      await once(socket, "connect");
    }
    return sockets;
  }

  serves(options: ConnectionOptions): Promise<boolean> {
    return echoes(this.connect(options));
  }
}

function track<T extends Socket>(socket: T): T {
  onTestFinished(() => void socket.destroy());
  return socket.on("error", () => {}).resume();
}

/** Returns the positions of the sockets that are closed. */
function findClosed(sockets: readonly Socket[]): number[] {
  return sockets.flatMap(({ destroyed }, at) => (destroyed ? at : []));
}

function echoes(socket: Socket): Promise<boolean> {
  return new Promise((resolve) => {
    if (socket.destroyed) return resolve(false);
    socket.once("data", (bytes) => resolve(String(bytes) === "ping"));
    socket.once("close", () => resolve(false)).write("ping");
  });
}

describe("the certificate authority", () => {
  it("has the same fingerprint in every release, although its certificates differ", async () => {
    expect((await Authority.derive(new Uint8Array(32))).fingerprint).toBe("2394142133359fae");
    const [first, second] = [await clientOf(KEY_A), await clientOf(KEY_A)];
    expect(first.ca).not.toBe(second.ca);
    expect(new X509Certificate(first.cert).verify(new X509Certificate(second.ca).publicKey)).toBe(
      true,
    );
  });

  it("does not exist for a client key or a cluster without a key", () => {
    expect([toClientKey(KEY_A), OPEN_KEY].flatMap(authoritySecrets)).toEqual([]);
  });

  it.each(["none", "NONE", OPEN_KEY.node!.secret.toHex()])(
    "is not derived from a previous secret that anyone can compute (previous %s)",
    (previous) => {
      const parsed = parseKeyFile(
        formatKeyFile(KEY_A).replace("secret", `previous ${previous}\n$&`),
      );
      expect(parsed.ok && authoritySecrets(parsed.key).map((bytes) => bytes.toHex())).toEqual([
        KEY_A.node!.secret.toHex(),
      ]);
    },
  );

  it("issues client certificates with which no server can pose", async () => {
    const client = await clientOf(KEY_A);
    const port = await new Port().start(() => client);
    const [error] = await once(
      port.connect({ ...client, checkServerIdentity: () => undefined }),
      "error",
    );
    expect(error).toMatchObject({ code: "INVALID_PURPOSE" });
  });
});

describe("TlsTerminator", () => {
  const fromClientKey = async () =>
    (await Authority.derive(KEY_A.client)).issueClient("root", Date.now() + DAY_MS, null);

  describe.each(["TLSv1.2", "TLSv1.3"] as const)("with %s", (maxVersion) => {
    it.each([
      ["no certificate", "missing", () => Promise.resolve({})],
      ["an expired certificate", "expired", () => clientOf(KEY_A, Date.now() - 3_654 * DAY_MS)],
      ["another cluster's certificate", "foreign", () => clientOf(KEY_B)],
      ["a certificate from the public secret", "foreign", () => clientOf(OPEN_KEY)],
      ["a certificate from the client key", "foreign", fromClientKey],
      ["a forged certificate", "forged", async () => forge(await clientOf(KEY_A))],
      ["a server's certificate", "purpose", () => serverOf(KEY_A)],
    ])("rejects a client with %s, and reports why", async (_, reason, issue) => {
      const port = new Port();
      port.key = withPreviousKey(KEY_A, OPEN_KEY);
      await port.start();
      const valid = await clientOf(KEY_A);
      expect(await port.serves({ ...(await issue()), ca: valid.ca, maxVersion })).toBe(false);
      expect(await port.serves({ ...valid, maxVersion })).toBe(true);
      expect(port.rejections).toMatchObject([{ reason, client: "127.0.0.1" }]);
    });

    it("rejects a chain beyond the size limit without checking it", async () => {
      const port = await new Port().start();
      const { ca } = await clientOf(KEY_A);
      for (const length of [5, 4])
        expect(await port.serves({ ...(await costlyChain(length)), ca, maxVersion })).toBe(false);
      expect(port.rejections).toMatchObject([{ reason: "too large" }, { reason: "foreign" }]);
    });

    it("accepts the largest certificate that raft issues", async () => {
      const port = await new Port().start();
      const limits = { prefixes: Array<string>(32).fill("\xff".repeat(128)), isReadOnly: true };
      const authority = await Authority.derive(KEY_A.node!.secret);
      const client = await authority.issueClient("n".repeat(64), Date.now() + DAY_MS, limits);
      expect(await port.serves({ ...client, maxVersion })).toBe(true);
    });

    it("does not count a request that follows the handshake immediately", async () => {
      const port = await new Port().start();
      const socket = port.connect({ ...(await clientOf(KEY_A)), maxVersion });
      const request = randomBytes(64 * MAX_HANDSHAKE_BYTES);
      const echoed: Buffer[] = [];
      socket.on("data", (chunk: Buffer) => echoed.push(chunk)).write(request);
      await until("all is echoed", () => Buffer.concat(echoed).equals(request));
    });

    it("charges a failed handshake to its address, and keeps serving the others", async () => {
      const port = await new Port().start();
      const valid = { ...(await clientOf(KEY_A)), maxVersion };
      const established = port.connect(valid);
      expect(await echoes(established)).toBe(true);
      port.rejectionCostMs = 0.6 * BUDGET_MS;
      expect(await port.serves({ ...(await clientOf(KEY_B)), ca: valid.ca })).toBe(false);
      port.rejectionCostMs = 0;
      const delayed = port.connect(valid);
      const isServed = echoes(delayed);
      expect(await echoes(established)).toBe(true);
      if (process.platform === "linux")
        expect(await port.serves({ ...valid, socket: port.connectPlain("127.0.0.2") })).toBe(true);
      expect(delayed.authorized).toBe(false);
      await port.advance();
      expect(await isServed).toBe(true);
    });

    it("serves old and new clients in a rotation, and then shuts out only the old", async () => {
      const port = await new Port().start();
      const oldClient = { ...(await clientOf(KEY_A)), maxVersion };
      const newClient = { ...(await clientOf(KEY_B)), maxVersion };
      const first = port.connect(oldClient);
      expect(await echoes(first)).toBe(true);

      port.key = withPreviousKey(KEY_B, KEY_A);
      await port.advance();
      let session: Buffer | undefined;
      const second = port.connect(oldClient).on("session", (ticket) => (session = ticket));
      const sockets = [first, second, port.connect(newClient)];
      expect(await Promise.all(sockets.map(echoes))).toEqual([true, true, true]);
      const [heldByOld, heldByNew] = [port.connectPlain(), port.connectPlain()];
      await until("the held connections are accepted", () => port.accepted === 5);

      port.key = KEY_B;
      await port.advance();
      expect(await Promise.all(sockets.map(echoes))).toEqual([false, false, true]);
      // These two handshakes have begun while both keys were valid.
      expect(await port.serves({ ...oldClient, socket: heldByOld })).toBe(false);
      expect(await port.serves({ ...newClient, socket: heldByNew })).toBe(true);
      expect(await port.serves({ ...oldClient, rejectUnauthorized: false, session })).toBe(false);
      expect(await port.serves(newClient)).toBe(true);
    });
  });

  it("explains plain text to the client, sums up repeats, and ignores TCP probes", async () => {
    const port = await new Port().start();
    await once(port.connectPlain().end(), "close");
    for (let count = 0; count < 20; count++) {
      const socket = port.connectPlain();
      socket.write("GET /health HTTP/1.1\r\n\r\n");
      expect(String(await once(socket, "data"))).toMatch(/400 [^]*requires TLS/);
    }
    await port.advance(REPORT_INTERVAL_MS);
    expect(port.rejections).toMatchObject([1, 19].map((count) => ({ reason: "plaintext", count })));
  });

  it("stops reading from a client that does not read, and resumes with it", async () => {
    const port = await new Port().start();
    const socket = port.connect(await clientOf(KEY_A));
    expect(await echoes(socket)).toBe(true);
    const request = Buffer.alloc(64 << 20);
    socket.pause().write(request);
    const server = port.admitted[0]!;
    await until("the server waits", () => server.writableNeedDrain && server.isPaused());
    // Another client's round trips give the server time to read on if it wrongly would.
    const other = port.connect(await clientOf(KEY_A));
    for (let count = 0; count < 500; count++) {
      other.write("ping");
      await once(other, "data");
    }
    expect(socket.writableLength).toBeGreaterThan(0);
    let echoedBytes = 0;
    socket.on("data", (chunk: Buffer) => (echoedBytes += chunk.length)).resume();
    await until("all is echoed", () => echoedBytes === request.length);
  });

  it("closes a handshake that stalls", async () => {
    const port = await new Port().start();
    const socket = port.connectPlain();
    socket.write(RECORD_HEADER);
    expect(await port.serves(await clientOf(KEY_A))).toBe(true);
    await port.advance(HANDSHAKE_TIMEOUT_MS);
    await until("the connection is closed", () => socket.destroyed);
    expect(port.rejections).toMatchObject([{ reason: "timeout" }]);
  });

  describe("with a handshake that waits for its turn", () => {
    /** Returns a port whose budget is used up for some seconds, and a connection in its queue. */
    async function startWaiting(chargeMs = BUDGET_MS) {
      const port = await new Port().start();
      const client = await clientOf(KEY_A);
      const established = port.connect(client);
      expect(await echoes(established)).toBe(true);
      port.rejectionCostMs = chargeMs;
      expect(await port.serves({ ...(await clientOf(KEY_B)), ca: client.ca })).toBe(false);
      port.rejectionCostMs = 0;
      const socket = port.connectPlain();
      socket.write(RECORD_HEADER);
      await until("the connection is accepted", () => port.accepted === 3);
      // This round trip gives the server time to read the header.
      expect(await echoes(established)).toBe(true);
      const reasons = () => port.rejections.slice(1).map(({ reason }) => reason);
      return { port, client, socket, reasons };
    }

    it("gives it the full time after the wait", async () => {
      const { port, client, reasons } = await startWaiting();
      await port.advance(HANDSHAKE_TIMEOUT_MS - 1_000);
      // A later handshake from the same address cannot start before it.
      expect(await port.serves(client)).toBe(true);
      await port.advance(HANDSHAKE_TIMEOUT_MS - 1_000);
      expect(reasons()).toEqual([]);
      await port.advance();
      expect(reasons()).toEqual(["timeout"]);
    });

    it("closes it if its turn does not come in time", async () => {
      const { port, reasons } = await startWaiting(100 * BUDGET_MS);
      await port.advance(HANDSHAKE_TIMEOUT_MS);
      expect(reasons()).toEqual(["budget"]);
    });

    it("drops it before its turn if the client gives up", async () => {
      const { socket, reasons } = await startWaiting();
      socket.end();
      await until("it is rejected", () => reasons().length > 0);
      expect(reasons()).toEqual(["aborted"]);
    });

    it("drops it before its turn if the client exceeds the size limit", async () => {
      const { socket, reasons } = await startWaiting();
      socket.write(Buffer.alloc(MAX_HANDSHAKE_BYTES));
      await until("it is rejected", () => reasons().length > 0);
      expect(reasons()).toEqual(["too large"]);
    });
  });

  describe.runIf(process.platform === "linux")("with too many handshakes", () => {
    it("closes only the newest ones of the address that has the most", async () => {
      const port = await new Port().start();
      const client = await clientOf(KEY_A);
      const slow = port.connectPlain();
      await until("the slow client is accepted", () => port.accepted === 1);
      const flood = await port.flood(maxHandshakes() + 9, () => "127.0.0.2");
      await until("ten are closed", () => findClosed(flood).length === 10);
      expect(findClosed(flood)).toEqual([...flood.keys()].slice(-10));
      expect(await port.serves(client)).toBe(true);
      expect(await port.serves({ ...client, socket: slow })).toBe(true);
      expect(await port.serves({ ...client, socket: flood[0]! })).toBe(true);
      expect(port.rejections).toMatchObject([{ reason: "flood", client: "127.0.0.2" }]);
    });

    it("closes the oldest one for a new client if every address has one", async () => {
      const port = await new Port().start();
      const flood = await port.flood(maxHandshakes(), (at) => `127.1.${at >> 7}.${1 + (at % 128)}`);
      expect(await port.serves(await clientOf(KEY_A))).toBe(true);
      await until("one is closed", () => findClosed(flood).length > 0);
      expect(findClosed(flood)).toEqual([0]);
    });

    it("chooses the one to close without examining the others", async () => {
      const examined = new Set<number>();
      let attempts = 0;
      const open = vi.spyOn(HandshakeBudget.prototype, "open").mockImplementation((host) => ({
        number: attempts++,
        charges: new Map(),
        get host() {
          examined.add(this.number);
          return host;
        },
      }));
      onTestFinished(() => open.mockRestore());
      const port = await new Port().start();
      const flood = await port.flood(
        maxHandshakes() + 1,
        (at) => `127.1.${at >> 7}.${1 + (at % 128)}`,
      );
      await until("one is closed", () => findClosed(flood).length > 0);
      expect(examined.size).toBe(1);
    });
  });

  it("renews its certificate only for a new name, and keeps its clients", async () => {
    const port = await new Port().start();
    const client = await clientOf(KEY_A);
    const socket = port.connect(client);
    expect(await echoes(socket)).toBe(true);
    port.hosts = ["127.0.0.1", "etcd"];
    await port.advance();
    expect(await port.serves({ ...client, servername: "etcd" })).toBe(true);
    port.clockErrorMs = 400 * DAY_MS;
    await port.advance();
    expect(port.events).toHaveLength(2);
    expect(await echoes(socket)).toBe(true);
  });

  it.each([-20_000, 400])(
    "issues a valid certificate with a clock error of %i days",
    async (days) => {
      const port = new Port();
      port.clockErrorMs = days * DAY_MS;
      await port.start();
      expect(await port.serves(await clientOf(KEY_A))).toBe(true);
      expect(port.tls.report()).toEqual({ certificates: [], dateRejection: null });
    },
  );

  it("accepts an intermediate CA without its root, as etcd does", async () => {
    const [root, intermediate] = await Promise.all(
      [KEY_A, KEY_B].map(({ node }) => Authority.derive(node!.secret)),
    );
    const server = await intermediate!.issueServer(["127.0.0.1"], root!);
    const ca = parseCertificates(server.cert)[1]!.toString();
    const port = await new Port().start(() => ({ ...server, ca }));
    expect(await port.serves(await clientOf(KEY_B))).toBe(true);
    expect(await port.serves(await clientOf(KEY_A))).toBe(false);
  });

  it("serves no client after its key was replaced by a client key", async () => {
    const port = await new Port().start();
    port.key = toClientKey(KEY_B);
    await port.advance();
    expect(await port.serves(await clientOf(KEY_A))).toBe(false);
    expect(port.tls.problem).toMatch(/client key is not enough/);
  });

  it("reports a problem once the last of its CAs has expired", async () => {
    const older = [1, 10].map((days) => certify(`ca${days}`, { days: [-1, days] }));
    const ca = (await Promise.all(older)).map(({ cert }) => cert).join("");
    const server = await serverOf(KEY_A);
    const port = await new Port().start(() => ({ ...server, ca }));
    port.clockErrorMs = 2 * DAY_MS;
    expect(port.tls.problem).toBeNull();
    port.clockErrorMs = 11 * DAY_MS;
    expect(port.tls.problem).toMatch(/--tls-ca has expired/);
  });

  it("keeps the previous files while the new ones are unusable, and reports each cause once", async () => {
    const directory = temporaryDirectory("tls");
    const [first, second] = [await serverOf(KEY_A), await serverOf(KEY_B)];
    const port = await new Port().start(fileCredentials(writeCredentials(directory, first)));
    const mistakes = [
      [{ ca: "" }, /--tls-ca .* is empty/],
      [{ ca: first.ca + second.ca.slice(0, 200) }, /--tls-ca .* not valid/],
      [{ cert: "# none" }, /--tls-cert .* not valid/],
      [{ ca: `# ${first.ca}` }, /--tls-ca .* not valid/],
      [{ key: second.key }, /is not the private key of/],
      // The runtime cannot parse every revocation list, which must not end the process.
      [{ ca: "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n" }, /--tls-ca .* not valid/],
      [await certify("old", { days: [-9, -1], hosts: [] }), /expired at/],
      [await certify("early", { days: [1, 9], hosts: [] }), /not valid before/],
      [await clientOf(KEY_A), /--tls-cert .* not valid for a server/],
      [{ ca: (await certify("old", { days: [-9, -1] })).cert }, /--tls-ca has expired/],
      [{ ca: (await certify("early", { days: [1, 9] })).cert }, /--tls-ca is valid yet/],
    ] as const;
    for (const [files, message] of mistakes) {
      writeCredentials(directory, { ...first, ...files });
      await port.advance();
      await port.advance();
      expect(port.events.splice(1)).toMatchObject([
        { message: expect.stringMatching(message), isServing: true },
      ]);
      expect(port.tls.findings()).toEqual([
        { isFailure: false, text: expect.stringMatching(message) },
      ]);
      expect(await port.serves(await clientOf(KEY_A))).toBe(true);
    }
    writeCredentials(directory, second);
    await port.advance();
    expect(await port.serves(await clientOf(KEY_B))).toBe(true);
    expect(port.tls.findings()).toEqual([]);
  });

  it("fails once its certificate has expired", async () => {
    const server = await certify("server", { days: [-1, 9], hosts: [] });
    const port = await new Port().start(() => server);
    port.clockErrorMs = 10 * DAY_MS;
    expect(port.tls.findings()).toEqual([
      { isFailure: true, text: expect.stringMatching(/expired at/) },
    ]);
  });

  it("reports a client whose certificate is not valid yet, for five minutes", async () => {
    const issuer = await certify("root");
    const server = await certify("server", { issuer, hosts: ["127.0.0.1"] });
    const port = await new Port().start(() => server);
    const { cert, key, ca } = await certify("app", { issuer, days: [2, 9], hosts: [] });
    expect(await port.serves({ cert, key, ca })).toBe(false);
    expect(port.tls.report()?.dateRejection).toBe("premature");
    expect(port.tls.findings()[0]?.text).toMatch(/at 127.0.0.1, .* is not valid yet/);
    await port.advance(FINDING_MEMORY_MS);
    expect([port.tls.report()?.dateRejection, port.tls.findings()]).toEqual([null, []]);
  });

  it.each([
    ["the trusted CA", "root", "expired"],
    ["an intermediate CA that the client sends", "intermediate", "expired"],
    ["an attacker's CA of the same name", "attacker", null],
    ["no CA", "none", null],
  ] as const)(
    "knows whether an expired certificate from %s is trusted",
    async (_, signer, dateRejection) => {
      const root = await certify("root");
      const intermediate = await certify("intermediate", { issuer: root });
      const issuer = { root, intermediate, attacker: await certify("root"), none: undefined }[
        signer
      ];
      const server = await certify("server", { issuer: root, hosts: ["127.0.0.1"] });
      const port = await new Port().start(() => server);
      const app = await certify("app", { ...(issuer && { issuer }), days: [-9, -1], hosts: [] });
      const cert = `${app.cert}\n${issuer?.cert ?? ""}`;
      expect(await port.serves({ cert, key: app.key, ca: server.ca })).toBe(false);
      expect(port.rejections).toMatchObject([{ reason: dateRejection ?? "foreign" }]);
      expect(port.tls.report()?.dateRejection).toBe(dateRejection);
    },
  );

  it("rejects an expired certificate whose CAs have signed each other", async () => {
    const first = await certify("first");
    const second = await certify("second", { issuer: first });
    const crossed = await certify("first", { issuer: second, keys: first.keys });
    const app = await certify("app", { issuer: first, days: [-9, -1], hosts: [] });
    const port = await new Port().start();
    const cert = [app.cert, crossed.cert, second.cert].join("\n");
    const { ca } = await clientOf(KEY_A);
    expect(await port.serves({ cert, key: app.key, ca })).toBe(false);
    expect(port.rejections).toMatchObject([{ reason: "foreign" }]);
  });

  it("uses a renewed CA whose expired version is still in the file", async () => {
    const old = await certify("root", { days: [-9, -1] });
    const issuer = await certify("root", { keys: old.keys });
    const server = await certify("server", { issuer, hosts: ["127.0.0.1"] });
    const port = await new Port().start(() => ({ ...server, ca: old.cert + issuer.cert }));
    const { cert, key, ca } = await certify("app", { issuer, hosts: [] });
    expect(await port.serves({ cert, key, ca })).toBe(true);
    const expiries = port.tls.report()!.certificates.map(({ validToMs }) => validToMs);
    expect(Math.min(...expiries)).toBeGreaterThan(Date.now());
  });

  it("reports the whole chain and the most urgent CAs of a large bundle", async () => {
    const root = await certify("root");
    const issuer = await certify("middle", { issuer: root, days: [-9, -1] });
    const renewed = await certify("middle", { issuer: root, keys: issuer.keys });
    const server = await certify("server", { issuer, days: [-1, 5], hosts: [] });
    const stray = await certify("stray", { days: [-9, -1] });
    const bundle = await Promise.all(
      [9, 8, 7, 6, 5, 4].map((days) => certify(`ca${days}`, { days: [-1, days] })),
    );
    const early = await certify("early", { days: [1, 900] });
    const join = (...parts: { cert: string }[]) => parts.map(({ cert }) => cert).join("");
    const cert = join(server, issuer, root, stray);
    const ca = join(...bundle, early, root, renewed);
    const port = await new Port().start(() => ({ ...server, cert, ca }));
    const reported = port.tls.report()!.certificates;
    const names = (isRequired: boolean) =>
      reported.flatMap((each) =>
        each.isRequired === isRequired ? `${each.file} ${each.subject.slice(3)}` : [],
      );
    expect(names(true).sort()).toEqual(["ca middle", "ca root", "cert middle", "cert server"]);
    expect(names(false)).toEqual(["ca early", "ca ca4", "ca ca5", "ca ca6"]);
  });
});

describe("the names of a port", () => {
  const endpoint = { host: "0.0.0.0", port: 2379, advertised: [] };

  it.each([
    ["10.0.0.1 127.0.0.1 172.17.0.1", "https://10.0.0.1:2379"],
    ["127.0.0.1 172.17.0.1", "https://172.17.0.1:2379"],
    ["127.0.0.1", "https://127.0.0.1:2379"],
  ])("replace the wildcard by the addresses that most clients can reach (%s)", (hosts, url) => {
    expect(endpointUrls(endpoint, true, hosts.split(" "))).toEqual([url]);
  });

  const dualStack = "10.0.0.1 fd00::1 127.0.0.1 ::1";

  it.each([
    ["0.0.0.0", dualStack, "10.0.0.1"],
    ["0.0.0.0", "fd00::1 127.0.0.1 ::1", "127.0.0.1"],
    ["::", dualStack, "10.0.0.1 [fd00::1]"],
    ["::", "10.0.0.1 127.0.0.1 ::1 fd00:d::1", "10.0.0.1"],
    ["::1", dualStack, "[::1]"],
  ])("are in each family that the port accepts (%s on %s)", (host, hosts, expected) => {
    const urls = endpointUrls({ ...endpoint, host }, true, hosts.split(" "));
    expect(urls).toEqual(expected.split(" ").map((name) => `https://${name}:2379`));
  });

  it.each([
    ["0.0.0.0", "10.0.0.1 127.0.0.1 localhost"],
    ["::", `${dualStack} localhost`],
    ["fd00::1", "fd00::1 localhost 127.0.0.1 ::1"],
  ])("cover each family that a port on %s accepts", (host, expected) => {
    const hosts = certificateHosts({ ...endpoint, host }, "", dualStack.split(" "));
    expect(hosts.join(" ")).toBe(expected);
  });

  it("include the advertised hosts, but no invalid host name", () => {
    const advertised = ["https://etcd:1", "https://[fd00::1]:1"];
    expect(certificateHosts({ ...endpoint, advertised }, "Ana's PC", ["10.0.0.1"]).join(" ")).toBe(
      "etcd fd00::1 10.0.0.1 localhost 127.0.0.1",
    );
  });
});

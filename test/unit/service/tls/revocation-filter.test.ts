/** Tests how a TLS port follows the list of revoked certificates, with real handshakes. */

import { X509Certificate } from "node:crypto";
import type { AddressInfo, Socket } from "node:net";
import { connect, type ConnectionOptions } from "node:tls";
import { describe, expect, it, onTestFinished } from "vitest";
import { type Clock, systemClock } from "../../../../src/base/os/clock.ts";
import type { RevocationReport } from "../../../../src/formats/revocations.ts";
import { listenTcp } from "../../../../src/service/listen.ts";
import type { Credentials } from "../../../../src/service/tls/credentials.ts";
import {
  LEADER_WAIT_MS,
  MAX_HOLD_MS,
  POLL_INTERVAL_MS,
} from "../../../../src/service/tls/revocation-filter.ts";
import {
  hasCheckDigits,
  parseSerial,
  summarizeCertificate,
} from "../../../../src/service/tls/serials.ts";
import { type TlsEvent, TlsTerminator } from "../../../../src/service/tls/terminator.ts";
import { until } from "../../../support/e2e/wait.ts";
import { clientOf, KEY_A, serverOf } from "../../../support/service/certificates.ts";

function reportOf(index: number, revoked: readonly Credentials[], isFromLeader = true) {
  const version = { term: 1, index };
  const rows = revoked.map(({ cert }) => ({
    ...summarizeCertificate(new X509Certificate(cert)),
    ...{ index, timeMs: 0 },
  }));
  return { logEnd: version, isFromLeader, list: { version, rows } };
}

/** Starts an echo server behind a terminator. Its timers run only in `poll`. */
async function startPort(report: RevocationReport | null) {
  const timers = new Set<{ dueMs: number; run: () => void }>();
  let nowMs = 0;
  const clock: Clock = {
    defer: systemClock.defer,
    wallMs: () => Date.now(),
    monotonicMs: () => nowMs,
    after(delayMs, run) {
      const timer = { dueMs: nowMs + delayMs, run };
      timers.add(timer);
      return () => void timers.delete(timer);
    },
  };
  const credentials = await serverOf(KEY_A);
  const events: TlsEvent[] = [];
  const onEvent = (event: TlsEvent) => void (event.type === "revocation" && events.push(event));
  const tls = await TlsTerminator.start(
    () => credentials,
    clock,
    onEvent,
    async () => report,
  );
  const server = await listenTcp("the test", { host: "127.0.0.1", port: 0 }, (socket) =>
    tls.accept(socket, (admitted) => admitted.pipe(admitted)),
  );
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  return {
    tls,
    events,
    /** Waits until no handshake is in progress, which is when no timer is far in the future. */
    authenticated: () =>
      until("the handshakes end", () => [...timers].every(({ dueMs }) => dueMs <= nowMs + 1_000)),
    /** Lets time pass, and gives the port another report. */
    async poll(next: RevocationReport | null, ms = POLL_INTERVAL_MS) {
      report = next;
      nowMs += ms;
      for (const timer of [...timers])
        if (timer.dueMs <= nowMs && timers.delete(timer)) timer.run();
      await new Promise<void>((resolve) => systemClock.defer(resolve));
    },
    connect(options: ConnectionOptions) {
      const socket = connect({ host: "127.0.0.1", port, ...options });
      onTestFinished(() => void socket.destroy());
      return socket.on("error", () => {}).resume();
    },
  };
}

function echoes(socket: Socket): Promise<boolean> {
  return new Promise((resolve) => {
    if (socket.destroyed) return resolve(false);
    socket.once("data", () => resolve(true));
    socket.once("close", () => resolve(false)).write("ping");
  });
}

describe("RevocationFilter", () => {
  it.each(["TLSv1.2", "TLSv1.3"] as const)(
    "closes the open, new and resumed connections of one certificate with %s",
    async (maxVersion) => {
      const port = await startPort(reportOf(1, []));
      const [bad, good] = [await clientOf(KEY_A), await clientOf(KEY_A)];
      let session: Buffer | undefined;
      const open = [bad, good].map((files) => port.connect({ ...files, maxVersion }));
      open[0]!.on("session", (ticket) => (session = ticket));
      expect(await Promise.all(open.map(echoes))).toEqual([true, true]);
      await until("the session ticket", () => session);
      const resume = () => port.connect({ ...bad, maxVersion, session });
      const resumed = resume();
      expect(await echoes(resumed)).toBe(true);

      await port.poll(reportOf(2, [bad]));
      const fresh = [bad, good].map((files) => port.connect({ ...files, maxVersion }));
      const served = await Promise.all([...open, resumed, resume(), ...fresh].map(echoes));
      expect(served).toEqual([false, true, false, false, false, true]);
      const certificate = {
        name: "root",
        serial: new X509Certificate(bad.cert).serialNumber.toUpperCase(),
      };
      expect(port.events).toMatchObject([
        { reason: "closed", count: 2, certificate },
        { reason: "revoked", count: 1, certificate },
      ]);
    },
  );

  it("never goes back to the list of an older log, and follows a truncation", async () => {
    const client = await clientOf(KEY_A);
    const port = await startPort(reportOf(9, [client]));
    await port.poll(reportOf(8, []));
    expect(await echoes(port.connect(client))).toBe(false);
    await port.poll({ ...reportOf(7, []), logEnd: { term: 2, index: 8 } });
    expect(await echoes(port.connect(client))).toBe(true);
    expect(port.tls.report()?.revocationsAt).toEqual({ term: 2, index: 8 });
  });

  it("holds its first clients for the leader's list, and ignores that of its own node", async () => {
    const clients = [await clientOf(KEY_A), await clientOf(KEY_A)];
    const port = await startPort(reportOf(1, [], false));
    const sockets = clients.map((files) => port.connect(files));
    const served = Promise.all(sockets.map(echoes));
    await until("the clients are connected", () => sockets.every(({ authorized }) => authorized));
    await port.authenticated();
    await port.poll(reportOf(2, [clients[0]!]));
    expect(await served).toEqual([false, true]);
  });

  it("serves according to its own node if there is no leader", async () => {
    const port = await startPort(null);
    await port.poll(reportOf(1, [], false), LEADER_WAIT_MS);
    expect(await echoes(port.connect(await clientOf(KEY_A)))).toBe(true);
  });

  it("admits no client without a list", async () => {
    const port = await startPort(null);
    const socket = port.connect(await clientOf(KEY_A));
    const served = echoes(socket);
    await until("the client is connected", () => socket.authorized);
    await port.authenticated();
    await port.poll(null, MAX_HOLD_MS);
    expect(await served).toBe(false);
    expect(port.events).toMatchObject([{ reason: "unchecked" }]);
  });
});

describe("a serial number", () => {
  it("has check digits that reveal a wrong or a missing digit", async () => {
    const serial = parseSerial(new X509Certificate((await clientOf(KEY_A)).cert).serialNumber)!;
    const wrong = `${serial[0]}${serial[1] === "0" ? 1 : 0}${serial.slice(2)}`;
    expect([serial, wrong, serial.slice(1)].map(hasCheckDigits)).toEqual([true, false, false]);
  });

  it("is the same in all of OpenSSL's forms", () => {
    const forms = ["0A1B", "00:0a:1b", "0xa1b", "serial=0A1B", "app.crt", ""];
    expect(forms.map(parseSerial)).toEqual(["0A1B", "0A1B", "0A1B", "0A1B", null, null]);
  });
});

/** A program that runs a service which returns each message, or misbehaves as the message says. */

import { writeSync } from "node:fs";
import { serialize } from "node:v8";
import { systemClock } from "../../../src/base/os/clock.ts";
import { ParentLink, runService } from "../../../src/service/child.ts";
import { servingAt } from "../../../src/service/service.ts";

const parent = new ParentLink(
  { nodeId: 1, incarnation: null, clusterId: null, policy: { isDemo: false, isInsecure: false } },
  systemClock,
);
let status = servingAt("echo");

/** Writes to the socket of pipe-streams.ts, without the framing. */
const writeToPipe = (data: Uint8Array | string): number => writeSync(3, Buffer.from(data));

/** Writes a message to the pipe, without the checks of the type system. */
function sendRaw(message: unknown): void {
  const body = serialize(message);
  const header = Buffer.alloc(5);
  header.writeUInt32LE(body.length);
  writeToPipe(Buffer.concat([header, body]));
}

const USAGE = {
  ...{ dataBytes: 0, quotaBytes: 8e6, isRefusingWrites: false },
  ...{ keys: 0, leases: 0, watches: 0, memoryLimitBytes: 1e9 },
};
const reportStatus = (fields: object): void => sendRaw([0, "status", { ...status, ...fields }]);

/** The ways in which the service can break the rules of the pipe, by the message that causes it. */
const MISBEHAVIORS: Readonly<Record<string, () => unknown>> = {
  "a quota that is a bigint": () => reportStatus({ store: { ...USAGE, quotaBytes: 2n ** 70n } }),
  "a negative size": () => reportStatus({ store: { ...USAGE, dataBytes: -1 } }),
  "an unknown state": () => reportStatus({ state: "fine" }),
  "a problem that is not text": () => reportStatus({ problem: { text: "" } }),
  "statistics without a histogram": () => reportStatus({ requests: [{ api: "etcd" }] }),
  "no status": () => sendRaw([0, "status"]),
  "a node ID that is text": () => sendRaw([0, "restartNode", "1"]),
  "an unknown method": () => sendRaw([0, "constructor"]),
  "a message that is not a list": () => sendRaw(7),
  "a message that cannot be decoded": () => writeToPipe(Uint8Array.of(1, 0, 0, 0, 0, 255)),
  "stray text": () => writeToPipe("debugging output\n"),
  "a store message that its node rejects": () => parent.storePipe.send(Buffer.from("invalid")),
};

function handleMessage(message: Uint8Array): void {
  const text = Buffer.from(message).toString("latin1");
  if (Object.hasOwn(MISBEHAVIORS, text)) return void MISBEHAVIORS[text]!();
  if (text === "long problem") {
    status = { ...status, problem: "\u001b".repeat(1e6) };
    parent.reportStatus();
  }
  if (text === "long line") process.stderr.write(`${"x".repeat(1e6)}\nnext\n`);
  if (text === "exit") process.exit(3);
  if (text === "work") for (;;) parent.reportProgress();
  if (text === "waiting" || text === "loading") status = { ...status, state: text };
  parent.storePipe.send(message);
}

const service = {
  ended: new Promise(() => {}),
  status: () => status,
  handleMessage,
  close: async () => {},
};
await runService(service, parent, new AbortController().signal);
process.exit(0);

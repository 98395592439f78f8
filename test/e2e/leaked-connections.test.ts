/** Tests each port of a node that may open few files, while a client leaks connections to it. */

import { readdirSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { connect as connectTls } from "node:tls";
import { describe, expect, it, onTestFinished } from "vitest";
import { childPids } from "../bench/process-use.ts";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { checkInstalled } from "../support/programs.ts";
import { certify, writeCredentials } from "../support/service/certificates.ts";
import { freePort } from "../support/sockets.ts";

const skipReason = checkInstalled("prlimit", "util-linux");
if (skipReason !== null) console.warn(`skipped: leaked connections (${skipReason})`);

const LIMIT = 256;
const get = (path: string) => `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`;
const WATCH_BODY = '{"create_request":{"key":"YQ=="}}';
const WATCH = `POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${WATCH_BODY.length}\r\n\r\n${WATCH_BODY}`;
const FOLLOW = get("/log?follow=1&from=1");

/** Starts a node with one port. The word PORT in `flags` stands for its number. */
async function startNode(flags: string) {
  const [fixture, port] = [createFixture(), await freePort()];
  const issuer = await certify("root");
  const server = await certify("server", { issuer, hosts: ["127.0.0.1"] });
  const { cert, key, ca } = await certify("app", { issuer, hosts: [] });
  const files = Object.entries(writeCredentials(fixture.directory, server));
  const hasTls = flags.includes("0.0.0.0");
  const args = ["up", "--id", "1", "--size", "1", ...flags.replace("PORT", `${port}`).split(" ")];
  if (hasTls) {
    args.push(...files.map(([part, path]) => `--tls-${part}=${path}`));
    const keyFile = join(fixture.directory, "raft.key");
    await fixture.mustRun(["key", "new", "--key-file", keyFile]);
    fixture.env["RAFT_KEY_FILE"] = keyFile;
  }
  const node = fixture.start(args, { wrapper: ["prlimit", `--nofile=${LIMIT}`] });
  await node.ready();
  await fixture.mustRun(["send", "first"]);
  await fixture.runUntil(["status", "--check"], 0);
  const sockets: Socket[] = [];
  const closeAll = () => sockets.splice(0).forEach((socket) => socket.destroy());
  onTestFinished(closeAll);
  /** Opens a connection, and resolves with the start of the response, or "" if there is none. */
  const open = (request: string | null) =>
    new Promise<string>((resolve) => {
      const address = { host: "127.0.0.1", port };
      const isSecure = hasTls && request !== null;
      const socket = isSecure ? connectTls({ ...address, cert, key, ca }) : connect(address);
      sockets.push(socket);
      socket.on("error", () => {}).on("close", () => resolve(""));
      socket.on("data", (bytes) => resolve(String(bytes)));
      if (request === null) socket.on("connect", () => resolve(""));
      else socket.write(request);
    });
  const leak = async (request: string | null) => {
    for (let count = 0; count < LIMIT + 20; count++) await open(request);
  };
  const openFiles = () =>
    Math.max(...childPids(node.pid).map((pid) => readdirSync(`/proc/${pid}/fd`).length));
  return { fixture, open, leak, closeAll, openFiles };
}

describe.skipIf(skipReason !== null)("a port to which a client leaks connections", () => {
  it.each([
    ["--etcd PORT", "/version", WATCH],
    ["--etcd 0.0.0.0:PORT", "/version", WATCH],
    ["--http PORT", "/livez", FOLLOW],
    ["--http 0.0.0.0:PORT --http-tls", "/livez", FOLLOW],
  ])(
    "closes idle ones, and reports when it is full of streams (%s)",
    async (flags, path, stream) => {
      const { fixture, open, leak, closeAll, openFiles } = await startNode(flags);
      await leak(get(path));
      expect(await open(get(path))).toMatch(/^HTTP.1.1 200/);
      const warned = await fixture.runUntil(["status"], /needs attention[^]*idle/);
      expect(warned).toMatch(/^healthy/m);

      await leak(stream);
      if (flags.includes("0.0.0.0")) await leak(null);
      expect(openFiles()).toBeLessThan(LIMIT - 20);
      expect(await fixture.runUntil(["status", "--check"], 6)).toMatch(/refuses new[^]*ulimit -n/);
      closeAll();
      await fixture.runUntil(["status", "--check"], 0);
    },
  );

  it.each(["--http PORT", "--ui --ui-port PORT"])(
    "closes those that send nothing, and reports those that send half a request (%s)",
    async (flags) => {
      const { fixture, open, leak, closeAll, openFiles } = await startNode(flags);
      await leak(null);
      expect(await open(get("/none"))).toMatch(/^HTTP.1.1 404/);
      await fixture.runUntil(["status"], /^healthy[^]*has closed its idle connections/m);
      await until("the descriptors are free", () => openFiles() < LIMIT - 20);
      closeAll();
      for (let count = 0; count < LIMIT; count++) void open("GET / HTT");
      expect(await fixture.runUntil(["status", "--check"], 6)).toContain("refuses new clients");
      closeAll();
      await fixture.runUntil(["status", "--check"], 0);
    },
  );
});

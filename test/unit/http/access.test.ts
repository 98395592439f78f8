/** Who may ask the gateway, and for what. */

import { describe, expect, it } from "vitest";
import { formatAddresses } from "../../../src/cli/commands/http.ts";
import { checkAccess, namesThisMachine } from "../../../src/http/access.ts";

it.each([
  [null, true],
  ["127.0.0.1:8080", true],
  ["10.0.0.7", true],
  ["[::1]:8080", true],
  ["localhost:8080", true],
  ["lab-07", true],
  ["LAB-07.local:80", true],
  ["lab-07.example.org", true],
  ["evil.example", false],
  ["lab-07.evil.example:8080", false],
  ["127.0.0.1.evil.example", false],
  ["localhost.evil.example", false],
  ["", false],
])("a request for %j means this machine: %s", (host, expected) => {
  expect(namesThisMachine(host, "lab-07.example.org")).toBe(expected);
});

const LOOPBACK = "127.0.0.1";
const LAN = "10.0.0.9";

it.each([
  ["a program on this machine", LOOPBACK, "/log", "127.0.0.1:8080", null, false],
  ["a monitor elsewhere", LAN, "/metrics", "10.0.0.7:8080", null, false],
  ["a program elsewhere", LAN, "/log", "10.0.0.7:8080", null, true],
  ["a program elsewhere that pretends", LAN, "/metrics/../log", "127.0.0.1:8080", null, true],
  ["a monitor that has a name of its own for it", LAN, "/metrics", "node1.lan:8080", null, false],
  ["a page under a name that leads here", LOOPBACK, "/log", "evil.example:8080", null, true],
  ["a page from elsewhere", LOOPBACK, "/log", "127.0.0.1:8080", "https://evil.example", true],
  ["a page without an origin", LOOPBACK, "/log", "127.0.0.1:8080", "null", true],
  ["a page of another port", LOOPBACK, "/log", "127.0.0.1:8080", "http://127.0.0.1:3000", true],
  ["a page of its own", LOOPBACK, "/log", "127.0.0.1:8080", "http://127.0.0.1:8080", false],
])("%s: refused %5$s", (_, remoteHost, path, host, origin, isRejected) => {
  const headers = new Headers({ host, ...(origin !== null && { origin }) });
  const rejection = checkAccess(path, headers, remoteHost, { token: null, hostname: "lab-07" });
  expect(rejection !== null).toBe(isRejected);
});

describe("checkAccess", () => {
  it.each([
    [{ "x-forwarded-for": "127.0.0.1" }, null],
    [{ forwarded: 'for="[::1]:4711";proto=http, for=127.0.0.1' }, null],
    [{ "x-forwarded-for": "127.0.0.1, 10.0.0.9" }, 403],
    [{ "x-forwarded-for": "::10" }, 403],
    [{ "x-real-ip": "10.0.0.9" }, 403],
    [{ forwarded: "proto=http;For=10.0.0.9" }, 403],
  ])("without a token, treats %j from a local proxy as %s", (headers, status) => {
    const policy = { token: null, hostname: "lab-07" };
    expect(checkAccess("/log", new Headers(headers), LOOPBACK, policy)?.status ?? null).toBe(
      status,
    );
  });

  it("does not believe a remote client that claims to be local", () => {
    const headers = new Headers({ "x-forwarded-for": LOOPBACK });
    expect(checkAccess("/log", headers, LAN, { token: null, hostname: "a" })?.status).toBe(403);
  });

  it.each([
    ["Bearer s3cret", null],
    ["bearer  s3cret", null],
    ["", 'Bearer realm="raft"'],
    ["Basic s3cret", 'Bearer realm="raft"'],
    ["Bearer S3CRET", 'Bearer realm="raft", error="invalid_token"'],
    ["Bearer s3cre", 'Bearer realm="raft", error="invalid_token"'],
  ])("with a token, responds to %j with the challenge %s", (authorization, challenge) => {
    const headers = new Headers({ authorization, host: "raft.example.org" });
    for (const remoteHost of [LOOPBACK, LAN]) {
      const problem = checkAccess("/log", headers, remoteHost, {
        token: "s3cret",
        hostname: "lab-07",
      });
      expect(problem?.response().headers.get("www-authenticate") ?? null).toBe(challenge);
    }
  });
});

describe("formatAddresses", () => {
  it.each([
    [LOOPBACK, false, [`${LOOPBACK}:80/log`]],
    [LAN, false, [`${LAN}:80/metrics`]],
    [LAN, true, [`${LAN}:80/log`]],
    ["0.0.0.0", false, [`${LOOPBACK}:80/log`, `${LAN}:80/metrics`]],
    ["0.0.0.0", true, [`${LOOPBACK}:80/log`, `${LAN}:80/log`]],
  ])("names only URLs that work on %s (token: %s)", (host, hasToken, urls) => {
    const lines = formatAddresses("the log", { host, port: 80 }, hasToken, [LAN, LOOPBACK]);
    expect(lines.join("\n").match(/(?<=http:\/\/)\S+/g)).toEqual(urls);
  });
});

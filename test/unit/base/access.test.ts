/** The specification of who gets in: one table for all ports. */

import { describe, expect, it } from "vitest";
import {
  type AccessPolicy,
  findRefusal,
  needsConsent,
  type Operation,
  type Refusal,
  type Sender,
} from "../../../src/base/access.ts";

const DEFAULT: AccessPolicy = { hasKey: false, isInsecure: false, isDemo: false };
const POLICIES = {
  default: DEFAULT,
  "--insecure": { ...DEFAULT, isInsecure: true },
  demo: { ...DEFAULT, isDemo: true },
  "demo --insecure": { ...DEFAULT, isDemo: true, isInsecure: true },
  key: { ...DEFAULT, hasKey: true },
  "key --insecure": { ...DEFAULT, hasKey: true, isInsecure: true },
} satisfies Record<string, AccessPolicy>;

const LOCAL: Sender = { credential: "none", isOnMemberMachine: true, user: "other" };
const REMOTE: Sender = { credential: "none", isOnMemberMachine: false, user: "unknown" };
const SENDERS = {
  "the node's user": { ...LOCAL, user: "owner" },
  "a reader of the key": { ...LOCAL, user: "key reader" },
  "another local user": LOCAL,
  "an unknown account": { ...LOCAL, user: "unknown" },
  "an unidentified client": { ...LOCAL, user: "unidentified" },
  "another machine": REMOTE,
  "a client key": { ...REMOTE, credential: "client key" },
  "a local client key": { ...LOCAL, credential: "client key" },
  "the cluster key": { ...REMOTE, credential: "cluster key" },
} satisfies Record<string, Sender>;

/** The operations, of which a sender may always perform a prefix. */
const OPERATIONS: readonly Operation[] = ["monitor", "append", "data", "admin"];

/** Each row has the last operation that is allowed, and the refusal of the others. */
const TABLE: readonly [keyof typeof POLICIES, keyof typeof SENDERS, Operation, Refusal | null][] = [
  ["default", "the node's user", "admin", null],
  ["default", "another local user", "admin", null],
  ["default", "an unknown account", "admin", null],
  ["default", "another machine", "append", "foreign machine"],
  ["default", "the cluster key", "admin", null],
  ["default", "a client key", "data", "needs cluster key"],
  ["default", "a local client key", "admin", null],
  ["demo", "a local client key", "data", "needs cluster key"],
  ["key", "a local client key", "data", "needs cluster key"],
  ["--insecure", "another machine", "data", "foreign machine"],
  ["demo", "the node's user", "admin", null],
  ["demo", "an unknown account", "admin", null],
  ["demo", "another local user", "monitor", "foreign demo"],
  ["demo", "an unidentified client", "monitor", "unidentified user"],
  ["demo --insecure", "an unidentified client", "admin", null],
  ["key", "an unidentified client", "monitor", "needs credential"],
  ["demo --insecure", "another local user", "admin", null],
  ["key", "the cluster key", "admin", null],
  ["key", "a client key", "data", "needs cluster key"],
  ["key", "the node's user", "admin", null],
  ["key", "a reader of the key", "admin", null],
  ["key", "an unknown account", "admin", null],
  ["key", "another local user", "monitor", "needs credential"],
  ["key --insecure", "another local user", "monitor", "needs credential"],
];

describe("findRefusal", () => {
  it.each(TABLE)("under %s, lets %s go as far as %s", (policy, sender, last, refusal) => {
    const actual = OPERATIONS.map((each) => findRefusal(POLICIES[policy], SENDERS[sender], each));
    expect(actual).toEqual(
      OPERATIONS.map((_, i) => (i > OPERATIONS.indexOf(last) ? refusal : null)),
    );
  });
});

describe("needsConsent", () => {
  it.each([
    ["one account on all machines", false, "ana", ["ana", "ana"], false],
    ["one account in different letter case", false, "Ana", ["ana", "ANA"], false],
    ["a node without peers", false, "ana", [], false],
    ["another account", false, "ana", ["ana", "dan"], true],
    ["a peer under sudo", false, "ana", ["ana", "root"], true],
    ["a peer whose account has no name", false, "ana", ["ana", ""], false],
    ["another account beside one without a name", false, "ana", ["", "dan"], true],
    ["a node whose account has no name", false, "", ["ana", "dan"], false],
    ["a name, a key or peers", true, "ana", ["ben", "dan"], false],
  ])("decides on %s", (_, isIdentified, account, peerAccounts, expected) => {
    expect(needsConsent({ isIdentified, account }, peerAccounts)).toBe(expected);
  });
});

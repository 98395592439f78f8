/**
 * Pins the exact text of the formats that use JSON, with every optional field present. Other
 * releases read and write the same text, so never change an expected string in this file.
 */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { pack } from "../../../src/base/msgpack.ts";
import { decodeResponse, encodeResponse } from "../../../src/formats/request-codec.ts";
import type { NodeReport } from "../../../src/formats/status-report.ts";
import type { Identity } from "../../../src/storage/directory/identity-file.ts";
import { readIdentity, writeIdentity } from "../../../src/storage/directory/identity.ts";
import { acquireLock, lockHolder } from "../../../src/storage/directory/lock.ts";
import { readManifest, writeManifest } from "../../../src/storage/recovery/manifest.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";

const id = (digit: string): string => digit.repeat(32);
const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

function readText(disk: FakeDisk, name: string): string {
  const file = disk.open(name, false);
  return new TextDecoder().decode(file.readSync(0, file.size()));
}

function diskWith(name: string, text: string): FakeDisk {
  const disk = new FakeDisk();
  disk.open(name, true).writeSync(0, utf8(text));
  return disk;
}

const IDENTITY: Identity = {
  cluster: "test",
  id: 2,
  incarnation: id("2"),
  logIncarnation: id("3"),
  bootCount: 4,
  bootstrapRecord: {
    cluster: "test",
    initialMembers: [{ id: 2, incarnation: id("2") }],
    predecessor: {
      clusterId: id("a"),
      firstIndex: 1,
      index: 12,
      term: 3,
      checksum: 4_275_878_552,
      gapEnd: 1e9,
      clockMs: null,
      earlierGaps: [{ from: 6, to: 9 }],
    },
  },
  createdAtMs: 1_700_000_000_000,
  member: true,
  successors: [{ clusterId: id("d"), resumed: true }],
  successorMembers: [{ id: 1, incarnation: id("1"), clusterId: id("d"), userHost: "ana@lab-07" }],
  addresses: { "1": "10.0.0.7:7401" },
  port: 7402,
  requiresKey: true,
  acceptedKeys: undefined,
  isLocal: undefined,
  contacts: undefined,
  lastUsedMs: 1_700_000_000_001,
};

const IDENTITY_TEXT = [
  '{"format":2000001,"file":"1:1","identity":{"cluster":"test","id":2,',
  '"incarnation":"22222222222222222222222222222222",',
  '"logIncarnation":"33333333333333333333333333333333","bootCount":4,',
  '"bootstrapRecord":{"cluster":"test","initialMembers":[{"id":2,',
  '"incarnation":"22222222222222222222222222222222"}],',
  '"predecessor":{"clusterId":"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa","firstIndex":1,',
  '"index":12,"term":3,"checksum":4275878552,"gapEnd":1000000000,"clockMs":null,',
  '"earlierGaps":[{"from":6,"to":9}]}},"createdAtMs":1700000000000,"member":true,',
  '"successors":[{"clusterId":"dddddddddddddddddddddddddddddddd","resumed":true}],',
  '"successorMembers":[{"id":1,"incarnation":"11111111111111111111111111111111",',
  '"clusterId":"dddddddddddddddddddddddddddddddd","userHost":"ana@lab-07"',
  '}],"addresses":{"1":"10.0.0.7:7401"},"port":7402,',
  '"requiresKey":true,"lastUsedMs":1700000000001}}\nc2f98ea6\n',
].join("");

describe("the identity file", () => {
  it("is written as the exact JSON text that other releases expect", () => {
    const disk = new FakeDisk();
    writeIdentity(disk, IDENTITY);
    expect(readText(disk, "identity")).toBe(IDENTITY_TEXT);
  });

  it("is read from the JSON text that other releases write", () => {
    const disk = diskWith("identity", IDENTITY_TEXT);
    expect(readIdentity(disk)).toEqual({ ok: true, identity: IDENTITY, isCopy: false });
  });
});

const REPORT: NodeReport = {
  cluster: "test",
  auth: "none",
  keys: undefined,
  clusterId: id("c"),
  createdAtMs: 1_700_000_000_000,
  predecessor: {
    clusterId: id("a"),
    firstIndex: 1,
    index: 12,
    term: 3,
    checksum: 4_275_878_552,
    gapEnd: 1e9,
    clockMs: null,
    earlierGaps: [{ from: 6, to: 9 }],
  },
  predecessorVoters: 3,
  id: 1,
  incarnation: id("1"),
  bootId: id("b"),
  version: "1.0.0",
  state: "non-member",
  role: "pre-candidate",
  term: 7,
  votedFor: 1,
  leader: 2,
  leaderSinceMs: 12,
  firstIndex: 4,
  firstRetainedIndex: 1,
  lastTrimmedClientIndex: 0,
  lastIndex: 42,
  lastTerm: 6,
  commitIndex: 41,
  retention: { index: 9, policy: { bytes: 30_000, ageMs: 60_000 } },
  configuration: { index: 3, members: [{ id: 2, incarnation: id("2"), role: "joining" }] },
  initialVoters: [1, 2, 3],
  syncMs: 0.4,
  longestPauseMs: 13,
  electionTimeout: undefined,
  address: { host: "10.0.0.1", port: 7401 },
  userHost: "ana@lab-07",
  uptimeMs: 12_000,
  executable: "./raft",
  votingDisabledReason: "the log is corrupt",
  lostData: true,
  networkDisk: false,
  acceptsEntries: true,
  defaultLimitBytes: undefined,
  disk: {
    freeBytes: 200,
    diskBytes: 250,
    logBytes: 47,
    fullInMs: 90_000,
    scrubbedMs: 5,
    store: undefined,
  },
  dataDir: "data/1",
  dataPath: "/home/ana/data/1",
  awaitedSuccessor: id("d"),
  absentMemberId: undefined,
  exclusion: undefined,
  warnings: [{ type: "stalled", text: "the disk is slow" }],
  peers: [
    {
      id: 2,
      incarnation: id("2"),
      userHost: "bia@lab-08",
      address: { host: "10.0.0.2", port: 7402 },
      rttMs: 0.2,
      lastContactMs: 14,
      lastContactWallMs: 1_700_000_000_002,
      stopped: true,
      matchIndex: 40,
      term: 7,
      member: true,
      successor: { clusterId: id("d"), userHost: "bia@lab-08" },
    },
  ],
  health: {
    writePendingMs: 15,
    diverged: false,
    superseded: true,
    corrupt: true,
    corruptHeader: false,
    intactFrom: 30,
    stalledPeers: [{ id: 2, stalledMs: 16 }],
    format: 2_000_001,
  },
  storeState: undefined,
  lastClientIndex: undefined,
  commitLatency: undefined,
  clock: undefined,
  lastBackup: undefined,
  services: undefined,
  isInLocalCluster: undefined,
  isInsecure: undefined,
};

const REPORT_TEXT = [
  '{"cluster":"test","auth":"none","clusterId":"cccccccccccccccccccccccccccccccc",',
  '"createdAtMs":1700000000000,"predecessor":{"clusterId":"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",',
  '"firstIndex":1,"index":12,"term":3,"checksum":4275878552,"gapEnd":1000000000,"clockMs":null,',
  '"earlierGaps":[{"from":6,"to":9}]},"predecessorVoters":3,"id":1,',
  '"incarnation":"11111111111111111111111111111111",',
  '"bootId":"bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb","version":"1.0.0","state":"non-member",',
  '"role":"pre-candidate","term":7,"votedFor":1,"leader":2,"leaderSinceMs":12,"firstIndex":4,',
  '"firstRetainedIndex":1,"lastTrimmedClientIndex":0,',
  '"lastIndex":42,"lastTerm":6,"commitIndex":41,"retention":{"index":9,"policy":{"bytes":30000,',
  '"ageMs":60000}},"configuration":{"index":3,"members":[{"id":2,',
  '"incarnation":"22222222222222222222222222222222","role":"joining"}]},"initialVoters":[1,2,3],',
  '"syncMs":0.4,"longestPauseMs":13,"address":{"host":"10.0.0.1","port":7401},',
  '"userHost":"ana@lab-07","uptimeMs":12000,"executable":"./raft",',
  '"votingDisabledReason":"the log is corrupt",',
  '"lostData":true,"networkDisk":false,"acceptsEntries":true,"disk":{"freeBytes":200,',
  '"diskBytes":250,"logBytes":47,"fullInMs":90000,"scrubbedMs":5},"dataDir":"data/1",',
  '"dataPath":"/home/ana/data/1","awaitedSuccessor":"dddddddddddddddddddddddddddddddd",',
  '"warnings":[{"type":"stalled","text":"the disk is slow"}],"peers":[{"id":2,',
  '"incarnation":"22222222222222222222222222222222","userHost":"bia@lab-08",',
  '"address":{"host":"10.0.0.2","port":7402},"rttMs":0.2,"lastContactMs":14,',
  '"lastContactWallMs":1700000000002,"stopped":true,"matchIndex":40,"term":7,',
  '"member":true,"successor":{"clusterId":"dddddddddddddddddddddddddddddddd",',
  '"userHost":"bia@lab-08"}}],"health":{"writePendingMs":15,',
  '"diverged":false,"superseded":true,"corrupt":true,"corruptHeader":false,"intactFrom":30,',
  '"stalledPeers":[{"id":2,"stalledMs":16}],"format":2000001}}',
].join("");

describe("the status report", () => {
  const STATUS_CODE = 3;
  const encoded = pack([STATUS_CODE, utf8(REPORT_TEXT)]);

  it("is encoded as the exact JSON text that other releases expect", () => {
    expect(encodeResponse({ type: "status", report: REPORT })).toEqual(encoded);
  });

  it("is decoded from the JSON text that other releases send", () => {
    expect(decodeResponse(encoded)).toEqual({ type: "status", report: REPORT });
  });

  it("ends with the state of the store and the last client entry", () => {
    const storeState = { firstCommandIndex: 5, firstRevision: 1, clear: null, snapshot: null };
    const text = [
      REPORT_TEXT.slice(0, -1),
      ',"storeState":{"firstCommandIndex":5,"firstRevision":1,"clear":null,"snapshot":null},',
      '"lastClientIndex":3}',
    ].join("");
    const report = { ...REPORT, storeState, lastClientIndex: 3 };
    const response = { type: "status", report } as const;
    expect(encodeResponse(response)).toEqual(pack([STATUS_CODE, utf8(text)]));
    expect(decodeResponse(pack([STATUS_CODE, utf8(text)]))).toEqual(response);
  });
});

describe("the file lock.holder, which names the process that uses a data directory", () => {
  const holder = {
    user: "ana",
    host: "lab-07",
    pid: 4711,
    address: "10.0.0.7:7401",
    machineBootId: "other-boot",
    sinceMs: 1_700_000_000_000,
    node: { bootId: "ab".repeat(16), otherHosts: ["10.0.1.7"] },
  };
  const text = [
    '{"user":"ana","host":"lab-07","pid":4711,"address":"10.0.0.7:7401",',
    '"machineBootId":"other-boot","sinceMs":1700000000000,',
    `"node":{"bootId":"${"ab".repeat(16)}","otherHosts":["10.0.1.7"]}}\n`,
  ].join("");

  it("is written and read in the JSON format that other releases use", () => {
    const directory = temporaryDirectory("json-formats");
    const path = join(directory, "lock.holder");
    const acquired = acquireLock(directory, holder);
    if (!acquired.ok) throw new Error("the directory is already locked");
    expect(readFileSync(path, "utf8")).toBe(text);

    writeFileSync(path, text.replace("ana", "bia"));
    // The PID is null because the holder's boot ID belongs to another machine.
    expect(lockHolder(directory)).toEqual({ holder: { ...holder, user: "bia", pid: null } });
    acquired.lock.release();
  });
});

describe("the metadata of a backup", () => {
  it("is one line of JSON in a file called manifest.json", () => {
    const manifest = {
      cluster: "test",
      requiresKey: true,
      lastIndex: 12,
      gaps: [{ from: 3, to: 9 }],
    };
    const text =
      '{"cluster":"test","requiresKey":true,"lastIndex":12,"gaps":[{"from":3,"to":9}]}\n';
    const disk = new FakeDisk();
    writeManifest(disk, manifest);
    expect(readText(disk, "manifest.json")).toBe(text);
    expect(readManifest(diskWith("manifest.json", text))).toEqual(manifest);
    expect(readManifest(diskWith("manifest.json", text.slice(0, 20)))).toBeNull();
  });
});

/**
 * Compares whole files, and the values that are derived from keys and names, with
 * `golden-files.txt`. They are frozen, so add an entry for a new form, and never change one.
 * The single messages and structures are in ../transport/golden.test.ts.
 */

import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { formatRequestId, parseRequestId } from "../../../src/client/request-id.ts";
import { encodeSnapshot } from "../../../src/kv/store/snapshot.ts";
import { BlockReader, type SnapshotBlock } from "../../../src/kv/store/snapshot-blocks.ts";
import type { Disk } from "../../../src/base/os/disk.ts";
import { clusterIdOf } from "../../../src/formats/cluster-id.ts";
import { encodeRecords, IMPORT_STEP } from "../../../src/formats/kv/import.ts";
import { Authority } from "../../../src/service/tls/authority.ts";
import { formatLimitsUri, parseLimits } from "../../../src/service/tls/limits.ts";
import { createSerial, summarizeCertificate } from "../../../src/service/tls/serials.ts";
import { STORED_COMMIT_FILE } from "../../../src/storage/directory/files.ts";
import { StoredCommit } from "../../../src/storage/directory/stored-commit.ts";
import { BackupWriter } from "../../../src/storage/recovery/backup.ts";
import { writeManifest } from "../../../src/storage/recovery/manifest.ts";
import { OfflineLog } from "../../../src/storage/offline/offline-log.ts";
import { verifyDisk } from "../../../src/storage/offline/verify.ts";
import { formatKeyFile, parseKeyFile } from "../../../src/network/transport/key-file.ts";
import {
  type ClusterKey,
  keyFromSecret,
  toClientKey,
  unauthenticatedKey,
  withPreviousKey,
} from "../../../src/network/transport/key.ts";
import { bytes, StoreFixture } from "../../support/etcd/store-fixture.ts";
import { bootstrapRecord } from "../../support/fuzz/sample-frames.ts";
import { readDocument } from "../../support/guides.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";
import {
  appendAndFlush,
  BOOTSTRAP_RECORD,
  contentsOf,
  createMemberLogFixture,
  readWithSeek,
  SMALL_LIMITS,
  textsIn,
} from "../../support/storage/log-fixture.ts";

const GOLDEN = `${import.meta.dirname}/golden-files.txt`;

interface Sample {
  /** The label of the sample in `golden-files.txt`. */
  readonly name: string;
  /** Returns the text that this release writes. It has no empty line. */
  readonly write: () => string | Promise<string>;
  /** Asserts that this release understands the recorded text. Omitted for a derived value. */
  readonly check?: (recorded: string) => void;
}

/** Formats bytes as hexadecimal, with a long run of zeros as its length, such as "(4036)". */
function toText(content: Uint8Array): string {
  const hex = Buffer.from(content).toString("hex");
  return hex.replace(/(0{128}(?:00)*)|../g, (byte, run) => (run ? `(${run.length / 2})` : byte));
}

function fromText(text: string): Uint8Array {
  const hex = text.replace(/\((\d+)\)/g, (_, count) => "00".repeat(Number(count)));
  return new Uint8Array(Buffer.from(hex, "hex"));
}

/** Entries that need more than one segment. Zeros keep the golden file short. */
const ENTRIES = ["first", ...Array.from({ length: 3 }, () => "\0".repeat(7_000)), "last"];

async function createDirectories(): Promise<Record<"data directory" | "backup", Disk>> {
  const { disk, log, hardStateFile } = createMemberLogFixture();
  for (const entry of ENTRIES) await appendAndFlush(log, 1, [entry]);
  const backup = new FakeDisk();
  const writer = BackupWriter.open(backup, BOOTSTRAP_RECORD) as BackupWriter;
  while (writer.lastIndex < log.lastIndex) writer.add(readWithSeek(log, writer.lastIndex + 1)!);
  writer.close();
  const { cluster } = BOOTSTRAP_RECORD;
  writeManifest(backup, { cluster, requiresKey: true, lastIndex: log.lastIndex, gaps: [] });
  // Each tick writes the copy of one header.
  for (const _ of ENTRIES) log.headerScrubber.tick(0);
  log.close();
  hardStateFile.close();
  return { "data directory": disk, backup };
}

function directorySample(name: "data directory" | "backup"): Sample {
  return {
    name,
    async write() {
      const disk = (await createDirectories())[name];
      const files = disk.list().toSorted();
      return files.map((file) => `${file} ${toText(contentsOf(disk, file))}`).join("\n");
    },
    check(recorded) {
      const disk = new FakeDisk();
      for (const [file, text] of recorded.split("\n").map((line) => line.split(" ")))
        disk.open(file!, true).writeSync(0, fromText(text!));
      expect(verifyDisk(disk, SMALL_LIMITS)).toMatchObject({
        ok: true,
        isBackup: name === "backup",
      });
      const log = OfflineLog.open(disk, undefined, SMALL_LIMITS)!;
      const entries = ENTRIES.flatMap((_, i) => textsIn(log.read(i + 1, 1).bytes));
      expect(entries).toEqual(ENTRIES);
    },
  };
}

const secret = new Uint8Array(32).fill(1);
const key = keyFromSecret("g4", "key", secret);
const nextKey = keyFromSecret("g4", "key", new Uint8Array(32).fill(2));

function keyFileSample(name: string, value: ClusterKey): Sample {
  return {
    name,
    write: () => formatKeyFile(value),
    check: (recorded) => expect(parseKeyFile(recorded)).toEqual({ ok: true, key: value }),
  };
}

const limits = { prefixes: ["/shop/", "a b&\xff"], isReadOnly: true };
const position = { clientId: "c1".repeat(8).padEnd(32, "0"), firstSequence: 70_000 };

/** Returns a store that has a member, a lease, a key and an import in progress. */
function createFullStore(): StoreFixture {
  const fixture = new StoreFixture();
  const names = { name: "n", version: "v", loopbackId: "l", incarnation: "i" };
  fixture.apply({ type: "register", member: { id: 7n, clientUrls: ["u"], ...names } });
  fixture.apply({ type: "grant", id: 7n, ttl: 5 });
  fixture.put("a", "1", { lease: 7n });
  fixture.delete("a");
  fixture.apply({ type: "revoke", id: 7n });
  fixture.apply({ type: "grant", id: 8n, ttl: 5 });
  const version = { createRevision: 2, modRevision: 2, version: 1, lease: 0n };
  const [data] = encodeRecords([{ key: bytes("b"), value: bytes("2"), ...version }]);
  const request = { id: 9, sequence: 0, revision: 9, compactRevision: -1, data: bytes("") };
  fixture.apply({ type: "import", request: { ...request, step: IMPORT_STEP.begin } });
  fixture.apply({ type: "import", request: { ...request, step: IMPORT_STEP.chunk, data: data! } });
  return fixture;
}

/** Every kind of block. A new kind is a type error here. */
const BLOCK_KINDS: Record<SnapshotBlock[0], true> = {
  ...{ header: true, leases: true, records: true, import: true, end: true },
};

const samples: readonly Sample[] = [
  directorySample("data directory"),
  directorySample("backup"),
  keyFileSample("cluster key file", key),
  keyFileSample("client key file", toClientKey(key)),
  keyFileSample("key file in a rotation", withPreviousKey(nextKey, key)),
  keyFileSample("key file of a first key", withPreviousKey(key, unauthenticatedKey("g4"))),
  {
    name: "client key of a cluster without a key file",
    write: () => toText(unauthenticatedKey("g4").client),
  },
  {
    name: "certificate authority: name, public key, and issuer in a revocation",
    async write() {
      const { ca, cert } = await (await Authority.derive(secret)).issueClient("app", 2e12, null);
      const { subject, publicKey } = new X509Certificate(ca);
      const { issuer } = summarizeCertificate(new X509Certificate(cert));
      return `${subject}\n${toText(publicKey.export({ type: "spki", format: "der" }))}\n${issuer}`;
    },
  },
  {
    name: "serial number with check digits",
    write: () => createSerial((count) => new Uint8Array(count).fill(0xab)),
  },
  {
    name: "limits of a certificate",
    write: () => formatLimitsUri(limits),
    check: (recorded) => expect(parseLimits(`URI:${recorded}`)).toEqual(limits),
  },
  { name: "cluster ID of a successor", write: () => clusterIdOf(bootstrapRecord) },
  {
    name: "generated request ID",
    write: () => formatRequestId({ ...position, sessionStartIndex: 500 }),
    check: (id) => expect(parseRequestId(id)).toEqual({ ...position, sessionStartIndex: 500 }),
  },
  {
    name: 'client ID of the request ID "order 66"',
    write: () => parseRequestId("order 66").clientId,
  },
  {
    name: "snapshot of the store",
    write: () => toText(Buffer.concat([...encodeSnapshot(createFullStore().store.contents())])),
    check(recorded) {
      const blocks = [...new BlockReader().read(fromText(recorded))];
      expect(new Set(blocks.map(([kind]) => kind))).toEqual(new Set(Object.keys(BLOCK_KINDS)));
      const fixture = new StoreFixture();
      fixture.restore(blocks);
      expect(fixture.list({ revision: 2 })).toEqual(["a=1"]);
      expect(fixture.snapshot()).toEqual(createFullStore().snapshot());
    },
  },
  {
    name: "stored commit index",
    write() {
      const { disk } = createMemberLogFixture();
      new StoredCommit(disk).update({ index: 70_000, term: 3 }, { lastIndex: 70_000, lastTerm: 3 });
      return toText(contentsOf(disk, STORED_COMMIT_FILE));
    },
    check(recorded) {
      const { disk } = createMemberLogFixture();
      disk.open(STORED_COMMIT_FILE, true).writeSync(0, fromText(recorded));
      expect(new StoredCommit(disk).lostUpTo({ lastIndex: 1, lastTerm: 3 })).toBe(70_000);
    },
  },
];

describe("files and derived values", () => {
  it("are written as in golden-files.txt", async () => {
    const entries: string[] = [];
    for (const { name, write } of samples) entries.push(`${name}\n${(await write()).trimEnd()}\n`);
    await expect(entries.join("\n")).toMatchFileSnapshot(GOLDEN);
  });

  it("include every file of a data directory that FORMAT.md lists", async () => {
    const table = /^\| Name \| Contents [^]*?\n\n/m.exec(readDocument("src/storage/FORMAT.md"))![0];
    const lasting = table.split("\n").filter((row) => !/\| (Temporary|An empty)/.test(row));
    const specified = lasting.flatMap((row) => /^\| `(.+?)`/.exec(row)?.[1] ?? []);
    const recorded = (await createDirectories())["data directory"].list();
    // The bytes of these are in a sample of their own, in ../transport/golden.txt and in
    // json-formats.test.ts.
    const others = [STORED_COMMIT_FILE, "corruption", "lock.holder"];
    const kindsOf = (names: readonly string[]) =>
      new Set(names.map((name) => name.replace(/\d+/, "N")));
    expect(kindsOf([...recorded, ...others])).toEqual(kindsOf(specified));
  });

  it.each(samples.filter(({ check }) => check !== undefined))(
    "are read from golden-files.txt: $name",
    ({ name, check }) => {
      const entries = readFileSync(GOLDEN, "utf8").trimEnd().split("\n\n");
      check!(entries.find((entry) => entry.startsWith(`${name}\n`))!.slice(name.length + 1));
    },
  );
});

/** Tests that every text file gives the same result in each form in which people save it. */

import { X509Certificate } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { systemClock } from "../../../../src/base/os/clock.ts";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import { readRevocationTarget } from "../../../../src/keys/commands/revocation-target.ts";
import { keyCommand } from "../../../../src/keys/commands/key.ts";
import { replaceKeyFile } from "../../../../src/keys/commands/key-rotation.ts";
import { readTokenFile } from "../../../../src/cli/host/token-file.ts";
import { KeyWatcher } from "../../../../src/cli/up/key-watcher.ts";
import { withEnvFile } from "../../../../src/client/lookup/env-file.ts";
import { findKey } from "../../../../src/client/lookup/key-file.ts";
import { formatKeyFile, parseKeyFile } from "../../../../src/network/transport/key-file.ts";
import { toClientKey, withPreviousKey } from "../../../../src/network/transport/key.ts";
import { fileCredentials, parseCertificates } from "../../../../src/service/tls/files.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { runCommand } from "../../../support/cli/run-command.ts";
import { clientOf, KEY_A, KEY_B, serverOf } from "../../../support/service/certificates.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

type Encode = (text: string) => Buffer;

const withCrlf = (text: string): string => text.replaceAll("\n", "\r\n");
const utf8: Encode = (text) => Buffer.from(text);
const utf16: Encode = (text) => Buffer.from(`\uFEFF${withCrlf(text)}`, "utf16le");

function createMachine(encode: Encode) {
  const directory = temporaryDirectory("saved");
  const machine = fakeHost({
    executableDirectory: directory,
    workingDirectory: directory,
    homeDirectory: () => directory,
  });
  const save = (name: string, text: string, toBytes = encode): string => {
    writeFileSync(join(directory, name), toBytes(text), { mode: 0o600 });
    return join(directory, name);
  };
  return { machine, save };
}

describe.each<[string, Encode]>([
  ["UTF-8 with a byte order mark and CRLF", (text) => Buffer.from(`\uFEFF${withCrlf(text)}`)],
  ["UTF-8 with CR", (text) => Buffer.from(text.replaceAll("\n", "\r"))],
  ["UTF-16LE", utf16],
  ["UTF-16BE", (text) => utf16(text).swap16()],
])("a file in %s", (_, encode) => {
  it("works as raft.env", () => {
    const { machine, save } = createMachine(encode);
    save("raft.env", "# ours\nRAFT_CLUSTER=g4\nRAFT_DATA_DIR=/josé\n");
    expect(withEnvFile(machine).environment).toEqual({
      RAFT_CLUSTER: "g4",
      RAFT_DATA_DIR: "/josé",
    });
  });

  it("works as a key", () => {
    const { machine, save } = createMachine(encode);
    save("raft.key", formatKeyFile(KEY_A));
    expect(findKey(null, machine)?.key).toEqual(KEY_A);
  });

  it("works as the next key of a running node", async () => {
    const { machine, save } = createMachine(encode);
    const rotated = withPreviousKey(KEY_B, KEY_A);
    const path = save("raft.key", formatKeyFile(rotated));
    const watcher = new KeyWatcher(KEY_A, path, { machine, clock: systemClock }, {});
    expect(await watcher.check()).toEqual(rotated);
  });

  it("can be replaced by a rotation", () => {
    const path = createMachine(encode).save("raft.key", formatKeyFile(KEY_A));
    replaceKeyFile(path, KEY_B, true);
    expect(readFileSync(path, "utf8")).toBe(formatKeyFile(KEY_B));
  });

  it("is recognized as an existing client key", async () => {
    const { machine, save } = createMachine(encode);
    save("raft.key", formatKeyFile(KEY_A), utf8);
    save("client.key", formatKeyFile(toClientKey(KEY_A)));
    const context = fakeCommandContext(machine, ["key", "client"], []);
    expect(await runCommand(keyCommand, { _: ["client"] }, context)).toBe(0);
  });

  it("is recognized as an existing ca.crt", async () => {
    const { machine, save } = createMachine(encode);
    save("raft.key", formatKeyFile(KEY_A), utf8);
    save("ca.crt", (await serverOf(KEY_A)).ca);
    const context = fakeCommandContext(machine, ["key", "cert", "app", "--all-keys"], []);
    expect(await runCommand(keyCommand, { _: ["cert", "app"], "all-keys": true }, context)).toBe(0);
  });

  it("works as a token", () => {
    const { machine, save } = createMachine(encode);
    const args = new ArgumentReader({ "http-token-file": save("token", "secret\n") }, {});
    expect(readTokenFile(args, machine)?.token).toBe("secret");
  });

  it("works as the certificate, key and CA of a port", async () => {
    const { save } = createMachine(encode);
    const { cert, key, ca } = await serverOf(KEY_A);
    const paths = { cert: save("cert", cert), key: save("key", key), ca: save("ca", ca) };
    expect(fileCredentials(paths)()).toEqual({ cert, key, ca });
  });

  it("works as a certificate to revoke", async () => {
    const { machine, save } = createMachine(encode);
    const { cert } = await clientOf(KEY_A);
    const { issuerName } = readRevocationTarget(save("app.crt", cert), machine);
    expect(issuerName).toBe(new X509Certificate(cert).issuer);
  });
});

describe("PEM files that were joined with their byte order marks", () => {
  it("lose no certificate", async () => {
    const { save } = createMachine(utf8);
    const [first, second] = [await serverOf(KEY_A), await serverOf(KEY_B)];
    const ca = save("ca", `\uFEFF${first.ca}\uFEFF${second.ca}`);
    const read = fileCredentials({ cert: save("c", first.cert), key: save("k", first.key), ca });
    expect(parseCertificates(read().ca)).toHaveLength(2);
  });
});

describe("a file in an encoding that no byte order mark names", () => {
  it.each(["latin1", "utf16le"] as const)("is refused as raft.env (%s)", (encoding) => {
    const { machine, save } = createMachine((text) => Buffer.from(text, encoding));
    save("raft.env", "RAFT_DATA_DIR=/josé\n");
    expect(() => withEnvFile(machine)).toThrow(/invalid line 1 [^]*Save the file as UTF-8/);
  });

  it("works as raft.env if only a comment does not decode", () => {
    const { machine, save } = createMachine((text) => Buffer.from(text, "latin1"));
    save("raft.env", "# josé\nRAFT_CLUSTER=g4\n");
    expect(withEnvFile(machine).environment).toEqual({ RAFT_CLUSTER: "g4" });
  });

  it("is refused as a key, with the advice to save it as UTF-8", () => {
    const { machine, save } = createMachine((text) => Buffer.from(text, "utf16le"));
    save("raft.key", formatKeyFile(KEY_A));
    expect(() => findKey(null, machine)).toThrow("Save the key as UTF-8");
  });
});

describe("the text of a key that a program has read itself", () => {
  it("may have the line end CR", () => {
    const text = formatKeyFile(KEY_A).replaceAll("\n", "\r");
    expect(parseKeyFile(text)).toEqual({ ok: true, key: KEY_A });
  });
});

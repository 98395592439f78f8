/** Tests that a Mac recognizes its own nodes after its host name has changed with the network. */

import type * as ChildProcess from "node:child_process";
import type * as Os from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { machineBootId } from "../../../../src/base/os/host.ts";
import { loopbackId } from "../../../../src/base/os/loopback-id.ts";
import {
  listOwnRecords,
  recordCustomDirectory,
} from "../../../../src/client/lookup/custom-directories.ts";
import { inferLockState } from "../../../../src/client/lookup/node-directories.ts";
import { acquireLock, lockHolder } from "../../../../src/storage/directory/lock.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

const mac = vi.hoisted(() => ({ name: "", bootId: "5E6FFEBE-0000-4000-8000-00000000000A" }));

vi.mock("node:os", async (load) => ({ ...(await load<typeof Os>()), hostname: () => mac.name }));
vi.mock("node:child_process", async (load) => {
  const outputs: Record<string, string> = {
    "/usr/sbin/sysctl": `${mac.bootId}\n`,
    "/usr/sbin/ioreg": '  {\n    "IOPlatformUUID" = "0B1C2D3E-0000-4000-8000-00000000000B"\n  }\n',
  };
  const spawnSync = (program: string) => ({ stdout: outputs[program] });
  return { ...(await load<typeof ChildProcess>()), spawnSync };
});

beforeEach(() => {
  const { platform } = process;
  Object.defineProperty(process, "platform", { value: "darwin" });
  mac.name = "laptop.local";
  return () => void Object.defineProperty(process, "platform", { value: platform });
});

describe("a Mac whose host name changes", () => {
  it("has a boot ID", () => {
    expect(machineBootId()).toBe(mac.bootId);
  });

  it.each([
    ["its own node", mac.bootId, "laptop.local", true],
    ["another machine with the new name", "other", "wifi-17", false],
    ["a holder without a boot ID that has the new name", null, "wifi-17", true],
    ["a holder without a boot ID that has another name", null, "lab-07", false],
  ])("knows whether it can use the PID of %s", (_, bootId, host, isOwn) => {
    const directory = temporaryDirectory("mac");
    const { pid } = process;
    const holder = { user: "ana", host, pid, address: "", machineBootId: bootId, sinceMs: 0 };
    const result = acquireLock(directory, holder);
    onTestFinished(() => void (result.ok && result.lock.release()));
    mac.name = "wifi-17";
    expect(lockHolder(directory)?.holder?.pid).toBe(isOwn ? pid : null);
    expect(inferLockState(directory) !== null).toBe(isOwn);
  });

  it("still knows the data directories that it has recorded", () => {
    const state = temporaryDirectory("state");
    const machine = fakeHost({ environment: { XDG_STATE_HOME: state } });
    const directory = join(state, "data");
    createNodeDirectory(directory, { cluster: "raft", id: 1 });
    recordCustomDirectory(machine, directory);
    mac.name = "wifi-17";
    expect(listOwnRecords(machine)).toMatchObject([{ directory }]);
  });

  it("keeps the ID of its loopback interface", () => {
    const before = loopbackId();
    mac.name = "wifi-17";
    expect(loopbackId()).toBe(before);
  });
});

/** Tests that the disk of a backup changes no file outside its directory. */

import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { DiskFailure } from "../../../../src/base/os/disk.ts";
import { openOfflineDisk } from "../../../../src/base/os/real-disk.ts";

describe.skipIf(process.platform === "win32")("openOfflineDisk", () => {
  // A command deletes a temporary file before it creates that file, so a link that was there from
  // the start never gets this far. Another user can however plant one between the two steps.
  it.each([
    ["a symbolic link to a file", fs.symlinkSync, "victim"],
    ["a symbolic link to a missing file", fs.symlinkSync, "missing"],
    ["a hard link", fs.linkSync, "victim"],
  ])("does not write through %s that has the name of a new file", (_, link, target) => {
    const outside = fs.mkdtempSync(join(tmpdir(), "raft-test-"));
    onTestFinished(() => fs.rmSync(outside, { recursive: true }));
    const backup = join(outside, "backup");
    fs.mkdirSync(backup);
    fs.writeFileSync(join(outside, "victim"), "intact");
    link(join(outside, target), join(backup, "manifest.json.new"));
    const write = (): void => {
      const file = openOfflineDisk(backup).open("manifest.json.new", true);
      onTestFinished(() => file.close());
      file.writeSync(0, Buffer.from("broken"));
    };
    expect(write).toThrow(DiskFailure);
    expect(fs.readdirSync(outside).sort()).toEqual(["backup", "victim"]);
    expect(fs.readFileSync(join(outside, "victim"), "utf8")).toBe("intact");
  });
});

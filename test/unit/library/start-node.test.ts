/** Tests the argument validation and the errors of the library's functions outside the client. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import {
  formatKeyFile,
  generateKey,
  parseKeyFile,
  unauthenticatedKey,
} from "../../../src/index.ts";
import { startNode } from "../../../src/server.ts";
import { toClientKey } from "../../../src/transport/key.ts";
import { freePort } from "../../support/sockets.ts";

const key = generateKey("library");

describe("startNode", () => {
  it.each([
    ["id", 0],
    ["key", toClientKey(key)],
    ["dataDir", undefined],
    ["initialVoters", [1, 1]],
    ["listen", "localhost"],
    ["port", 65_536],
    ["mtuBytes", 10],
    ["timings", { heartbeatMs: 500, electionMinMs: 250, electionMaxMs: 400 }],
  ])("rejects an invalid option value: %s", async (name, value) => {
    await expect(startNode({ id: 1, key, dataDir: "unused", [name]: value })).rejects.toMatchObject(
      {
        code: "INVALID_ARGUMENT",
        message: expect.stringContaining(`options.${name} must be`),
      },
    );
  });

  it("fails with DATA_DIR_LOCKED if the data directory is already in use", async () => {
    const dataDir = mkdtempSync(join(tmpdir(), "raft-library-"));
    const options = {
      id: 1,
      key,
      dataDir,
      port: 0,
      multicastPort: await freePort(),
      loopbackOnly: true,
    };
    const node = await startNode(options);
    onTestFinished(async () => {
      await node.stop();
      rmSync(dataDir, { recursive: true });
    });
    await expect(startNode(options)).rejects.toMatchObject({
      code: "DATA_DIR_LOCKED",
      message: `data directory ${dataDir} is in use by another process`,
    });
  });
});

describe("key functions of the library", () => {
  it.each([generateKey, unauthenticatedKey, parseKeyFile, formatKeyFile])(
    "reject an argument of the wrong type (case %#)",
    (call) => {
      expect(() => call(7 as never)).toThrow(expect.objectContaining({ code: "INVALID_ARGUMENT" }));
    },
  );
});

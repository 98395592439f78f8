/** Tests the argument validation and the errors of the library's functions outside the client. */

import { describe, expect, it } from "vitest";
import {
  formatKeyFile,
  generateKey,
  parseKeyFile,
  unauthenticatedKey,
} from "../../../src/index.ts";
import { startNode } from "../../../src/server.ts";
import { toClientKey } from "../../../src/network/transport/key.ts";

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
});

describe("key functions of the library", () => {
  it.each([generateKey, unauthenticatedKey, parseKeyFile, formatKeyFile])(
    "reject an argument of the wrong type (case %#)",
    (call) => {
      expect(() => call(7 as never)).toThrow(expect.objectContaining({ code: "INVALID_ARGUMENT" }));
    },
  );
});

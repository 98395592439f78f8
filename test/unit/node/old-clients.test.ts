/** Tests the pages that a node sends to clients of release 1.0.0. */

import { describe, expect, it } from "vitest";
import { limitForOldClient } from "../../../src/node/old-clients.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import { pageOfKinds } from "../../support/client/record-page.ts";

const { client, format, create, command } = RECORD_KIND;

describe("limitForOldClient", () => {
  it("does not change a page that the client can read, or an empty page", () => {
    for (const page of [pageOfKinds([format, client]), pageOfKinds([command], 2)])
      expect(limitForOldClient(page)).toBe(page);
  });

  it("ends a page before the first record of a newer kind", () => {
    expect(limitForOldClient(pageOfKinds([format, client, create, client]))).toEqual({
      ...pageOfKinds([format, client]),
      commitIndex: 4,
    });
  });

  it("rejects a read that starts at a record of a newer kind", () => {
    expect(limitForOldClient(pageOfKinds([client, command, client], 2))).toMatchObject({
      code: "bad request",
      text: "this client is too old to read the log from index 2 on; upgrade it to raft 1.1.0 or later",
    });
  });
});

/** Tests the properties and messages of the errors that the client throws. */

import { describe, expect, it } from "vitest";
import { createClientWithEntry, expectFailure } from "../../support/client/connect-client.ts";

describe("RaftError", () => {
  it("is not retryable if the client has been closed", async () => {
    const { cluster, client } = await createClientWithEntry("x");
    await client.close();
    const error = await expectFailure(cluster, client.send("y"));
    expect(error).toMatchObject({ code: "CLOSED", isRetryable: false });
  });
});

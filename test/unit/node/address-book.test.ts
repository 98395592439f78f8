/** Tests when a node tries to connect to the peer addresses that it knows. */

import { describe, expect, it } from "vitest";
import { AddressBook } from "../../../src/node/address-book.ts";

describe("AddressBook", () => {
  it("limits connection attempts to one every 5 s for each peer address", () => {
    const addressBook = new AddressBook();
    addressBook.add({ host: "127.0.0.1", port: 7_401 });
    expect(addressBook.takeDue(() => true, 0)).toEqual([]);
    const dialed: number[] = [];
    for (let nowMs = 0; nowMs <= 12_000; nowMs += 100)
      if (addressBook.takeDue(() => false, nowMs).length > 0) dialed.push(nowMs);
    expect(dialed).toEqual([0, 5_000, 10_000]);
    for (let port = 1; port <= 1_000; port += 1) addressBook.add({ host: "127.0.0.1", port });
    expect(addressBook.takeDue(() => false, 20_000)).toHaveLength(256);
  });
});

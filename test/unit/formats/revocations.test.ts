/** Tests the rules of the list of revoked certificates. */

import { describe, expect, it } from "vitest";
import {
  applyRevocationChange,
  type CertificateSummary,
  EXPIRY_MARGIN_MS,
  findRevocation,
  MAX_REVOCATIONS,
  NO_REVOCATIONS,
  type RevocationList,
} from "../../../src/formats/revocations.ts";

function revoke(list: RevocationList, fields: Partial<CertificateSummary>, timeMs = 0) {
  const certificate = { serial: "AA", issuer: null, name: null, expiresMs: null, ...fields };
  const header = { firstIndex: list.version.index + 1, term: 1, timeMs };
  return applyRevocationChange(list, { type: "revoke", certificate }, header);
}

describe("the list of revoked certificates", () => {
  it("covers one CA for a file, and every CA for a serial number", () => {
    const covered = (list: RevocationList) =>
      ["01", "02"].filter((issuer) => findRevocation(list, { serial: "AA", issuer }));
    const byFile = revoke(NO_REVOCATIONS, { issuer: "01" });
    expect(covered(byFile)).toEqual(["01"]);
    expect(covered(revoke(byFile, {}))).toEqual(["01", "02"]);
    expect(revoke(byFile, { issuer: "01" }).rows).toEqual(byFile.rows);
  });

  it("ignores a delayed undo after the certificate was revoked again", () => {
    const undo = (list: RevocationList, firstIndex: number) =>
      applyRevocationChange(list, { type: "undo", index: 1 }, { firstIndex, term: 1, timeMs: 0 });
    const undone = undo(revoke(NO_REVOCATIONS, {}), 2);
    expect(undone.rows).toEqual([]);
    expect(undo(revoke(undone, {}), 4).rows).toMatchObject([{ serial: "AA" }]);
  });

  it("drops one long expired certificate, and only if it is full", () => {
    let full = NO_REVOCATIONS;
    for (let i = 0; i < MAX_REVOCATIONS; i++)
      full = revoke(full, { serial: `1${i}`, expiresMs: i === 0 ? null : 5_000 - i }, 1e13);
    expect(full.rows).toHaveLength(MAX_REVOCATIONS);
    expect(revoke(full, {}, EXPIRY_MARGIN_MS).rows).toEqual(full.rows);
    const { rows } = revoke(full, {}, 1e13);
    expect(rows).toMatchObject([...full.rows.slice(0, -1), { serial: "AA" }]);
  });
});

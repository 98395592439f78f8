/** Measures the least that an append can cost on this machine. */
import { measureBaselines } from "../baselines.ts";
import { measurement, type Scenario } from "../scenario.ts";

/** The scenario that measures the cost of fdatasync, round trips and encryption on this machine. */
export const baselineScenario: Scenario = {
  name: "baselines",
  description: "the minimum cost of an append on this machine",
  isDefault: true,
  usesLoopback: true,
  settings: {},
  async run({ directory }) {
    const { fdatasyncMs, roundTripMs, minAppendMs, encryptionUs } =
      await measureBaselines(directory);
    const measurements = [
      measurement("fdatasync, with three concurrent writers", fdatasyncMs, "ms"),
      measurement("encrypted round trip", roundTripMs, "ms"),
      measurement("one fdatasync and two round trips", minAppendMs, "ms"),
      measurement("encrypting and decrypting a datagram", encryptionUs, "µs"),
    ];
    return { measurements, verified: 0 };
  },
};

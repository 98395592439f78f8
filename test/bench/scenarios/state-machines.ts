/** The scenario for replicated state machines. Its parts are in `../state-machines/`. */
import type { Scenario } from "../scenario.ts";
import { measureRates, RATE_SETTINGS } from "../state-machines/rates.ts";
import { measureStarts, START_SETTINGS } from "../state-machines/starts.ts";

/** The scenario that measures the speed of state machines. */
export const stateMachineScenario: Scenario = {
  name: "state-machines",
  description: "proposals and reads beside send; snapshot and start of a replica with 50 MB",
  isDefault: true,
  settings: { rates: RATE_SETTINGS, starts: START_SETTINGS },
  async run(context) {
    const parts = [await measureRates(context), await measureStarts(context)];
    return {
      measurements: parts.flatMap(({ measurements }) => measurements),
      verified: parts.reduce((sum, { verified }) => sum + verified, 0),
    };
  },
};

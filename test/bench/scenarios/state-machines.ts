/** The scenarios for replicated state machines. Their parts are in `../state-machines/`. */
import type { Scenario } from "../scenario.ts";
import { measureRates, RATE_SETTINGS } from "../state-machines/rates.ts";
import { runSoak, SOAK_SETTINGS } from "../state-machines/soak.ts";
import { measureStarts, START_SETTINGS } from "../state-machines/starts.ts";

/** The scenarios that measure the speed and the resource use of state machines. */
export const stateMachineScenarios: readonly Scenario[] = [
  {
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
  },
  {
    name: "state-machine-soak",
    description: "memory and disk use while three replicas propose for ten minutes",
    isDefault: false,
    settings: SOAK_SETTINGS,
    run: runSoak,
  },
];

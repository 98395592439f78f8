/** The scenario for replicated state machines. Its parts are in `../state-machines/`. */
import type { Scenario } from "../scenario.ts";
import { measureRates, RATE_SETTINGS } from "../state-machines/rates.ts";

/** The scenario that measures the speed of state machines. */
export const stateMachineScenario: Scenario = {
  name: "state-machines",
  description: "proposals and reads beside send, and the start of a replica",
  isDefault: true,
  settings: RATE_SETTINGS,
  run: measureRates,
};

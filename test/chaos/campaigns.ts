/** Every line of the scoreboard, and what runs when. In each list first those that an hour suffices
 *  for, for what they leave of their time goes to those behind them. */

import { measure as determinism } from "./determinism.ts";
import { measure as diskFaults } from "./disk-faults.ts";
import { measure as failover } from "./failover.ts";
import { measure as founding } from "./bootstrap.ts";
import { measure as fuzz } from "./fuzz.ts";
import { measure as kill } from "./kill.ts";
import { measure as linearizable } from "./linearizable.ts";
import { measure as identity } from "./identity.ts";
import { measure as lock } from "./lock.ts";
import { measure as loss } from "./loss.ts";
import type { Measure } from "./measure.ts";
import { measure as partial } from "./partial.ts";
import { measure as pause } from "./pause.ts";
import { measure as planted } from "./mutations.ts";
import { measure as powerCuts } from "./power-cuts.ts";
import { liveness, simulated } from "./simulated.ts";

/** One after the other: their figure is a time or a rate, or they keep both cores busy. */
export const ALONE: readonly Measure[] = [planted, partial, loss, linearizable, failover, kill];

/** Then these two lists side by side: real processes, which mostly wait, and what is calculated by
 *  one core. */
export const BESIDE: readonly (readonly Measure[])[] = [
  [lock, identity, diskFaults, pause, powerCuts],
  [founding, fuzz, determinism, liveness, simulated],
];

/** As the page has them: of each list the last ones first, which get the most time. */
export const MEASURES: readonly Measure[] = [ALONE, ...BESIDE].flatMap((list) => list.toReversed());

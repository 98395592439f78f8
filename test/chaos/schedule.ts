/**
 * Lists all campaigns in the order in which they run.
 *
 * Each list starts with the campaigns that reach their target within their share of an hour,
 * because the time that they do not use goes to the later campaigns.
 */

import { measure as determinism } from "./campaigns/determinism.ts";
import { measure as diskFaults } from "./campaigns/disk-faults.ts";
import { measure as failover } from "./campaigns/failover.ts";
import { measure as founding } from "./campaigns/bootstrap.ts";
import { measure as fuzz } from "./campaigns/fuzz.ts";
import { measure as kill } from "./campaigns/kill.ts";
import { measure as linearizable } from "./campaigns/linearizable.ts";
import { measure as identity } from "./campaigns/identity.ts";
import { measure as lock } from "./campaigns/lock.ts";
import { measure as loss } from "./campaigns/loss.ts";
import type { Measure } from "./campaign.ts";
import { measure as partial } from "./campaigns/partial.ts";
import { measure as pause } from "./campaigns/pause.ts";
import { measure as planted } from "./campaigns/mutation.ts";
import { measure as powerCuts } from "./campaigns/power-cuts.ts";
import { liveness, simulated } from "./campaigns/simulated.ts";

/**
 * The campaigns that run first, one at a time, because they measure speed or keep two CPU cores
 * busy.
 */
export const ALONE: readonly Measure[] = [planted, partial, loss, linearizable, failover, kill];

/**
 * Two lists of campaigns that run in parallel with each other, after the serial campaigns. The
 * first list uses real processes, which mostly wait. The second list keeps one CPU core busy.
 */
export const BESIDE: readonly (readonly Measure[])[] = [
  [lock, identity, diskFaults, pause, powerCuts],
  [founding, fuzz, determinism, liveness, simulated],
];

/**
 * All campaigns in the order of the scoreboard. Each list of the schedule is reversed, so that the
 * campaigns that get the most time come first.
 */
export const MEASURES: readonly Measure[] = [ALONE, ...BESIDE].flatMap((list) => list.toReversed());

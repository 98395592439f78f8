/**
 * Defines the state machine that simulated replicas run. It is a set of registers, and it keeps a
 * checksum of all its commands, so that a command that is lost, repeated or reordered changes the
 * state permanently.
 */

import { payloadHash } from "./record-tree.ts";

/** The state of the registers. */
export interface Registers {
  /** A hash of all commands so far, in order. */
  checksum: string;
  readonly values: Map<number, string>;
}

/** A command that writes one register. */
export interface Write {
  /** A number that no other command of the run has. */
  readonly serial: number;
  readonly register: number;
  readonly value: string;
}

/** The names of the state machines in a run. One begins with the other, to provoke a mix-up. */
export const REGISTER_MACHINE_NAMES = ["registers", "registers2"] as const;

/** Returns the state before the first command. */
export function initialRegisters(): Registers {
  return { checksum: "initial", values: new Map() };
}

/** Applies a command by mutating `state`, and returns the `digestOf` the new state. */
export function applyWrite(state: Registers, { serial, register, value }: Write): string {
  state.checksum = payloadHash(`${state.checksum} ${serial}`);
  state.values.set(register, value);
  return digestOf(state);
}

/** Returns a short text that is equal for two states exactly if the states are equal. */
export function digestOf({ checksum, values }: Registers): string {
  return `${checksum}/${payloadHash([...values].join(";"))}`;
}

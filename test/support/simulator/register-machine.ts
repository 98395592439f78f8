/**
 * Defines the state machine that simulated replicas run. It is a set of registers, and it keeps a
 * checksum of all its commands, so that a command that is lost, repeated or reordered changes the
 * state permanently.
 */

import type { LogIndex } from "../../../src/base/types.ts";
import type { ApplyContext, StateMachine } from "../../../src/client/state-machine/types.ts";
import { payloadHash } from "./record-tree.ts";

/** The state of the registers. */
export interface Registers {
  /** A hash of all commands so far, with their indexes and timestamps. */
  checksum: string;
  readonly values: Map<number, string>;
}

/** A command that writes one register. */
export interface Write {
  /** A number that no other command of the run has. */
  readonly serial: number;
  /** The version of the replica that proposed the command. */
  readonly version: number;
  readonly register: number;
  readonly value: string;
}

/** The result of a `Write`. */
export interface WriteResult {
  readonly serial: number;
  readonly index: LogIndex;
  readonly checksum: string;
}

/** The definition of a state machine of registers. */
export type RegisterMachine = StateMachine<Registers, Write, WriteResult>;

/** The registers with the default snapshots, which encode the whole state as one value. */
const WHOLE_REGISTERS: RegisterMachine = { initial: initialRegisters, apply: applyWrite };

/** The registers with snapshots that have one value for each register. */
const SPLIT_REGISTERS: RegisterMachine = {
  ...WHOLE_REGISTERS,
  snapshot: ({ checksum, values }) => [checksum, ...values],
  restore: ([checksum, ...values]) => ({
    checksum: checksum as string,
    values: new Map(values as [number, string][]),
  }),
};

/** The names of the state machines in a run. */
export const REGISTER_MACHINE_NAMES = ["whole", "split"] as const;

/** Returns the definition of one of `REGISTER_MACHINE_NAMES`. */
export function definitionOf(name: string): RegisterMachine {
  return name === "split" ? SPLIT_REGISTERS : WHOLE_REGISTERS;
}

/** Returns the state before the first command. */
export function initialRegisters(): Registers {
  return { checksum: "initial", values: new Map() };
}

/** Applies a command by mutating `state`. */
export function applyWrite(
  state: Registers,
  { serial, register, value }: Write,
  { index, timeMs }: ApplyContext,
): WriteResult {
  state.checksum = payloadHash(`${state.checksum} ${serial} ${index} ${timeMs}`);
  state.values.set(register, value);
  return { serial, index, checksum: state.checksum };
}

/** Returns a short text that is equal for two states exactly if the states are equal. */
export function digestOf({ checksum, values }: Registers): string {
  return `${checksum}/${payloadHash([...values].join(";"))}`;
}

/** Gives every fast-check property a fixed seed. Vitest runs this file before each test file. */
import { configureGlobal } from "fast-check";
import { GATE_SEED, PROPERTY_SEED_VARIABLE } from "./seeds.ts";

configureGlobal({ seed: Number(process.env[PROPERTY_SEED_VARIABLE] ?? GATE_SEED) });

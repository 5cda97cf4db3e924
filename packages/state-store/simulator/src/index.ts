/** The public API of the simulator package: a seeded, deterministic simulation of a store cluster. */
export {
  deleteOutput,
  deleteRequest,
  putOutput,
  putRequest,
  rangeOutput,
  rangeRequest,
  toKeyRow,
  txnOutput,
  txnRequest,
} from './checks/requests.ts';
export { leaseName } from './checks/entry-inputs.ts';
export { type FarmOptions, runSeeds, seedsFrom } from './farm/farm.ts';
export { catchingSeeds } from './mutants/catching-seeds.ts';
export { type Catch, type Hunter, isMutantApplicable, seedsFor, startHunter } from './mutants/hunt.ts';
export { type Mutant, mutants } from './mutants/mutants.ts';
export { CatchingUp, type HealedDrives, type HealingBounds, type Walker, healingBounds } from './run/healing.ts';
export type { RunReport } from './plan/run-report.ts';
export { runSeed } from './run/run-seed.ts';
export { type MarkCounts, type MarkName, Marks, markNames } from './environment/marks.ts';
export { Drive } from './disk/drive.ts';
export { createSimulatedFiles } from './disk/volume-files.ts';
export { createDatabaseOpener, createStateDirectory } from './disk/volume-state.ts';
export { Volume } from './disk/volume.ts';
export { Connection, Network } from './network/network.ts';
export { Chance } from './environment/chance.ts';
export { Process } from './environment/process.ts';
export { Scheduler } from './environment/scheduler.ts';

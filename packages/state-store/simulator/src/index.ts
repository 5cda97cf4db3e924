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
export { runSeeds, seedsFrom } from './farm/farm.ts';
export { catchingSeeds } from './mutants/catching-seeds.ts';
export { isMutantApplicable, seedsFor, startHunter } from './mutants/hunt.ts';
export { type Mutant, mutants } from './mutants/mutants.ts';
export { CatchingUp, healingBounds } from './run/healing.ts';
export type { RunReport } from './plan/run-report.ts';
export { runSeed } from './run/run-seed.ts';
export { Marks } from './environment/marks.ts';
export { Drive } from './disk/drive.ts';
export { createSimulatedFiles } from './disk/volume-files.ts';
export { createDatabaseOpener, createStateDirectory } from './disk/volume-state.ts';
export { Volume } from './disk/volume.ts';
export { Connection, Network } from './network/network.ts';
export { Chance } from './environment/chance.ts';
export { Process } from './environment/process.ts';
export { Scheduler } from './environment/scheduler.ts';

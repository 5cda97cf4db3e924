/** The parts of the command, for its tests. Nothing of ours imports this package. */
export { chooseTargets, findDegradations } from './chaos/preconditions.ts';
export { verificationLines } from './chaos/report.ts';
export { verifyHistory } from './chaos/verify.ts';
export { type CertsCommandOptions, runCerts } from './commands/certs.ts';
export { chooseRunning } from './commands/choose-cluster.ts';
export { runDown } from './commands/down.ts';
export { createLiveScreen } from './terminal/screen.ts';
export { followObjects } from './view/followed-objects.ts';
export { renderChanges, renderView, scheduledBetween } from './view/render.ts';
export { renderSummary } from './view/summary.ts';

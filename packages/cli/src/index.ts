/** The parts of the command, for its tests. Nothing of ours imports this package. */
export { chooseTargets, findDegradations } from './chaos/preconditions.ts';
export { verificationLines } from './chaos/report.ts';
export { verifyHistory } from './chaos/verify.ts';
export { type CertsCommandOptions, runCerts } from './certs/certs.ts';
export { chooseRunning } from './cluster-choice/choose-cluster.ts';
export { runDown } from './local-cluster/down.ts';
export { createLiveScreen } from './terminal/screen.ts';
export { followObjects } from './view/followed-objects.ts';
export { renderChanges, renderView, scheduledBetween } from './view/render.ts';
export { renderSummary } from './view/summary.ts';

/**
 * The package's main entry point. It exports the commands that add a machine to a cluster or remove it. README.md lists
 * the other entry points.
 */
export { rotateTunnelKey } from './system/tunnel.ts';
export { faultTolerance, promotionsDue, removalProblem } from './membership/voters.ts';
export { parseJoinString } from './trust/join-string.ts';
export { leaveCluster } from './set-up/leave.ts';
export { removeMachine, removeWorker } from './set-up/remove-node.ts';
export type { MachineFlags, MachineRequest } from './set-up/request.ts';
export { foregroundService, stopMachinePods, systemdService } from './supervisor/service.ts';
export { setUpMachine } from './set-up/set-up.ts';
export type { SetUpOptions, SetUpResult } from './set-up/set-up.ts';
export { listSharedImages, shareImages, unshareImages } from './maintenance/shared-images.ts';
export type { MachineContext } from './context.ts';
export type { MachineRole } from './trust/join-string.ts';
export { machineTimings } from './spec.ts';
export { machineCatalog } from './plan/catalog.ts';
export { checkWholeCluster } from './set-up/final-checks.ts';

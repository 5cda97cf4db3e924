/** `@flotilla/cluster/machine`: the commands that change a host's place in a cluster. */
export { faultTolerance, promotionsDue, removalProblem } from './membership/voters.ts';
export { parseJoinString } from './trust/join-string.ts';
export { leaveCluster } from './set-up/leave.ts';
export { type LocalNodeContext, addLocalNode, startLocalNode, stopLocalNode } from '../../local-cluster/src/nodes/local-nodes.ts';
export { removeLocalNode, removeMachine, removeWorker } from './set-up/remove-node.ts';
export type { MachineFlags, MachineRequest } from './set-up/request.ts';
export { foregroundService, stopMachinePods, systemdService } from './supervisor/service.ts';
export { setUpMachine } from './set-up/set-up.ts';
export type { SetUpOptions, SetUpResult } from './set-up/set-up.ts';
export { listSharedImages, shareImages, unshareImages } from './maintenance/shared-images.ts';

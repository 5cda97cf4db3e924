/** `@flotilla/cluster/machine`: the commands that change a host's place in a cluster. */
export { faultTolerance, promotionsDue, removalProblem } from '../components/host/membership/voters.ts';
export { parseJoinString } from '../trust/join-string.ts';
export { leaveCluster } from './leave.ts';
export { type LocalNodeContext, addLocalNode, startLocalNode, stopLocalNode } from './local-nodes.ts';
export { removeLocalNode, removeMachine, removeWorker } from './remove-node.ts';
export type { MachineFlags, MachineRequest } from './request.ts';
export { foregroundService, stopMachinePods, systemdService } from './service.ts';
export { setUpMachine } from './set-up.ts';
export type { SetUpOptions, SetUpResult } from './set-up.ts';
export { listSharedImages, shareImages, unshareImages } from './shared-images.ts';

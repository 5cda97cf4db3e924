/**
 * The public API of the controllers package. The controllers drive the cluster toward the desired state that its
 * objects describe.
 */
export type { ControllerSettings } from './framework/settings.ts';
export { unknownControllers } from './all-controllers.ts';
export { type ControllersOptions, type RunningControllers, startControllers } from './start-controllers.ts';
export { parseClusterCidrs } from './options.ts';
export { localCloud } from './cloud/local.ts';
export { nodePortsCloud } from './cloud/node-ports.ts';
export type { CloudProvider, ClusterView, Instance, Instances, LoadBalancers } from './cloud/provider.ts';
export { daemonPod, compileNodeEligibility } from './daemon-set/eligibility.ts';
export { podOfTemplate } from './ownership/pod-writer.ts';
export { memberClaims } from './stateful-set/claims.ts';
export { firstOrdinal, memberPod } from './stateful-set/members.ts';

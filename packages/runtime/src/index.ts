/** Container runtimes: sandbox, process and containerd. */
export { openContainerdRuntime } from './containerd/open-containerd.ts';
export { ignoredFieldsOf, refusedFieldsOf } from './missing-fields.ts';
export { openProcessRuntime } from './process/process-runtime.ts';
export { endKeptWorld, findKeptWorld, keepWorld } from './namespaces/kept-namespaces.ts';
export { openSandboxRuntime } from './sandbox/sandbox-runtime.ts';
export type { LeavingDatagram, TransparentDatagrams } from './namespaces/transparent-sockets.ts';
export { remedyFor, type SandboxRefusal, trySandbox, tryWorld } from './sandbox/trial.ts';
export { openWayOut } from './namespaces/egress.ts';
export { mayManageCgroup, ownCgroups } from './namespaces/cluster-cgroup.ts';
export { openWorldNodes, serviceRangeRoutes, type WorldNodesOptions } from './namespaces/node-networks.ts';
export { enterNetwork, joinWorld, nodeNetwork, openWorld, type OwnWorld } from './namespaces/cluster-namespaces.ts';

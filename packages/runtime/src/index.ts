/** Container runtimes: sandbox, process and containerd. */
export { openContainerdRuntime } from './containerd/open-containerd.ts';
export { ignoredFieldsOf, refusedFieldsOf } from './missing-fields.ts';
export { openProcessRuntime } from './process/process-runtime.ts';
export { endKeptWorld, findKeptWorld, keepWorld } from './sandbox/kept-world.ts';
export { openSandboxRuntime } from './sandbox/sandbox-runtime.ts';
export type { LeavingDatagram, TransparentDatagrams } from './sandbox/transparent-sockets.ts';
export { remedyFor, type SandboxRefusal, trySandbox, tryWorld } from './sandbox/trial.ts';
export { openWayOut } from './sandbox/way-out.ts';
export { mayManageCgroup, ownCgroups } from './sandbox/world-cgroup.ts';
export { openWorldNodes, serviceRangeRoutes, type WorldNodesOptions } from './sandbox/world-nodes.ts';
export { enterNetwork, joinWorld, nodeNetwork, openWorld, type OwnWorld } from './sandbox/world.ts';

/**
 * The public API of the runtime package, which contains the three container runtimes: sandbox, process and containerd.
 */
export {
  checkContainerd,
  endContainerdPods,
  listContainerdPods,
  readCniDirectories,
  tryContainerdPod,
  openContainerdRuntime,
} from './containerd/open-containerd.ts';
export { checkRunc } from './containerd/runc-version.ts';
export {
  findAppArmorFields,
  findFallbackFields,
  findIgnoredFields,
  findRejectedFields,
  findSeLinuxFields,
} from './missing-fields.ts';
export { openProcessRuntime } from './process/process-runtime.ts';
export { endKeptNamespaces, findKeptNamespaces, keepNamespaces } from './namespaces/kept-namespaces.ts';
export { openSandboxRuntime } from './sandbox/sandbox-runtime.ts';
export { createStepRunner } from './sandbox/step-runner.ts';
export { endStandaloneSandbox, openStandaloneSandbox } from './sandbox/standalone.ts';
export {
  missingSysctls,
  readSetting,
  remedyFor,
  type SandboxUnavailable,
  tryClusterNamespaces,
  trySandbox,
} from './sandbox/trial.ts';
export {
  type IngressRoutes,
  type NetworkNode,
  addNodeNetwork,
  createNodeNetworks,
  type NodeNetworksOptions,
  routeIngress,
  routeLoadBalancers,
  serviceRangeRoutes,
} from './namespaces/node-networks.ts';
export {
  enterNetwork,
  toEgressGateway,
  joinClusterNamespaces,
  nodeNetwork,
  nodeNetworkName,
  openClusterNamespaces,
  type OwnedNamespaces,
} from './namespaces/cluster-namespaces.ts';

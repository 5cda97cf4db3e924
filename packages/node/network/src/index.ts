/**
 * The entry point of the `network` package, which provides the pod network: CNI plugins, routes and tunnels between
 * nodes, egress, and load balancers.
 */
export { type Cni, type CniSettings, cniConfigFile, openCni } from './machine/cni.ts';
export { probeNamespace } from './machine/kernel-network.ts';
export { type PodNetwork, describePort, podNetworkOf, podNetworks } from './tunnel/pod-network.ts';
export { isKeyReplacementPending, requestKeyReplacement } from './tunnel/tunnel-keys.ts';
export { removeTunnel, restoreTunnel, tunnelDirectoryIn } from './tunnel/tunnel-setup.ts';
export { missingWireguardPackages } from './tunnel/wireguard.ts';
export {
  findMissingTables,
  probeNamespaceScript,
  removeMachineNetwork,
  writeCniConfig,
} from './machine/managed-network.ts';
export { podLinkSysctls } from './machine/sysctls.ts';
export { answersProbe } from './machine/probe.ts';
export { placeOnly, watchPeers } from './peer-health.ts';
export { type ProbeFailure, type ProbeTargets, probePodNetwork } from './pod-probe.ts';
export { chooseNetwork, type NetworkChoice } from './network-choice.ts';
export { createPodRoutes, type PodRouteSettings } from './pod-routes.ts';
export type { NodeIpv6 } from './machine/route-plan.ts';
export { type EgressOptions, type EgressProviderName, startEgress } from './egress/egress.ts';
export { defaultEgressLimits } from './egress/provider.ts';
export { startConnectProxy } from './connect-proxy.ts';
export { startBalancer } from './balancer.ts';
export { type Forwarder, startForwarder } from './forwarder.ts';
export type { ListenAddress } from './listen.ts';
export { type PolicyReport, defaultPolicyReportFile } from './policy-report.ts';
export { withSuspects } from './suspects.ts';
export { startNetworkReport } from './network-report.ts';

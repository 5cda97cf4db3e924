/**
 * Exports the parts that all types of cluster share: the spec, the planner, the component manager, the state directory
 * and the PKI. README.md lists the package's other entry points.
 */
export { type Assembly, type AssemblyOptions, assembleCluster } from './assembly/assemble.ts';
export { type LaunchContext, launch } from './assembly/launch.ts';
export { createPlanManager } from './assembly/plan-manager.ts';
export { runningRecord } from './assembly/running-record.ts';
export { addonInformer, isAddonOff } from './components/addon-watch.ts';
export type { ComposeOptions } from './components/addons/compose.ts';
export type { MulticlusterOptions } from './components/addons/multicluster.ts';
export { type IpRoute, queryIp, routedNetworks } from './ip-routes.ts';
export {
  type AdminClients,
  type Component,
  type ComponentContext,
  type Shared,
  adminApi,
  requireProvided,
  startComponent,
} from './manager/component.ts';
export { type PodWait, nodeDirectories, openPodShutdown } from './node-lifecycle/pod-shutdown.ts';
export {
  resolveConfigFile,
  defaultConfigName,
  packageFiles,
  readPackageVersion,
  resolveSchedulerConfigFile,
  shippedConfig,
} from './package-files.ts';
export { type CertificateSpec, certificateFiles, ensureClusterCertificates } from './pki/cluster-certificates.ts';
export { clusterKeyFiles, encryptionFile, generationFile, kubeletAuthority, writeKeyFile } from './pki/key-files.ts';
export {
  adminCredential,
  authorityHash,
  firstExpiryMs,
  isCertificateValid,
  nodeCertificateFile,
} from './pki/read-certificates.ts';
export {
  type MemberHosts,
  type StoreCertificates,
  hasAuthority,
  makeStoreCertificates,
  peerName,
} from './pki/store-certificates.ts';
export { createIngressDemand } from './components/ingress-demand.ts';
export { addonControllers, addonEntries, addons } from './plan/addons.ts';
export {
  type Addition,
  type Catalog,
  type CatalogEntry,
  defineCatalogEntry,
  extendEntry,
  loadComponent,
} from './plan/catalog.ts';
export type { PlannedControllersOptions, PlannedMemberOptions } from './plan/control-plane.ts';
export type {
  PlannedDnsOptions,
  PlannedIngressOptions,
  PlannedKubeletOptions,
  PlannedProxyOptions,
} from './plan/node.ts';
export { planComponents } from './plan/planner.ts';
export {
  type ComponentPlan,
  type Identity,
  type PlanInput,
  type Planned,
  adminClient,
  apiClient,
  ingressIdentity,
  listApiServers,
  clusterCertificateFiles,
  componentPorts,
  finishesItsStart,
  componentKubeconfigPath,
  memberUrl,
  monitoringOptions,
  storeTls,
} from './plan/planning.ts';
export { standardComponents } from './plan/standard-components.ts';
export {
  type ApiLoadBalancerSpec,
  type ApiServerSpec,
  type ClusterSpec,
  type Machine,
  type NetworkSpec,
  type NodeSettings,
  type RuntimeSpec,
  type ServerRole,
  type StoreSpec,
  type StoreTlsFiles,
  type Timings,
  apiServerName,
  loopback,
  serviceOffsets,
} from './spec.ts';
export {
  adminKubeconfig,
  currentContextIn,
  leadsElsewhere,
  publishKubeconfig,
  saveForeignEntries,
} from './state/admin-kubeconfig.ts';
export { forgetApiServer, rememberApiServers } from './state/api-servers.ts';
export { checkStateStarts, migrateState } from './migration/format-0-files.ts';
export { checkStateFormat, developmentStore, isDevelopmentState } from './state/format.ts';
export {
  type ClusterSettings,
  type MachineRecord,
  type RecordAccess,
  isServer,
  readMachineRecord,
  writeMachineRecord,
} from './state/machine-record.ts';
export { isCopy, markAsOriginal } from './state/origin.ts';
export {
  type KnownProcess,
  childProcess,
  isBusy,
  isPaused,
  processIdentity,
  signalProcess,
} from './state/process-identity.ts';
export {
  type RunningCluster,
  type RunningProcess,
  readDirectoryId,
  etcdctlEnvironment,
  readRunning,
  removeRunning,
  shellExports,
  writeRunning,
} from './state/running-file.ts';
export {
  type StateDirectory,
  defaultMachineState,
  isLocalCluster,
  machineRunDirectory,
  makeDirectory,
  makeStateDirectory,
  prepareStateDirectory,
  projectMarker,
  stateDirectory,
  stateDirectoryAt,
  hasMemberLostData,
} from './state/state-directory.ts';
export { ownerProblem } from './state/ownership.ts';
export { projectsDirectory, stateHome } from './state/state-home.ts';
export {
  type CommandContext,
  type Round,
  type WaitContext,
  type WaitMonitor,
  findLastingProblem,
  showWhile,
  withoutInterruption,
  waitFor,
  waitUntil,
} from '@flotilla/base';

/** Cluster configs, specs and state directories, and a cluster on this machine. README.md lists the package's other entry points. */
export { type Assembly, assembleCluster, untilStarted } from './assembly/assemble.ts';
export { environmentOf } from './assembly/launch.ts';
export { AlreadyUpError, type LocalCluster, type Progress, withLocalCluster } from './assembly/local-cluster.ts';
export { flagsOfConfigFile } from './components/brain-config-file.ts';
export { type AdminClients, daemonOptions, startComponent } from './components/component.ts';
export { ensureExternalIpList } from './components/host/external-ip-list.ts';
export { relayHostDns } from './components/gateway/host-dns.ts';
export { type ClusterConfig, maxNodes, namePattern } from './config/cluster-config.ts';
export { loadClusterConfig, parseClusterConfig } from './config/load.ts';
export { localSpec } from './config/local-spec.ts';
export { drawPorts } from './config/ports.ts';
export { claimRanges } from './config/ranges.ts';
export { type ClusterSize, withSize } from './config/resize.ts';
export { type ManagedComponent, createComponentManager } from './manager/component-manager.ts';
export { type ProcessEvent, type SupervisedProcess, startSupervisedProcess } from './manager/supervised-process.ts';
export {
  configFileOf,
  defaultConfigName,
  packageFiles,
  schedulerConfigFileOf,
  shippedConfig,
} from './package-files.ts';
export { type PodWait, nodeDirectories, openPodShutdown } from './node/pod-shutdown.ts';
export { type CertificateSpec, certificateFiles, ensureClusterCertificates } from './pki/cluster-certificates.ts';
export { writeKubeconfig } from './pki/credentials.ts';
export {
  type MemberHosts,
  type StoreCertificates,
  hasAuthority,
  makeStoreCertificates,
  peerName,
} from './pki/store-certificates.ts';
export { addons } from './plan/addons.ts';
export { catalog, loadComponent, planComponents } from './plan/catalog.ts';
export type { CatalogEntry } from './plan/entry.ts';
export type { ComponentPlan } from './plan/planning.ts';
export { claimProject, releaseProject } from './project/claim-project.ts';
export { type ProjectConflict, isConflict } from './project/match-project.ts';
export { pointerFile, writePointer } from './project/pointer.ts';
export { type ProjectClusters, findProjectClusters, listedClusters } from './project/project-clusters.ts';
export {
  type Project,
  hasState,
  hasUnfinishedMigration,
  projectOfCluster,
  projectsDirectory,
} from './state/state-home.ts';
export type { ClusterSpec } from './spec.ts';
export { contextNameOf } from './state/context-name.ts';
export { type LastStart, readLastStart, writeLastStart } from './state/last-start.ts';
export { failWhenMoved, isCopy, markAsOriginal } from './state/origin.ts';
export { isServer, readMachineRecord } from './state/machine-record.ts';
export { type KnownProcess, childProcess, isPaused, processIdentity, signalProcess } from './state/process-identity.ts';
export {
  type RunningCluster,
  type RunningProcess,
  etcdctlEnvironment,
  readRunning,
  writeRunning,
  shellExports,
  shellQuote,
} from './state/running-file.ts';
export {
  type StateDirectory,
  defaultMachineState,
  isLocalCluster,
  machineRunDirectory,
  prepareStateDirectory,
  projectMarker,
  stateDirectory,
  stateDirectoryAt,
} from './state/state-directory.ts';
export { machineTimings } from './config/machine-spec.ts';
export { tuneForBackup, tuneForSupervisor } from './components/v8-flags.ts';
export {
  installService,
  mergeKubeconfig,
  refreshRegistrations,
  removeRegistrations,
  serviceOf,
  uninstallService,
} from './user/registrations.ts';
export type { ServiceSpec } from './user/user-service.ts';

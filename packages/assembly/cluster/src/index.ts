/** Cluster configs, specs and state directories, and a cluster on this machine. README.md lists the package's other entry points. */
export { type Assembly, assembleCluster, untilStarted } from './assembly/assemble.ts';
export { environmentOf } from './assembly/launch.ts';
export { AlreadyUpError, type LocalCluster, type Progress, withLocalCluster } from '../../local-cluster/src/supervisor/local-cluster.ts';
export { flagsOfConfigFile } from './components/control-plane/brain-config-file.ts';
export { type AdminClients, daemonOptions, startComponent } from './manager/component.ts';
export { ensureExternalIpList } from '../../machines/src/components/external-ip-list.ts';
export { relayHostDns } from '../../local-cluster/src/sandbox/host-dns.ts';
export { type ClusterConfig, maxNodes, namePattern } from '../../local-cluster/src/config/cluster-config.ts';
export { loadClusterConfig, parseClusterConfig } from '../../local-cluster/src/config/load.ts';
export { localSpec } from '../../local-cluster/src/plan/local-spec.ts';
export { drawPorts } from '../../local-cluster/src/config/ports.ts';
export { claimRanges } from '../../local-cluster/src/config/ranges.ts';
export { type ClusterSize, withSize } from '../../local-cluster/src/config/resize.ts';
export { type ManagedComponent, createComponentManager } from './manager/component-manager.ts';
export { type ProcessEvent, type SupervisedProcess, startSupervisedProcess } from './manager/supervised-process.ts';
export {
  configFileOf,
  defaultConfigName,
  packageFiles,
  schedulerConfigFileOf,
  shippedConfig,
} from './package-files.ts';
export { type PodWait, nodeDirectories, openPodShutdown } from './node-lifecycle/pod-shutdown.ts';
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
export { claimProject, releaseProject } from '../../local-cluster/src/project/claim-project.ts';
export { type ProjectConflict, isConflict } from '../../local-cluster/src/project/match-project.ts';
export { pointerFile, writePointer } from '../../local-cluster/src/project/pointer.ts';
export { type ProjectClusters, findProjectClusters, listedClusters } from '../../local-cluster/src/project/project-clusters.ts';
export {
  type Project,
  hasState,
  hasUnfinishedMigration,
  projectOfCluster,
  projectsDirectory,
} from '../../local-cluster/src/state/project-records.ts';
export type { ClusterSpec } from './spec.ts';
export { contextNameOf } from '../../local-cluster/src/state/context-name.ts';
export { type LastStart, readLastStart, writeLastStart } from '../../local-cluster/src/state/last-start.ts';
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
export { machineTimings } from '../../machines/src/spec.ts';
export { tuneForBackup, tuneForSupervisor } from './components/v8-flags.ts';
export {
  installService,
  mergeKubeconfig,
  refreshRegistrations,
  removeRegistrations,
  serviceOf,
  uninstallService,
} from '../../local-cluster/src/user/registrations.ts';
export type { ServiceSpec } from '../../local-cluster/src/user/user-service.ts';

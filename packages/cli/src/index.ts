/** The parts of the command, for its tests. Nothing of ours imports this package. */
export { chooseRunning } from './commands/choose-cluster.ts';
export { type CertsCommandOptions, runCerts } from './commands/certs.ts';
export { runDown } from './commands/down.ts';
export { type ClusterConfig } from './config/cluster-config.ts';
export { loadClusterConfig, parseClusterConfig } from './config/load.ts';
export { type Backend, type Forwarder, type ForwarderOptions, startForwarder } from './forwarder.ts';
export {
  type CertificateFiles,
  type CertificateSpec,
  type ClusterCertificates,
  ensureClusterCertificates,
} from './pki/cluster-certificates.ts';
export { writeKubeconfig } from './pki/kubeconfig.ts';
export { etcdctlEnvironment } from './state/etcdctl-environment.ts';
export { prepareStateDirectory, stateDirectory } from './state/state-directory.ts';
export { processIdentity } from './supervisor/process-identity.ts';
export { untilStarted } from './supervisor/readiness.ts';
export {
  type ProcessEvent,
  type ProcessSpec,
  type SupervisedProcess,
  startSupervisedProcess,
} from './supervisor/supervised-process.ts';
export { flagsOfConfigFile } from './components/brain-config-file.ts';
export { loadComponent } from './components/load-component.ts';
export { planAll } from './supervisor/plan.ts';
export { parseManifests } from './kube/manifests.ts';
export { readinessOf } from './embedded/readiness.ts';
export type { Cluster } from './embedded/options.ts';
export type { startCluster } from './embedded/start-cluster.ts';
export type { ClusterView } from './view/observe.ts';
export { renderChanges, renderView, scheduledBetween } from './view/render.ts';
export { createLiveScreen } from './view/screen.ts';
export { renderSummary } from './view/summary.ts';
export { environmentOf } from './supervisor/launcher.ts';
export { untilNamespaceChanges } from './components/namespace-change.ts';
export { forwardOutward } from './supervisor/outward.ts';

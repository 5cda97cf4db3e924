/**
 * The main entry point for local clusters, which run entirely on this machine. It exports their config, their
 * supervisor, their association with a project, and their entries in the user's kubeconfig and services. README.md
 * lists the other entry points.
 */
export { type SubordinateFiles, visitSubordinateFiles } from '@flotilla/linux';
export { type ClusterConfig, maxNodes, namePattern } from './config/cluster-config.ts';
export { loadClusterConfig, parseClusterConfig } from './config/load.ts';
export { type ClusterSize, withSize } from './config/resize.ts';
export { checkLimitsAndFileSystems } from './machine/checks.ts';
export { clusterEnvironment, isClusterEnvironment, settlePathVariables } from './machine/environment.ts';
export { requireUsableFileSystem } from './machine/file-system.ts';
export { watchInstallation } from './machine/installation.ts';
export { clusterUmask, raiseSoftLimits } from './machine/limits.ts';
export { claimProject, releaseProject } from './project/claim-project.ts';
export { type ComposeDoubt, findComposeCluster, findVolumeSurprises } from './project/compose-cluster.ts';
export { type ProjectConflict, isConflict } from './project/match-project.ts';
export { pointerFile, writePointer } from './project/pointer.ts';
export { type ProjectClusters, findProjectClusters, listedClusters } from './project/project-clusters.ts';
export { selectSubordinateFiles } from './project/subordinate-files.ts';
export { type ClusterLock, describeHolder, findLockHolders, lockCluster } from './state/cluster-lock.ts';
export {
  type ComposeRecord,
  readComposeRecords,
  removeComposeRecords,
  writeComposeRecord,
} from './state/compose-records.ts';
export { forgetOutsideProjects, recordOutsideProject } from './user/outside-projects.ts';
export { kubeconfigContextName } from './state/context-name.ts';
export { type LastStart, readLastStart, writeLastStart } from './state/last-start.ts';
export { type Project, hasState, projectOfCluster } from './state/project-records.ts';
export { isSharedCluster, sharedCluster, sharedClusterBase, sharedClusterName } from './state/shared-cluster.ts';
export { type LocalCluster, withLocalCluster } from './supervisor/local-cluster.ts';
export { AlreadyUpError } from './supervisor/prepare.ts';
export type { Progress } from './supervisor/status-file.ts';
export {
  enterUserScope,
  findLogoutProblem,
  isLingering,
  lingerCommand,
  losesSharedMemoryAtLogout,
} from './user/login-session.ts';
export {
  installService,
  mergeKubeconfig,
  refreshRegistrations,
  removeRegistrations,
  clusterUserService,
  uninstallService,
} from './user/registrations.ts';
export type { ServiceSpec } from './user/user-service.ts';

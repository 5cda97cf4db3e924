/**
 * The client side of the Compose add-on. It loads Compose files, translates them to Kubernetes objects, and writes
 * those objects to a cluster.
 */
export { applyProject, planServices, previewProject, pruneFiles } from './cluster/apply.ts';
export { buildFilesPod, isAtRest, releaseFiles } from './cluster/file-access.ts';
export {
  type RestartOptions,
  cancelBlockedStarts,
  findServicesToStop,
  removeServices,
  restartServices,
  stopServices,
} from './cluster/lifecycle.ts';
export {
  type Goal,
  findFinalExitCode,
  assessConditions,
  assessDependencies,
  assessServiceProgress,
  hasExited,
  isAwaitedJob,
  listOptionalFailures,
  hasPartlyExited,
} from './cluster/progress.ts';
export {
  type FollowedState,
  type ProjectState,
  type ServiceState,
  type Site,
  followState,
  readState,
} from './cluster/project-state.ts';
export { findNewerImageId, pinImage, pullForTask, pullOnNodes } from './cluster/pulled-images.ts';
export { replacesReplicas } from './cluster/recreation.ts';
export { withLogReader } from './cluster/inert-pods.ts';
export { type ServiceReplica, listReplicasOf } from './cluster/replicas.ts';
export { listProjects, storedProject } from './cluster/stored-project.ts';
export {
  type ProjectVolume,
  attachedAnonymousClaims,
  listMountedClaims,
  listRemovableVolumes,
  listVolumes,
  isNamedVolumeOf,
  removeVolumes,
} from './cluster/volumes.ts';
export { listVariables } from './loader/interpolation.ts';
export { type LoadChecks, loadProject } from './loader/load.ts';
export {
  type Project,
  canonicalForm,
  readSecretOrConfig,
  resolveServiceImage,
  inDependencyOrder,
  selectServices,
  requireService,
  withServices,
  withoutUnusedResources,
} from './loader/project.ts';
export type { WatchRule } from './loader/schema.ts';
export { projectNamespace } from './translation/context.ts';
export { findProtectedClaims } from './translation/keep-id.ts';
export {
  type ServiceOverrides,
  oneOffKey,
  oneOffNameOf,
  overrideService,
  toOneOff,
  withPreStartHook,
} from './translation/one-off.ts';
export { translateDependencies } from './translation/service.ts';
export { buildWarnings, translate } from './translation/translate.ts';
export { releaseSharedResources } from './cluster/shared-resources.ts';
export { createNamedVolume, listUnusedLinks } from './cluster/shared-volumes.ts';
export { checkBuild, inBuildOrder, resolveImageContexts } from './translation/build.ts';

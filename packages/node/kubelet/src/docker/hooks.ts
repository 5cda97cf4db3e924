/**
 * The hooks through which a pod's Docker options change what the kubelet does, one for each stage of the pod's life. For a
 * pod without these options, each gives Kubernetes' behavior. Only this folder reads the options, and other folders
 * import only this file of it, as lint rules ensure.
 */
import { type Container, type Pod, dockerAnnotation, dockerOptionsOf } from '@flotilla/api';
import { beginExec } from './commands.ts';
import { findOtherNetwork, withProcessOptions } from './container-options.ts';
import { createHookFailures } from './hook-failures.ts';
import {
  dockerConditions,
  dockerUserName,
  isFilledFromImage,
  isFirst,
  needsDockerSettings,
  probesFromImageHealthcheck,
  unmountedImageVolumes,
  withoutStaleImageVolumes,
} from './image-settings.ts';
import { checkBindSource } from './mounts.ts';
import { dockerHostsLines, followHosts, networkDomains, withDockerNames } from './names.ts';
import { createPause, mayBePaused } from './pause.ts';
import { withReplicaImages } from './replica-image.ts';
import { openReplicas } from './replicas.ts';

export type { DockerOptionsContext } from './container-options.ts';
export type { HookFailures } from './hook-failures.ts';
export type { Pause, PauseCondition } from './pause.ts';
export type { Replicas, ReplicasWrapper } from './replicas.ts';

export const admissionHooks = {
  /** The annotations that a runtime without images ignores. */
  annotations: [dockerAnnotation],
  /** This is safe: wherever Pod Security admits an unsafe sysctl, it admits a privileged pod, which could set it. */
  allowsAnySysctl: (pod: Pod): boolean => dockerOptionsOf(pod).anySysctl === true,
};

export const volumeHooks = {
  checkBindSource,
  isFilledFromImage,
  /** In Docker, unlike in Kubernetes, the mounts below a read-only mount are read-only by default. */
  protectsSubmounts: ({ metadata }: Pod): boolean => metadata.annotations?.[dockerAnnotation] !== undefined,
  protectedClaims: (pod: Pod): readonly string[] => dockerOptionsOf(pod).protectedClaims ?? [],
};

export const imageHooks = {
  needsImageConfig: needsDockerSettings,
  userName: dockerUserName,
  probesFromImageHealthcheck,
  unmountedImageVolumes,
  withoutStaleImageVolumes,
  openReplicas,
  withReplicaImages,
  /** Only the first container of a replica keeps its writable layer. */
  keepsLayer: isFirst,
};

export const networkHooks = {
  findOtherNetwork,
  withNames: withDockerNames,
  searchDomains: networkDomains,
  followHosts,
  hostsLines: dockerHostsLines,
  /** Returns the name of the Service whose changes also change the pod's `/etc/hosts`. */
  hostsSource: (pod: Pod): string | undefined => dockerOptionsOf(pod).hostsFrom,
};

export const runHooks = {
  withProcessOptions,
  beginExec,
  createPause,
  createHookFailures,
  conditions: dockerConditions,
  keepsLog: (pod: Pod, container: Container): boolean => !(dockerOptionsOf(pod).keepsNoLog && isFirst(pod, container)),
  /** Kubernetes ignores a probe that could not run, whereas Docker counts such a health check as failed. */
  countsProbeErrors: (pod: Pod): boolean => Boolean(dockerOptionsOf(pod).healthcheck),
  /** A replica's status tells a health check that has not succeeded yet from one that has failed. */
  reportsFailedReadiness: (pod: Pod): boolean => Boolean(dockerOptionsOf(pod).replica),
};

export const stopHooks = {
  mayBePaused,
  hasRunPreStop: (pod: Pod): boolean => Boolean(dockerOptionsOf(pod).hasRunPreStop),
  /** For a stop timeout of 0, the API server sets a grace period of 1 s, because 0 would delete the Pod object at once. */
  skipsGracePeriod: (pod: Pod): boolean =>
    pod.metadata.deletionGracePeriodSeconds === 1 && dockerOptionsOf(pod).stopTimeoutSeconds === 0,
};

/**
 * The hooks through which a pod's Docker options change what the kubelet does, one for each stage of the pod's life. For a
 * pod without these options, each gives Kubernetes' behavior. Only this folder reads the options, as a lint rule ensures.
 */
import { type Container, type Pod, dockerAnnotation, dockerOptionsOf } from '@flotilla/api';
import { findOtherNetwork, withProcessOptions } from './container-options.ts';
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
import { dockerHostsLines, networkDomains, withDockerNames } from './names.ts';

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
};

export const networkHooks = {
  findOtherNetwork,
  withNames: withDockerNames,
  searchDomains: networkDomains,
  hostsLines: dockerHostsLines,
  /** Returns the name of the Service whose changes also change the pod's `/etc/hosts`. */
  hostsSource: (pod: Pod): string | undefined => dockerOptionsOf(pod).hostsFrom,
};

export const runHooks = {
  withProcessOptions,
  conditions: dockerConditions,
  keepsLog: (pod: Pod, container: Container): boolean => !(dockerOptionsOf(pod).keepsNoLog && isFirst(pod, container)),
  /** Kubernetes ignores a probe that could not run, whereas Docker counts such a health check as failed. */
  countsProbeErrors: (pod: Pod): boolean => Boolean(dockerOptionsOf(pod).healthcheck),
  /** A replica's status tells a health check that has not succeeded yet from one that has failed. */
  reportsFailedReadiness: (pod: Pod): boolean => Boolean(dockerOptionsOf(pod).replica),
};

export const stopHooks = {
  hasRunPreStop: (pod: Pod): boolean => Boolean(dockerOptionsOf(pod).hasRunPreStop),
  /** For a stop timeout of 0, the API server sets a grace period of 1 s, because 0 would delete the Pod object at once. */
  skipsGracePeriod: (pod: Pod): boolean =>
    pod.metadata.deletionGracePeriodSeconds === 1 && dockerOptionsOf(pod).stopTimeoutSeconds === 0,
};

/** Applies the `DockerOptions` that depend on a container's image: its users, files, HEALTHCHECK and VOLUME instructions. */
import { posix } from 'node:path';
import {
  type Container,
  type Pod,
  type Probes,
  dockerOptionsOf,
  healthcheckPendingCondition,
  healthcheckProbes,
  imageHealthcheckCondition,
} from '@flotilla/api';
import type { Image, Mount } from '@flotilla/cri';
import { type PodView, containerAttempts } from '../pod/pod-view.ts';

/**
 * Returns the name of the user as whom the container should run, according to the pod's Docker options. The
 * name is ignored if `runAsUser` is set. It is also ignored with `runAsNonRoot`, because the named user could be
 * root.
 */
export function dockerUserName({ metadata, spec }: Pod, { securityContext }: Container): string | undefined {
  const { runAsUser, runAsNonRoot } = { ...spec.securityContext, ...securityContext };
  return runAsUser === undefined && runAsNonRoot !== true ? dockerOptionsOf({ metadata }).user || undefined : undefined;
}

/**
 * Returns true if the named volume should be populated with the image's files. That writes to the volume, so it never
 * applies to a hostPath or a read-only claim.
 */
export function isFilledFromImage(pod: Pod, name: string): boolean {
  const { emptyDir, persistentVolumeClaim: claim } = pod.spec.volumes?.find((volume) => volume.name === name) ?? {};
  const isWritable = emptyDir !== undefined || (claim !== undefined && claim.readOnly !== true);
  return isWritable && dockerOptionsOf(pod).filledVolumes?.includes(name) === true;
}

/** Whether the pod needs the image's HEALTHCHECK or VOLUME directories, which are not part of CRI's image status. */
export function needsDockerSettings(pod: Pod): boolean {
  const { healthcheck, imageVolumes } = dockerOptionsOf(pod);
  return (healthcheck ?? imageVolumes) !== undefined;
}

function volumeDirectories(image: Image | undefined): readonly string[] {
  return (image?.volumes ?? []).map((path) => posix.resolve('/', path)).filter((path) => path !== '/');
}

/**
 * Returns the image's VOLUME directories that the pod's first container does not mount. This applies only to pods with
 * the `imageVolumes` option, which declares that all VOLUME directories are mounted.
 */
export function unmountedImageVolumes(pod: Pod, container: Container, image: Image | undefined): readonly string[] {
  if (!dockerOptionsOf(pod).imageVolumes || !isFirst(pod, container)) return [];
  const mounted = (container.volumeMounts ?? []).map(({ mountPath }) => posix.resolve('/', mountPath));
  return volumeDirectories(image).filter((path) => !mounted.includes(path));
}

/**
 * Removes the mounts that were added for an image's VOLUME directory (see the `imageVolumes` option) if the current
 * image no longer declares that directory.
 */
export function withoutStaleImageVolumes(
  pod: Pod,
  mounts: readonly Mount[],
  image: Image | undefined,
): readonly Mount[] {
  const paths = dockerOptionsOf(pod).imageVolumes;
  if (!paths) return mounts;
  const declared = volumeDirectories(image);
  return mounts.filter(({ container_path: path }) => !paths.includes(path) || declared.includes(path));
}

/**
 * Returns true if this is the pod's first container. In the pod of a Compose service, that is the service's own
 * container, and any others are injected sidecars or debug containers.
 */
export function isFirst({ spec }: Pod, { name }: Container): boolean {
  return spec.containers[0]?.name === name;
}

/**
 * Converts the image's HEALTHCHECK to probes. Returns undefined unless the pod requests that and the
 * container has no probes of its own.
 */
export function probesFromImageHealthcheck(
  pod: Pod,
  container: Container,
  image: Image | undefined,
): Probes | undefined {
  const asked = dockerOptionsOf(pod).healthcheck;
  const check = image?.healthcheck;
  if (!asked || !check || hasProbes(container)) return undefined;
  return healthcheckProbes({
    ...asked,
    test: check.test,
    intervalSeconds: asked.intervalSeconds || check.intervalSeconds,
    timeoutSeconds: asked.timeoutSeconds || check.timeoutSeconds,
    startPeriodSeconds: asked.startPeriodSeconds || check.startPeriodSeconds,
    retries: asked.retries || check.retries,
  });
}

function hasProbes({ startupProbe, livenessProbe, readinessProbe }: Probes): boolean {
  return (startupProbe ?? livenessProbe ?? readinessProbe) !== undefined;
}

/** Returns the type and verdict of each pod condition that answers the pod's Docker options. */
export function dockerConditions(
  pod: Pod,
  view: PodView,
  isReadinessPending: (containerId: string) => boolean,
): readonly (readonly [string, { readonly holds: boolean }])[] {
  const [first] = pod.spec.containers;
  if (dockerOptionsOf(pod).replica && first?.readinessProbe) {
    const [latest] = containerAttempts(view, first.name);
    return [[healthcheckPendingCondition, { holds: !latest || isReadinessPending(latest.id) }]];
  }
  if (!dockerOptionsOf(pod).healthcheck || !first || hasProbes(first)) return [];
  const created = containerAttempts(view, first.name)[0]?.createdFrom;
  return created ? [[imageHealthcheckCondition, { holds: hasProbes(created.probes ?? {}) }]] : [];
}

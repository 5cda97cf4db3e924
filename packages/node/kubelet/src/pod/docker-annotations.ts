/** Reads the annotations by which a pod asks for Docker's treatment of its image (`dockerAnnotations`). */
import { posix } from 'node:path';
import { type Container, type Pod, type Probes, dockerAnnotations, healthcheckProbes } from '@flotilla/api';
import { OperatingError, isRecord } from '@flotilla/base';
import type { Image, Mount } from '@flotilla/cri';

/** These need a runtime with images. */
export const imageAnnotations: readonly string[] = [
  dockerAnnotations.healthcheck,
  dockerAnnotations.fillVolumes,
  dockerAnnotations.keptLayer,
  dockerAnnotations.startGate,
  dockerAnnotations.options,
];

function listOf({ metadata }: Pod, annotation: string): readonly string[] {
  return metadata.annotations?.[annotation]?.split(',') ?? [];
}

/** A user who is not sure to be other than root must not get past `runAsNonRoot`, so that setting wins, as `runAsUser` does. */
export function annotatedUserName({ metadata, spec }: Pod, { securityContext }: Container): string | undefined {
  const { runAsUser, runAsNonRoot } = { ...spec.securityContext, ...securityContext };
  return runAsUser === undefined && runAsNonRoot !== true
    ? metadata.annotations?.[dockerAnnotations.user] || undefined
    : undefined;
}

/** Filling writes, so it never applies to a directory of the host or a read-only claim. */
export function isFilledFromImage(pod: Pod, name: string): boolean {
  const { emptyDir, persistentVolumeClaim: claim } = pod.spec.volumes?.find((volume) => volume.name === name) ?? {};
  const isWritable = emptyDir !== undefined || (claim !== undefined && claim.readOnly !== true);
  return isWritable && listOf(pod, dockerAnnotations.fillVolumes).includes(name);
}

/** The domain in which the cluster DNS has the aliases on the pod's networks: `front.back.2.shop.net.cluster.local`. */
export function networkDomains(pod: Pod, clusterDomain: string): readonly string[] {
  const names = listOf(pod, dockerAnnotations.networks).filter((name) => /^[a-z][-a-z0-9]{0,62}$/.test(name));
  const domain = [...names, names.length, pod.metadata.namespace, 'net', clusterDomain].join('.');
  return names.length === 0 || domain.length > 253 ? [] : [domain];
}

/** Whether the pod needs the image's HEALTHCHECK or VOLUME directories, which are not part of CRI's image status. */
export function needsDockerSettings({ metadata: { annotations = {} } }: Pod): boolean {
  return dockerAnnotations.healthcheck in annotations || dockerAnnotations.imageVolumes in annotations;
}

function volumeDirectories(image: Image | undefined): readonly string[] {
  return (image?.volumes ?? []).map((path) => posix.resolve('/', path)).filter((path) => path !== '/');
}

/** Returns the image's VOLUME directories that the pod's first container does not mount, if the pod has promised to mount them all. */
export function unmountedImageVolumes(pod: Pod, container: Container, image: Image | undefined): readonly string[] {
  if (pod.metadata.annotations?.[dockerAnnotations.imageVolumes] === undefined || !isFirst(pod, container)) return [];
  const mounted = (container.volumeMounts ?? []).map(({ mountPath }) => posix.resolve('/', mountPath));
  return volumeDirectories(image).filter((path) => !mounted.includes(path));
}

/**
 * Leaves out the mounts that the pod has only for a VOLUME directory which this image does not declare.
 * @throws OperatingError `CONTAINER_CONFIG`
 */
export function withoutStaleImageVolumes(
  pod: Pod,
  mounts: readonly Mount[],
  image: Image | undefined,
): readonly Mount[] {
  const text = pod.metadata.annotations?.[dockerAnnotations.imageVolumes];
  if (text === undefined) return mounts;
  const paths: readonly unknown[] = parseAnnotation(
    text,
    Array.isArray,
    `${dockerAnnotations.imageVolumes} must be a JSON list`,
  );
  const declared = volumeDirectories(image);
  return mounts.filter(({ container_path: path }) => !paths.includes(path) || declared.includes(path));
}

/** Whether the container's program waits until a client has attached. */
export function hasStartGate(pod: Pod, container: Container): boolean {
  const isAsked = pod.metadata.annotations?.[dockerAnnotations.startGate] === 'true';
  return isAsked && container.stdin === true && isFirst(pod, container);
}

/** The other containers of a Compose service's pod were injected, or are there for debugging. */
export function isFirst({ spec }: Pod, { name }: Container): boolean {
  return spec.containers[0]?.name === name;
}

/**
 * The probes of the image's HEALTHCHECK, if the pod asks for them and the container has none.
 * @throws OperatingError `CONTAINER_CONFIG`
 */
export function probesFromImageHealthcheck(
  pod: Pod,
  container: Container,
  image: Image | undefined,
): Probes | undefined {
  const text = pod.metadata.annotations?.[dockerAnnotations.healthcheck];
  const check = image?.healthcheck;
  if (text === undefined || !check || (container.startupProbe ?? container.livenessProbe ?? container.readinessProbe))
    return undefined;
  const asked = parseAnnotation(text, isRecord, `${dockerAnnotations.healthcheck} must be a JSON object`);
  const startInterval = asked['startIntervalSeconds'];
  const setting = (name: Exclude<keyof typeof check, 'test'>): number => {
    const value = asked[name];
    return typeof value === 'number' && value > 0 ? Math.ceil(value) : check[name];
  };
  return healthcheckProbes({
    test: check.test,
    intervalSeconds: setting('intervalSeconds'),
    timeoutSeconds: setting('timeoutSeconds'),
    startPeriodSeconds: setting('startPeriodSeconds'),
    retries: setting('retries'),
    startIntervalSeconds: Number.isSafeInteger(startInterval) ? Math.max(0, Number(startInterval)) : 0,
    restarts: asked['restarts'] === true,
  });
}

function parseAnnotation<T>(text: string, isValid: (value: unknown) => value is T, rule: string): T {
  const problem = `the annotation ${rule}`;
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw new OperatingError('CONTAINER_CONFIG', problem, { cause: error });
  }
  if (isValid(value)) return value;
  throw new OperatingError('CONTAINER_CONFIG', problem);
}

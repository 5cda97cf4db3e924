/**
 * Annotations that ask for what Docker does and the spec of a pod or Service can't say. The add-on `compose` writes them; the
 * kubelet, the proxy and the cluster DNS read them.
 */
import type { Container, Pod } from '../object.ts';

export const dockerAnnotations = {
  /** On a pod: `USER[:GROUP]` with names from the image, for the containers without `runAsUser`. */
  user: 'flotilla.dev/user',
  /** On a pod: a `HealthcheckRequest` as JSON. Containers without probes get those of their image's HEALTHCHECK. */
  healthcheck: 'flotilla.dev/healthcheck',
  /** On a pod: names of claim and emptyDir volumes, with commas. An empty one is filled with what the image has at its mount path. */
  fillVolumes: 'flotilla.dev/fill-volumes',
  /**
   * On a pod: a JSON list of the mount paths that it has only for its image's VOLUME directories. Those that the image does not declare
   * are not mounted. A container whose image declares a directory that it does not mount is not started: see `missingImageVolumes`.
   */
  imageVolumes: 'flotilla.dev/image-volumes',
  /** On a pod: `SERVICE/KEY`. Its first container continues with the writable layer of an earlier one of this namespace, node and value. */
  keptLayer: 'flotilla.dev/kept-layer',
  /**
   * On a pod with `keptLayer`, with the value `true`: it only visits the files of an earlier container. It gets that layer on top of any
   * image, and waits while another pod has it.
   */
  visitsLayer: 'flotilla.dev/visits-layer',
  /** On a pod, with the value `true`: the program of its first container, which needs `stdin`, waits for `kubeletCommands.start`. */
  startGate: 'flotilla.dev/start-gate',
  /** On a pod: the seconds that replace its grace period if it is deleted without one. With 0 it is killed without a stop signal. */
  stopTimeout: 'flotilla.dev/stop-timeout',
  /** On a pod, with the value `true`: on an ordinary user's node, its containers keep that user's ids, as with Podman's `keep-id`. */
  keepId: 'flotilla.dev/keep-id',
  /** On a pod: names of claims, with commas. If it keeps the user's ids, the node leaves the owners of their files as they are. */
  protectedClaims: 'flotilla.dev/protected-claims',
  /** On a Service: `KEY=COUNT`, with commas. Each node keeps up to COUNT writable layers of `SERVICE/KEY` while no pod uses them. */
  keptLayers: 'flotilla.dev/kept-layers',
  /** On a pod: `DockerOptions` as JSON. */
  options: 'flotilla.dev/docker-options',
  /** On a pod with the restart policy `Never`: how often its first container is started again, whatever its exit code. */
  maxRestarts: 'flotilla.dev/max-restarts',
  /** On a Service: lines of /etc/hosts, for the pods that name it in `DockerOptions.hostsFrom`. */
  hosts: 'flotilla.dev/hosts',
  /** On a pod: names of networks, with commas. The pod resolves an alias on the first of them that has it. */
  networks: 'flotilla.dev/networks',
  /** On a Service: `ALIAS.NETWORK`, with commas. An alias `NAME-#` stands for `NAME-1`, `NAME-2` and so on, one for each endpoint. */
  aliases: 'flotilla.dev/aliases',
  /** On a Service, with the value `true`: its cluster IP forwards every port and protocol to the endpoints of its first port. */
  allPorts: 'flotilla.dev/all-ports',
} as const;

/** Commands for `pods/exec` that the kubelet carries out itself. They need no program in the container. */
export const kubeletCommands = {
  /** Attaches to a container with `dockerAnnotations.startGate`, and lets its program start. The client gets all of the output. */
  start: 'flotilla.dev/start',
  /** Sends its argument, such as `SIGHUP` or `1`, to the container's main process. */
  signal: 'flotilla.dev/signal',
} as const;

/** Returns the seconds of `dockerAnnotations.stopTimeout`, or undefined if the pod has no valid one. */
export function stopTimeoutSeconds({ metadata }: Pod): number | undefined {
  const text = metadata.annotations?.[dockerAnnotations.stopTimeout] ?? '';
  return /^\d{1,9}$/.test(text) ? Number(text) : undefined;
}

const missingVolumesReason = 'ImageVolumesMissing';
const missingVolumesPrefix = "waiting for volumes for the image's VOLUME directories:";

/** The waiting state by which a kubelet reports the VOLUME directories that a pod with `dockerAnnotations.imageVolumes` lacks. */
export const missingImageVolumes = {
  reason: missingVolumesReason,
  /** Returns the state for these absolute paths. */
  describe: (paths: readonly string[]) => ({
    reason: missingVolumesReason,
    message: [missingVolumesPrefix, ...paths.map((path) => encodeURI(path))].join(' '),
  }),
  /** Returns the paths that the pod's first container waits for. */
  read: ({ status }: Pod): readonly string[] => {
    const { reason, message = '' } = status?.containerStatuses?.[0]?.state?.waiting ?? {};
    if (reason !== missingVolumesReason) return [];
    return message.slice(missingVolumesPrefix.length).trim().split(' ').filter(Boolean).map(decodeURI);
  },
};

/** A field that is absent or 0 has Docker's default. */
export interface DockerHealthcheck {
  /** `['CMD', …]`, `['CMD-SHELL', script]` or `['NONE']`. */
  readonly test?: readonly string[] | undefined;
  /** Default: 30. */
  readonly intervalSeconds?: number | undefined;
  /** Default: 30. */
  readonly timeoutSeconds?: number | undefined;
  /** Default: 3. */
  readonly retries?: number | undefined;
  /** Default: 0. */
  readonly startPeriodSeconds?: number | undefined;
  /** The interval until the first check has succeeded. Default: 5 with `restarts`, and otherwise `intervalSeconds`. */
  readonly startIntervalSeconds?: number | undefined;
}

export interface HealthcheckRequest extends DockerHealthcheck {
  /** Whether an unhealthy container is restarted. Default: it is only not ready. */
  readonly restarts?: boolean | undefined;
}

export type Probes = Pick<Container, 'startupProbe' | 'livenessProbe' | 'readinessProbe'>;

const defaultStartIntervalSeconds = 5;
/** A startup probe with this threshold never restarts its container. */
const endlessThreshold = 2 ** 31 - 1;

export function healthcheckProbes(check: HealthcheckRequest): Probes {
  const [type, ...words] = check.test ?? [];
  if (type !== 'CMD' && type !== 'CMD-SHELL') return {};
  const command = (type === 'CMD' ? words : ['/bin/sh', '-c', words.join(' ')]).map(withoutExpansion);
  const probe = {
    exec: { command },
    periodSeconds: check.intervalSeconds || 30,
    timeoutSeconds: check.timeoutSeconds || 30,
    failureThreshold: check.retries || 3,
  };
  const periodSeconds = check.startIntervalSeconds || Math.min(probe.periodSeconds, defaultStartIntervalSeconds);
  if (check.restarts !== true) {
    const startupProbe = { ...probe, periodSeconds, failureThreshold: endlessThreshold };
    return { readinessProbe: probe, ...(check.startIntervalSeconds && { startupProbe }) };
  }
  const failureThreshold = Math.ceil(secondsToBecomeHealthy(check) / periodSeconds);
  return { startupProbe: { ...probe, periodSeconds, failureThreshold }, livenessProbe: probe };
}

/** The time after its start at which a container whose checks all fail is unhealthy. */
export function secondsToBecomeHealthy({
  startPeriodSeconds = 0,
  retries,
  intervalSeconds,
}: DockerHealthcheck): number {
  return startPeriodSeconds + (retries || 3) * (intervalSeconds || 30);
}

/** Escapes a command, argument or variable, so that the kubelet does not expand `$(NAME)` in it. */
export function withoutExpansion(text: string): string {
  return text.replaceAll('$', () => '$$');
}

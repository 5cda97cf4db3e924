/**
 * Annotations that ask for what Docker does and the spec of a pod or Service can't say. The add-on `compose` writes them; the
 * kubelet, the proxy and the cluster DNS read them.
 */
import type { Container } from '../object.ts';

export const dockerAnnotations = {
  /** On a pod: `USER[:GROUP]` with names from the image, for the containers without `runAsUser`. */
  user: 'flotilla.dev/user',
  /** On a pod: a `HealthcheckRequest` as JSON. Containers without probes get those of their image's HEALTHCHECK. */
  healthcheck: 'flotilla.dev/healthcheck',
  /** On a pod: names of claim and emptyDir volumes, with commas. An empty one is filled with what the image has at its mount path. */
  fillVolumes: 'flotilla.dev/fill-volumes',
  /** On a pod: names of networks, with commas. The pod resolves an alias on the first of them that has it. */
  networks: 'flotilla.dev/networks',
  /** On a Service: `ALIAS.NETWORK`, with commas. */
  aliases: 'flotilla.dev/aliases',
  /** On a Service, with the value `true`: its cluster IP forwards every port and protocol to the endpoints of its first port. */
  allPorts: 'flotilla.dev/all-ports',
} as const;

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
}

export interface HealthcheckRequest extends DockerHealthcheck {
  /** Whether an unhealthy container is restarted. Default: it is only not ready. */
  readonly restarts?: boolean | undefined;
}

export type Probes = Pick<Container, 'startupProbe' | 'livenessProbe' | 'readinessProbe'>;

/** Docker's `start_interval`. */
const startIntervalSeconds = 5;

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
  if (check.restarts !== true) return { readinessProbe: probe };
  const periodSeconds = Math.min(probe.periodSeconds, startIntervalSeconds);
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

/** Defines a life cycle, which is a pod and the actions that follow its creation, and converts it to a Pod's spec. */
import type { Container, PodSpec } from '@flotilla/api';

/** The handler of a probe or hook. `missing` runs a program that the image lacks. */
type Handler = 'http' | 'tcp' | 'exec' | 'missing' | 'sleep';

/** A container that runs `actor.c`. Its name begins with its role: `init`, `sidecar` or `main`. */
export interface Actor {
  readonly name: string;
  /** The exit codes of the first attempts, which exit at once. Later attempts keep running. */
  readonly exits?: readonly number[] | undefined;
  /** The exit code after SIGTERM. Default: 0. */
  readonly onSigterm?: number | 'ignore' | undefined;
  readonly restartPolicy?: string | undefined;
  /** The exit code that a rule in `restartPolicyRules` names. */
  readonly restartsOn?: number | undefined;
  readonly restartsOnResize?: true | undefined;
  readonly startup?: Handler | undefined;
  readonly liveness?: Handler | undefined;
  readonly readiness?: Handler | undefined;
  readonly postStart?: Handler | undefined;
  readonly preStop?: Handler | undefined;
  /** The probe or hook that fails at first. */
  readonly failing?: 'startup' | 'readiness' | 'postStart' | 'preStop' | undefined;
}

export type Action = (
  | { readonly type: 'exit'; readonly container: string; readonly code: number }
  | { readonly type: 'failLiveness' | 'toggleReadiness'; readonly container: string }
  | { readonly type: 'changeImage'; readonly container: string; readonly tag: 'two' | 'absent' }
  | { readonly type: 'resize'; readonly container: string; readonly memory: string }
  /** `deleteSlowly` has an endless grace period, so a container that ignores SIGTERM runs until `release`. */
  | { readonly type: 'delete' | 'deleteSlowly' | 'release' | 'evict' | 'passDeadline' }
) & {
  /** If set, the kubelet is killed before the action, and started again after it. */
  readonly restartsKubelet?: true | undefined;
};

export interface LifeCycle {
  readonly restartPolicy: string;
  readonly actors: readonly Actor[];
  readonly actions: readonly Action[];
}

export const endlessSeconds = 3600;
export const actorImage = (tag: string): string => `localhost/actor:${tag}`;
export const roleOf = (name: string): string => name.replace(/\d+$/, '');
export const memoryResources = (memory: string) => ({ requests: { memory }, limits: { memory } });

/** Returns the pod's spec. Its containers share `directory` with the test. */
export function toPodSpec({ restartPolicy, actors }: LifeCycle, directory: string): PodSpec {
  const containers = actors.map((actor, index) => toContainer(actor, 8000 + index));
  return {
    restartPolicy,
    // Only a container that has to be killed needs a time limit.
    terminationGracePeriodSeconds: actors.some(({ onSigterm }) => onSigterm === 'ignore') ? 8 : endlessSeconds,
    automountServiceAccountToken: false,
    dnsPolicy: 'Default',
    volumes: [{ name: 'shared', hostPath: { path: directory } }],
    initContainers: containers.filter(({ name }) => roleOf(name) !== 'main'),
    containers: containers.filter(({ name }) => roleOf(name) === 'main'),
  };
}

function toContainer(actor: Actor, port: number): Container {
  const { name, onSigterm = 0, exits = [], restartsOn } = actor;
  const handler = (check: 'startup' | 'liveness' | 'readiness' | 'postStart' | 'preStop') =>
    actor[check] &&
    {
      http: { httpGet: { path: `/${check}`, port } },
      tcp: { tcpSocket: { port } },
      exec: { exec: { command: ['/actor', 'check', name, check] } },
      missing: { exec: { command: ['/missing'] } },
      sleep: { sleep: { seconds: 1 } },
    }[actor[check]];
  const probe = (check: 'startup' | 'liveness' | 'readiness') => {
    const action = handler(check);
    // A command is expensive to run, and a connection is refused until the actor listens.
    const pace =
      action && 'exec' in action
        ? { periodSeconds: 3, failureThreshold: 1 }
        : { periodSeconds: 1, failureThreshold: 3 };
    return action && { ...action, ...pace, timeoutSeconds: 60 };
  };
  return {
    name,
    image: actorImage('one'),
    imagePullPolicy: 'Never',
    command: ['/actor', 'run', name, port, onSigterm, ...exits].map(String),
    workingDir: '/shared',
    volumeMounts: [{ name: 'shared', mountPath: '/shared' }],
    resources: memoryResources('32Mi'),
    restartPolicy: roleOf(name) === 'sidecar' ? 'Always' : actor.restartPolicy,
    ...(actor.restartPolicy &&
      restartsOn !== undefined && {
        restartPolicyRules: [{ action: 'Restart', exitCodes: { operator: 'In', values: [restartsOn] } }],
      }),
    ...(actor.restartsOnResize && { resizePolicy: [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }] }),
    startupProbe: probe('startup'),
    livenessProbe: probe('liveness'),
    readinessProbe: probe('readiness'),
    ...((actor.postStart ?? actor.preStop) && {
      lifecycle: { postStart: handler('postStart'), preStop: handler('preStop') },
    }),
  } as Container;
}

/**
 * Reaches a node through a temporary pod that runs no program, to pull an image, create a replica or read the logs of
 * stopped replicas. Unlike `nodes/proxy`, that needs no right beyond the project's namespace.
 */
import {
  type Container,
  type DockerOptions,
  type Pod,
  type PodSpec,
  encodeDockerOptions,
  notFound,
  pods,
} from '@flotilla/api';
import { awaitCondition, unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { Site } from './project-state.ts';

interface InertPod {
  readonly container: Pick<Container, 'name' | 'image' | 'imagePullPolicy'>;
  readonly spec: Partial<PodSpec>;
  readonly options?: DockerOptions;
  /** Returns true when the pod has served its purpose or is ready to, and throws if it never will. */
  readonly isSettled: (pod: Pod) => boolean;
  readonly signal: AbortSignal;
}

/** These settings satisfy the Pod Security level `restricted`, and a quota that requires limits. */
const inertContainer = {
  command: ['/dev/null/no-program'],
  resources: { limits: { cpu: '250m', memory: '64Mi' }, requests: { cpu: '0', memory: '0' } },
  securityContext: {
    runAsNonRoot: true,
    runAsUser: 65_534,
    allowPrivilegeEscalation: false,
    capabilities: { drop: ['ALL'] },
    seccompProfile: { type: 'RuntimeDefault' },
  },
};
/** Ends a pod whose command was killed before it could delete the pod. */
const activeDeadlineSeconds = 6 * 3600;
const nodeTimeoutMs = 60_000;

/**
 * Creates the pod, calls `use` once it has settled, and deletes it.
 * @throws OperatingError `NODE_UNAVAILABLE` if no kubelet reports on the pod for a minute
 */
export async function withInertPod<T>(
  { api, namespace }: Site,
  { container, spec, options, isSettled, signal }: InertPod,
  use: (pod: Pod) => T | Promise<T>,
): Promise<T> {
  const resource = api.resource(pods);
  const pod = await resource.create({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      namespace,
      name: '',
      generateName: `${container.name}-`,
      annotations: options && encodeDockerOptions(options),
    },
    spec: {
      ...spec,
      containers: [{ ...container, ...inertContainer }],
      restartPolicy: 'Never',
      automountServiceAccountToken: false,
      activeDeadlineSeconds,
    },
  });
  const { name } = pod.metadata;
  const waitUntil = (holds: (pod: Pod) => boolean, timeoutMs?: number): Promise<Pod | undefined> => {
    const podIfHolds = (found: Pod | undefined): Pod | false => {
      if (!found) throw notFound({ group: '', resource: 'pods' }, name);
      return holds(found) && found;
    };
    return awaitCondition(api, pods, podIfHolds, { namespace, name, signal, timeoutMs });
  };
  try {
    const isTaken = (one: Pod): boolean => isSettled(one) || one.status?.startTime !== undefined;
    const taken = isSettled(pod) ? pod : await waitUntil(isTaken, nodeTimeoutMs);
    const settled = taken && (isSettled(taken) ? taken : await waitUntil(isSettled));
    if (!settled) throw new OperatingError('NODE_UNAVAILABLE', 'the node does not answer: see `flotilla status`');
    return await use(settled);
  } finally {
    await unlessNotFound(resource.delete(pod.metadata, { gracePeriodSeconds: 0 }));
  }
}

/**
 * Calls `use` with a pod through which the logs of the project's replicas on a node can be read.
 * @param image any image that admission accepts; it is not pulled
 * @throws OperatingError `NODE_UNAVAILABLE`
 */
export function withLogReader(
  site: Site,
  { node, image, signal }: { readonly node: string; readonly image: string; readonly signal: AbortSignal },
  use: (pod: Pod) => Promise<void>,
): Promise<void> {
  const container = { name: 'logs', image, imagePullPolicy: 'Never' };
  const isSettled = ({ status }: Pod): boolean => status?.startTime !== undefined;
  return withInertPod(
    site,
    { container, spec: { nodeName: node }, options: { readsReplicaLogs: true }, isSettled, signal },
    use,
  );
}

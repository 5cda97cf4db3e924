/**
 * Pulls images on the nodes of a cluster, and marks the services that run an older image than the pulled one, so that
 * `up` recreates them.
 */
import { type Annotation, type Node, type Pod, isReady, nodes, pods } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { OperatingError, sleep, systemClock } from '@flotilla/base';
import { stackServices } from '../../stack-service/stack-service.ts';
import type { ProjectState, ServiceState, Site } from './project-state.ts';

/**
 * The StackService annotation in which `pullOnNodes` records the ID of a newly pulled image, if the service's replicas
 * run a different one.
 */
const pulledAnnotation = 'compose.flotilla.dev/pulled-image-id' satisfies Annotation<{
  on: 'StackService';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;
const pollMs = 250;

const imageIdOf = ({ status }: Pod): string => status?.containerStatuses?.[0]?.imageID ?? '';

/**
 * Returns the ID of the image that the service's tag now points to, if any replica runs a different image. Otherwise
 * returns undefined.
 * @param storedId the tag's image ID in this machine's image store, if the nodes use that store
 */
export function findNewerImageId(
  { object, pods: own }: ServiceState,
  storedId: string | undefined,
): string | undefined {
  const id = storedId ?? object.metadata.annotations?.[pulledAnnotation];
  return own.some((pod) => ![id, ''].includes(imageIdOf(pod))) ? id : undefined;
}

export interface NodePull {
  readonly image: string;
  readonly policy: 'Always' | 'IfNotPresent';
  /**
   * The services of the project. Those that run an older image than the pulled one are annotated for
   * `findNewerImageId`.
   */
  readonly state: ProjectState;
  readonly signal: AbortSignal;
}

/**
 * Pulls an image on every schedulable node, by creating on each node a pod whose command does not exist.
 * @throws OperatingError `IMAGE_PULL_FAILED` if no node is ready or a pull fails
 */
export async function pullOnNodes(site: Site, pull: NodePull): Promise<void> {
  const { api } = site;
  const names = (await api.resource(nodes).list()).items.filter(takesPods).map(({ metadata }) => metadata.name);
  if (names.length === 0) throw new OperatingError('IMAGE_PULL_FAILED', 'no node is ready: see `flotilla status`');
  const ids = new Map<string | undefined, string>();
  for (const outcome of await Promise.allSettled(names.map((node) => pullOnNode(site, node, pull)))) {
    if (outcome.status === 'rejected') throw outcome.reason;
    ids.set(outcome.value.spec.nodeName, imageIdOf(outcome.value));
  }
  for (const { object, pods: own } of pull.state.values()) {
    const outdated = own.find((pod) => ids.has(pod.spec.nodeName) && ids.get(pod.spec.nodeName) !== imageIdOf(pod));
    if (object.spec.task.image !== pull.image || !outdated) continue;
    const body = { metadata: { annotations: { [pulledAnnotation]: ids.get(outdated.spec.nodeName) } } };
    await unlessNotFound(
      api.resource(stackServices).patch(object.metadata, { type: 'application/merge-patch+json', body }),
    );
  }
}

function takesPods(node: Node): boolean {
  return isReady(node) && !node.spec?.taints?.some(({ effect }) => effect !== 'PreferNoSchedule');
}

/**
 * Pulls an image on one node by means of a temporary pod, which is deleted afterwards. Returns that pod, whose status
 * contains the image ID.
 */
async function pullOnNode(
  { api, namespace }: Site,
  nodeName: string,
  { image, policy, signal }: NodePull,
): Promise<Pod> {
  const resource = api.resource(pods);
  const securityContext = {
    runAsNonRoot: true,
    runAsUser: 65_534,
    allowPrivilegeEscalation: false,
    capabilities: { drop: ['ALL'] },
    seccompProfile: { type: 'RuntimeDefault' },
  };
  let pod = await resource.create({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace, name: '', generateName: 'pull-' },
    spec: {
      nodeName,
      containers: [{ name: 'pull', image, imagePullPolicy: policy, command: ['/dev/null/pull-only'], securityContext }],
      restartPolicy: 'Never',
      automountServiceAccountToken: false,
    },
  });
  try {
    while (imageIdOf(pod) === '') {
      const { phase, message, containerStatuses: [container] = [] } = pod.status ?? {};
      const { reason = '', message: why = reason } = container?.state?.waiting ?? {};
      if (phase === 'Failed' || /Err|BackOff|Invalid/.test(reason))
        throw new OperatingError('IMAGE_PULL_FAILED', `on node ${nodeName}: ${why || message}`);
      await sleep(systemClock, pollMs, signal);
      pod = await resource.get(pod.metadata, { signal });
    }
    return pod;
  } finally {
    await unlessNotFound(resource.delete(pod.metadata));
  }
}

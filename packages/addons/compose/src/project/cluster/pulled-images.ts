/**
 * Pulls images on the nodes of a cluster, and marks the services that run an older image than the pulled one, so that
 * `up` recreates them.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type Annotation,
  type Node,
  type Pod,
  type PodSpec,
  type StringMap,
  findCondition,
  isReady,
  isTerminating,
  nodes,
  replicaCreatedReason,
} from '@flotilla/api';
import { unlessForbidden, unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { placementFields } from '../../plan/placement.ts';
import { type Task, stackServices } from '../../stack-service/stack-service.ts';
import type { ProjectState, ServiceState, Site } from './project-state.ts';
import { withInertPod } from './inert-pods.ts';
import { listReplicasOf } from './replicas.ts';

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
/** The annotation on a stopped StackService that records the ID of the image that its first replica last ran. */
const lastImageAnnotation = 'compose.flotilla.dev/last-image-id' satisfies Annotation<{
  on: 'StackService';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

const imageIdOf = ({ status }: Pod): string => status?.containerStatuses?.[0]?.imageID ?? '';

/** Returns the annotation that remembers a service's image while the service has no pods. */
export function recordLastImage(service: ServiceState): StringMap {
  const [first] = listReplicaImages(service);
  return first ? { [lastImageAnnotation]: first.id } : {};
}

/** Returns the known image IDs of the replicas. The ID of one tag depends on a node's platform and runtime. */
function listReplicaImages(service: ServiceState): readonly { node: string | undefined; id: string }[] {
  return listReplicasOf(service).flatMap(({ pod, node }, index) => {
    const id = pod ? imageIdOf(pod) : index === 0 && service.object.metadata.annotations?.[lastImageAnnotation];
    return id ? { node, id } : [];
  });
}

/** Returns the ID of the image that the nodes last pulled for the service, if a replica has a different image. */
export function findNewerImageId(service: ServiceState): string | undefined {
  const pulled = service.object.metadata.annotations?.[pulledAnnotation];
  return listReplicaImages(service).some(({ id }) => id !== pulled) ? pulled : undefined;
}

export interface NodePull {
  readonly image: string;
  readonly policy: Task['pullPolicy'];
  /**
   * The services of the project. Those that run an older image than the pulled one are annotated for
   * `findNewerImageId`.
   */
  readonly state: ProjectState;
  readonly signal: AbortSignal;
}

/**
 * Pulls an image on every schedulable node.
 * @throws OperatingError `IMAGE_PULL_FAILED` if no node is ready or a pull fails
 */
export async function pullOnNodes(site: Site, pull: NodePull): Promise<void> {
  const { api } = site;
  const names = (await api.resource(nodes).list()).items.filter(takesPods).map(({ metadata }) => metadata.name);
  if (names.length === 0) throw new OperatingError('IMAGE_PULL_FAILED', 'no node is ready: see `flotilla status`');
  await pullAt(
    site,
    names.map((nodeName) => ({ nodeName })),
    pull,
  );
}

/**
 * Pulls a task's image on each node where the `updated` services have a replica, unless their placement changes.
 * Otherwise it uses one node that may run the task, preferably one that has a replica with that image.
 * @throws OperatingError `IMAGE_PULL_FAILED`, or `NODE_UNAVAILABLE` if no node takes the pod
 */
export async function pullForTask(
  site: Site,
  task: Task,
  { updated, ...context }: Pick<NodePull, 'state' | 'signal'> & { readonly updated: readonly ServiceState[] },
): Promise<void> {
  const { image, pullPolicy: policy, placement, pullSecrets } = task;
  const users = [...context.state.values()].filter(({ object }) => object.spec.task.image === image);
  const preferredNodes = [...new Set(users.flatMap(listReplicaImages).flatMap(({ node }) => node ?? []))];
  // Constraints on the role are left out, because their meaning depends on the nodes, which a tenant may not list.
  const constraints = placement?.constraints?.filter((one) => !one.includes('node.role'));
  const { affinity } = placementFields({ constraints }, { selector: {}, hasManagers: false, preferredNodes });
  const staying = updated.filter(({ object }) =>
    isDeepStrictEqual(object.spec.task.placement?.constraints, placement?.constraints),
  );
  const names = await findReplicaNodes(site, staying);
  const places = names.size > 0 ? [...names].map((nodeName) => ({ nodeName })) : [{ affinity }];
  const imagePullSecrets = pullSecrets?.map((name) => ({ name }));
  return pullAt(
    site,
    places.map((place) => ({ ...place, imagePullSecrets })),
    { ...context, image, policy },
  );
}

/** Returns the nodes of the services' replicas, except those that are down and must not block an update. */
async function findReplicaNodes({ api }: Site, services: readonly ServiceState[]): Promise<ReadonlySet<string>> {
  const replicas = services.flatMap(listReplicasOf);
  const listed = replicas.length > 0 ? await unlessForbidden(api.resource(nodes).list()) : undefined;
  const usable = listed?.items.filter(takesPods).map(({ metadata }) => metadata.name);
  // A tenant may not list nodes. When a node is lost, its pods lose the condition Ready, but keep ContainersReady.
  const isUnhealthy = (pod: Pod): boolean =>
    pod.status?.phase === 'Running' && !isTerminating(pod) && findCondition(pod, 'ContainersReady')?.status === 'False';
  return new Set(
    replicas.flatMap(({ pod, node }) =>
      node && ((pod && isReady(pod)) || (usable?.includes(node) ?? (pod && isUnhealthy(pod)))) ? node : [],
    ),
  );
}

/**
 * Creates the replicas of a stopped service that have never run, so that they keep the image that the tag has now.
 * @throws OperatingError `IMAGE_PULL_FAILED`, or `NODE_UNAVAILABLE` if no node takes the pod
 */
export async function pinImage(site: Site, service: ServiceState, signal: AbortSignal): Promise<void> {
  const { metadata, spec } = service.object;
  const container = { name: 'create', image: spec.task.image, imagePullPolicy: 'IfNotPresent' };
  const waitingOf = ({ status }: Pod) => status?.containerStatuses?.[0]?.state?.waiting;
  const isSettled = (pod: Pod): boolean => waitingOf(pod)?.reason === replicaCreatedReason || hasPulled(pod);
  for (const { id, node } of listReplicasOf(service)) {
    if (id === undefined || node !== undefined) continue;
    const options = { replica: { id, service: metadata.name, isVisitor: true, createsOnly: true } };
    const { reason, message = '' } =
      (await withInertPod(site, { container, spec: {}, options, isSettled, signal }, waitingOf)) ?? {};
    if (reason !== replicaCreatedReason) throw new OperatingError('IMAGE_PULL_FAILED', message);
  }
}

async function pullAt(
  site: Site,
  places: readonly Partial<PodSpec>[],
  { image, policy, state, signal }: NodePull,
): Promise<void> {
  const { api } = site;
  const container = { name: 'pull', image, imagePullPolicy: policy };
  const ids = new Map<string | undefined, string>();
  const record = (pod: Pod): void => void ids.set(pod.spec.nodeName, imageIdOf(pod));
  const pulls = places.map((spec) => withInertPod(site, { container, spec, isSettled: hasPulled, signal }, record));
  for (const outcome of await Promise.allSettled(pulls)) if (outcome.status === 'rejected') throw outcome.reason;
  for (const service of state.values()) {
    const { object } = service;
    const outdated = listReplicaImages(service).find(({ node, id }) => (ids.get(node) || id) !== id);
    if (object.spec.task.image !== image || !outdated) continue;
    const body = { metadata: { annotations: { [pulledAnnotation]: ids.get(outdated.node) } } };
    await unlessNotFound(
      api.resource(stackServices).patch(object.metadata, { type: 'application/merge-patch+json', body }),
    );
  }
}

function takesPods(node: Node): boolean {
  return isReady(node) && !node.spec?.taints?.some(({ effect }) => effect !== 'PreferNoSchedule');
}

function hasPulled(pod: Pod): boolean {
  const { phase, message, containerStatuses: [container] = [] } = pod.status ?? {};
  const { reason = '', message: why = reason } = container?.state?.waiting ?? {};
  if (container?.imageID || container?.containerID || reason.startsWith('CreateContainer')) return true;
  if (/Err|BackOff|Invalid|Refused/.test(reason))
    throw new OperatingError('IMAGE_PULL_FAILED', `on node ${pod.spec.nodeName}: ${why}`);
  const scheduled = findCondition(pod, 'PodScheduled');
  if (phase === 'Failed' || scheduled?.status === 'False')
    throw new OperatingError('NODE_UNAVAILABLE', message ?? scheduled?.message ?? 'no node has accepted the pod');
  return false;
}

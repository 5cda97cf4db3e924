/** Gets the images of all services before `up` changes any service, so that a failed pull leaves the project as it was. */
import { namespaces, nodes } from '@flotilla/api';
import { isForbidden, unlessAlreadyExists, unlessForbidden, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, allEnded, blankControlCharacters, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { StackService } from '../../index.ts';
import { type ProjectState, type ServiceState, readState } from '../../project/cluster/project-state.ts';
import { findNewerImageId, pullForTask } from '../../project/cluster/pulled-images.ts';
import { isDryRun } from '../session/dry-run.ts';
import type { Images } from './build.ts';
import type { Session } from '../session/session.ts';

type Task = StackService['spec']['task'];

interface WantedImages {
  readonly services: ReadonlyMap<string, StackService>;
  readonly state: ProjectState;
  /** The services that get new replicas. Their tag may be gone, although the old replicas still have its image. */
  readonly recreated: ReadonlySet<string>;
  readonly images: Images;
}

/**
 * Makes a node pull the images that may be missing, or whose policy is `always`. Returns the known image IDs by service
 * name. `up` recreates a service whose ID has changed.
 * @throws OperatingError `IMAGE_PULL_FAILED`
 */
export async function fetchServiceImages(
  session: Session,
  { services, state, recreated, images }: WantedImages,
): Promise<ReadonlyMap<string, string>> {
  const runtime = await readLocalRuntime(session);
  if (runtime === 'process') return new Map();
  const usesStore = runtime === 'sandbox';
  const isStored = async (image: string): Promise<boolean> => usesStore && (await images.idOf(image)) !== undefined;
  const pulls = new Map<string, Task>();
  for (const [name, { spec }] of services) {
    const { image, pullPolicy } = spec.task;
    const isPresent = usesStore ? await isStored(image) : !recreated.has(name) && runsImage(state.get(name), image);
    // On other clusters, a service without replicas may have no node that could pull its image.
    const isWanted = usesStore || spec.replicas !== 0;
    if (isWanted && (pullPolicy === 'Always' || !isPresent) && pulls.get(image)?.pullPolicy !== 'Always')
      pulls.set(image, spec.task);
    for (const hook of session.project.services[name]?.pre_start ?? [])
      if (hook.image && !pulls.has(hook.image) && (pullPolicy === 'Always' || !(await isStored(hook.image))))
        pulls.set(hook.image, { ...spec.task, image: hook.image });
  }
  if (pulls.size > 0 && !isDryRun(session)) await ensureNamespace(session);
  // Nodes that share this machine's store need only one pull.
  const findUsers = ({ image }: Task): readonly ServiceState[] =>
    [...state].flatMap(([name, service]) =>
      !usesStore && services.get(name)?.spec.task.image === image ? service : [],
    );
  const isOneOff = [...services.values()].some(({ spec }) => spec.oneOff !== undefined);
  if (isDryRun(session)) for (const task of pulls.values()) previewPull(session, task, { images, usesStore });
  else
    await allEnded(
      [...pulls.values()].map((task) => pull(session, task, { state, updated: findUsers(task), usesStore, isOneOff })),
    );

  const current = pulls.size > 0 ? await readState(session) : state;
  const ids = new Map<string, string>();
  for (const [name, { spec }] of services) {
    const [{ image }, present] = [spec.task, current.get(name)];
    const stored = usesStore ? await images.idOf(image) : undefined;
    const id = stored ?? (present?.object.spec.task.image === image ? findNewerImageId(present) : undefined);
    if (id !== undefined) ids.set(name, id);
  }
  return ids;
}

/** The spec alone proves nothing, because after a paused or rolled-back update the pods have an earlier image. */
function runsImage(service: ServiceState | undefined, image: string): boolean {
  return (
    service?.object.spec.task.image === image && service.pods.every(({ spec }) => spec.containers[0]?.image === image)
  );
}

function previewPull(
  { report }: Session,
  { image, pullPolicy }: Task,
  { images, usesStore }: { readonly images: Images; readonly usesStore: boolean },
): void {
  if (pullPolicy === 'Never' && usesStore)
    throw new OperatingError('IMAGE_PULL_FAILED', `the image ${image} is missing, and its pull policy is never`);
  if (pullPolicy === 'Never') return;
  images.simulated?.add(image);
  report(` Image ${image}  ${usesStore || pullPolicy === 'Always' ? 'Pulled' : 'Pulled if missing'}`);
}

interface Pull {
  readonly state: ProjectState;
  readonly updated: readonly ServiceState[];
  readonly usesStore: boolean;
  /** True for `run`, which has started the dependencies already. */
  readonly isOneOff: boolean;
}

async function pull(session: Session, task: Task, { state, updated, usesStore, isOneOff }: Pull): Promise<void> {
  const hide = session.waits?.show(() => `the image ${task.image} is being pulled`);
  // A node with its own store may have the image already.
  const downloads = task.pullPolicy === 'Always' || (usesStore && task.pullPolicy !== 'Never');
  try {
    if (downloads) session.report(` Image ${task.image}  Pulling`);
    await pullForTask(session, task, { state, updated, signal: session.signal });
    if (downloads) session.report(` Image ${task.image}  Pulled`);
  } catch (error) {
    const [code, why] = [errorCodeOf(error), blankControlCharacters(errorMessageOf(error))];
    const isRefused = code === 'NODE_UNAVAILABLE' || isForbidden(error);
    if (!isRefused && code !== 'IMAGE_PULL_FAILED') throw error;
    // A new project has nothing to lose, so its replicas can wait for room and then pull the image themselves.
    if (isRefused && state.size === 0)
      return session.report(`warning: ${task.image} could not be pulled in advance: ${why}`);
    const remedy = isRefused ? '\nA temporary pod pulls the image. If it lacks room, `compose stop` frees some.' : '';
    const message = `failed to pull ${task.image}${isOneOff ? '' : ', so no service was changed'}: ${why}${remedy}`;
    throw new OperatingError('IMAGE_PULL_FAILED', message, { cause: error });
  } finally {
    hide?.();
  }
}

/** Returns the name of a local cluster's runtime. Only `sandbox` uses this machine's image store. */
async function readLocalRuntime({ api, isLocal, isStandIn }: Session): Promise<string | undefined> {
  if (isStandIn) return 'sandbox';
  if (!isLocal) return undefined;
  const [node] = (await unlessForbidden(api.resource(nodes).list({ limit: 1 })))?.items ?? [];
  return node?.status?.nodeInfo?.containerRuntimeVersion?.split(':')[0];
}

export async function ensureNamespace({ api, namespace: name }: Session): Promise<void> {
  const resource = api.resource(namespaces);
  if (await unlessNotFound(resource.get({ name }))) return;
  await unlessAlreadyExists(resource.create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } }));
}

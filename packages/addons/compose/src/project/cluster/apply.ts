/** Writes the objects of a Compose project to a cluster. It only ever deletes objects that have the project's label. */
import { mkdirSync } from 'node:fs';
import {
  type Annotation,
  type KubeObject,
  configMaps,
  isTerminating,
  namespaces,
  persistentVolumeClaims,
  secrets,
} from '@flotilla/api';
import { type ResourceType, unlessAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import { type Clock, OperatingError, errorCodeOf, poll, shellWord, systemClock } from '@flotilla/base';
import { type Dependency, type StackService, type Task, stackServices } from '../../stack-service/stack-service.ts';
import type { Project } from '../loader/project.ts';
import { type External, projectLabel } from '../translation/context.ts';
import { contentKey } from '../translation/storage.ts';
import type { Translation } from '../translation/translate.ts';
import { recordExitCodes } from './exit-codes.ts';
import { isAtRest, releaseFiles } from './file-access.ts';
import { type ProjectState, type ServiceState, type Site, readState } from './project-state.ts';
import { replacesReplicas, specAfterUp } from './recreation.ts';
import { prepareSharedResources } from './shared-resources.ts';
import { findOtherClaims, findRetainedVolume } from './shared-volumes.ts';
import { withStopTimeout } from './stop-timeout.ts';
import { projectRecord } from './stored-project.ts';
import { checkClaimsAreFree, describeIgnoredLabels, markBorrowedClaims } from './volumes.ts';

const types: Readonly<Record<External['kind'], ResourceType>> = {
  PersistentVolumeClaim: persistentVolumeClaims,
  Secret: secrets,
  ConfigMap: configMaps,
};

/**
 * A pod annotation with the ID of the service's image, set when the image has been built or pulled. A new image under
 * the same tag thus changes the pod template and replaces the pods.
 */
const imageIdAnnotation = 'compose.flotilla.dev/image-id' satisfies Annotation<{
  on: 'Pod';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/**
 * A pod annotation with a `restart` value that the task can't tell from another: `no` from none, and `unless-stopped`
 * from `always`. As in Docker Compose, a change between them recreates the service.
 */
const restartAnnotation = 'compose.flotilla.dev/restart' satisfies Annotation<{
  on: 'Pod';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

const pollMs = 200;
const terminationTimeoutMs = 30_000;

export interface ApplyOptions {
  readonly project: Project;
  /** The image ID of each service, keyed by service name. A service without an entry keeps its current image ID. */
  readonly imageIds: ReadonlyMap<string, string>;
  /** If true, services whose definition or image has changed are recreated. False for `--no-recreate`. */
  readonly recreates: boolean;
  /** The services that are recreated even if nothing has changed. */
  readonly forced: readonly string[];
  /** If true, recreated services get new, empty anonymous volumes. */
  readonly renewsVolumes: boolean;
  /** The services that are left stopped instead of being started or restarted. Default: none. */
  readonly held?: readonly string[];
  /** The seconds that replaced and surplus replicas get to stop. Default: each service's grace period. */
  readonly timeoutSeconds?: number | undefined;
  /** Called with a warning if a volume or network cannot be shared or labeled as the Compose file specifies. */
  readonly warn?: (message: string) => void;
  /** Called once the external volumes, secrets and configs are known to exist, and before any service changes. */
  readonly onChecked?: () => Promise<void>;
  /** The clock used while waiting for a terminating object to be deleted. Default: the system clock. */
  readonly clock?: Clock;
}

/**
 * Creates or updates the project's namespace, volumes, Secrets, ConfigMaps and StackServices.
 * @returns the stored StackServices, keyed by their service names in the Compose file
 */
export async function applyProject(
  site: Site,
  translation: Translation,
  options: ApplyOptions,
): Promise<ReadonlyMap<string, StackService>> {
  const { api, namespace } = site;
  const { state, services } = await planAndCheck(site, translation, options);
  const createIfAbsent = async (type: ResourceType, object: KubeObject): Promise<void> => {
    const resource = api.resource(type);
    // If the object is terminating, wait until it is deleted before creating it again. For example, a
    // PersistentVolumeClaim still exists for a moment after `down -v`.
    const state = await poll(
      async () => {
        const found = await unlessNotFound(resource.get(object.metadata));
        return found ? !isTerminating(found) && 'present' : 'absent';
      },
      { clock: options.clock ?? systemClock, interval: pollMs, timeoutMs: terminationTimeoutMs },
    );
    if (state === undefined)
      throw new OperatingError(
        'COMPOSE_BUSY',
        `${type.kind} ${object.metadata.name} is being deleted: try again when it is gone`,
      );
    if (state === 'present') return;
    await unlessAlreadyExists(resource.create(object));
  };
  await createIfAbsent(namespaces, { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } });
  await prepareSharedResources(site, translation, { createIfAbsent, warn: options.warn });
  for (const external of translation.externals) await checkExternal(site, external);
  await options.onChecked?.();
  for (const directory of translation.directories) createBindSource(directory);
  for (const object of translation.objects) await createIfAbsent(types[object.kind as External['kind']], object);
  for (const warning of await describeIgnoredLabels(site, translation.objects)) options.warn?.(warning);

  await markBorrowedClaims(site, translation.externals);
  for (const [name, present] of state)
    if (services.has(name) && isAtRest(present)) await releaseFiles(site, present.object);
  const stored = new Map<string, StackService>();
  for (const [name, service] of services)
    stored.set(name, await replaceService(site, service, state.get(name), options));
  return stored;
}

/** Returns the plan of `applyProject`, with the claims of the empty volumes that it would create. It only reads. */
export async function previewProject(site: Site, translation: Translation, options: ApplyOptions) {
  const { services, recreated } = await planAndCheck(site, translation, options);
  const { items } = await site.api.resource(persistentVolumeClaims).list({ namespace: site.namespace });
  const existing = new Set(items.filter((claim) => !isTerminating(claim)).map(({ metadata }) => metadata.name));
  for (const { name, claim } of translation.sharedVolumes)
    if ((await findOtherClaims(site, name))?.length || (await findRetainedVolume(site, name))) existing.add(claim);
  for (const external of translation.externals)
    if (external.kind !== 'PersistentVolumeClaim' || !existing.has(external.name)) await checkExternal(site, external);
  const newClaims = translation.objects.flatMap(({ kind, metadata: { name } }) =>
    kind === 'PersistentVolumeClaim' && !existing.has(name) ? name : [],
  );
  return { services, recreated, newClaims };
}

async function planAndCheck(site: Site, translation: Translation, options: ApplyOptions) {
  const state = await readState(site);
  const plan = planServices(translation, state, options);
  checkNetworkOwners(plan.services, state);
  await checkClaimsAreFree(site, options.project);
  return { ...plan, state };
}

/** @throws OperatingError `COMPOSE_NOT_UP` if a service shares the network of one that neither exists nor is created */
function checkNetworkOwners(services: ReadonlyMap<string, StackService>, state: ProjectState): void {
  const all = [...services.values(), ...[...state.values()].map(({ object }) => object)];
  for (const [name, { spec }] of services) {
    const owner = spec.task.networkService;
    if (owner === undefined || all.some(({ metadata }) => metadata.name === owner)) continue;
    const message = `service ${name} shares the network of ${owner}, which has not been created: start that service too`;
    throw new OperatingError('COMPOSE_NOT_UP', message);
  }
}

function replaceService(
  site: Site,
  next: StackService,
  present: ServiceState | undefined,
  { timeoutSeconds: seconds }: ApplyOptions,
): Promise<StackService> {
  if (!present || seconds === undefined) return writeService(site, next);
  const { replicas = 1, mode = 'replicated' } = next.spec;
  const surplus = mode === 'replicated' ? present.pods.slice(replicas) : [];
  const service = replacesReplicas(next.spec, present) ? present : { ...present, pods: surplus };
  return withStopTimeout(site, { service, seconds }, () => writeService(site, next));
}

/**
 * Creates the host directory of a bind mount if it is missing. Docker's daemon does this as root, but here it is done
 * with the user's permissions.
 * @throws OperatingError `COMPOSE_INVALID` if the user is not allowed to create it
 */
function createBindSource(directory: string): void {
  try {
    mkdirSync(directory, { recursive: true });
  } catch (error) {
    if (errorCodeOf(error) !== 'EACCES') throw error;
    const remedy = `choose a directory of your own, or run: sudo install -d -o "$USER" ${shellWord(directory)}`;
    const message = `the bind mount ${directory} does not exist, and you may not create it: ${remedy}`;
    throw new OperatingError('COMPOSE_INVALID', message, { cause: error });
  }
}

/** Returns the StackServices that `up` will write, and the names of the existing services that they recreate. */
export function planServices(
  translation: Translation,
  state: ProjectState,
  options: ApplyOptions,
): { readonly services: ReadonlyMap<string, StackService>; readonly recreated: ReadonlySet<string> } {
  const { project, imageIds, recreates, forced, renewsVolumes } = options;
  const services = new Map<string, StackService>();
  const recreated = new Set<string>();
  /**
   * The names of the StackServices that get new pods, and so new network namespaces. Services that share such a network
   * namespace must restart too.
   */
  const renewed = new Set<string | undefined>();
  const conditionsOfKept = new Map<string, readonly Dependency[]>();
  for (const [name, wanted] of translation.services) {
    const present = state.get(name);
    const imageId = imageIds.get(name) ?? present?.object.spec.task.labels?.[imageIdAnnotation];
    const policy = project.services[name]?.restart;
    const labels = {
      ...wanted.spec.task.labels,
      ...(imageId && { [imageIdAnnotation]: imageId }),
      ...((policy === 'no' || policy === 'unless-stopped') && { [restartAnnotation]: policy }),
    };
    const task: Task = { ...wanted.spec.task, ...(Object.keys(labels).length > 0 && { labels }) };
    const dependencies = Object.entries(project.services[name]?.depends_on ?? {});
    const spec = specAfterUp({ ...wanted.spec, task }, present, {
      recreate: forced.includes(name) ? 'always' : recreates ? 'changed' : 'never',
      renewsVolumes,
      followsDependency:
        renewed.has(task.networkService) ||
        dependencies.some(([other, { restart }]) => restart && recreated.has(other)),
    });
    if (present && spec.task.retention?.containerId !== present.object.spec.task.retention?.containerId)
      recreated.add(name);
    if (!present || replacesReplicas(spec, present)) renewed.add(wanted.metadata.name);
    const dependsOn = inheritConditions(spec.dependsOn ?? [], conditionsOfKept);
    if (!renewed.has(wanted.metadata.name)) conditionsOfKept.set(wanted.metadata.name, dependsOn);
    const gated = spec.dependsOn && renewed.has(wanted.metadata.name) ? { ...spec, dependsOn } : spec;
    const isHeld = options.held?.includes(name) && renewed.has(wanted.metadata.name);
    const annotations = {
      ...wanted.metadata.annotations,
      ...projectRecord(project, name),
      ...(present && (isHeld || present.object.spec.stopped) && recordExitCodes(present)),
    };
    services.set(name, {
      ...wanted,
      metadata: { ...wanted.metadata, annotations },
      spec: isHeld ? { ...spec, stopped: true } : gated,
    });
  }
  return { services, recreated };
}

/**
 * Adds the conditions of the dependencies that keep running. For example, `web` needs the running `api`, whose migration
 * runs again. Nothing holds `api` back, so `web` itself must wait for that migration.
 */
function inheritConditions(
  own: readonly Dependency[],
  conditionsOfKept: ReadonlyMap<string, readonly Dependency[]>,
): readonly Dependency[] {
  const inherited = own.flatMap(({ service }) => conditionsOfKept.get(service) ?? []);
  const all = [...own, ...inherited.filter(({ condition }) => condition !== 'started')];
  return all.filter((one, index) => index === all.findIndex(({ service }) => service === one.service));
}

export function writeService({ api }: Site, object: StackService): Promise<StackService> {
  const patch = { type: 'application/apply-patch+yaml', body: object, force: true } as const;
  return api.resource(stackServices).patch(object.metadata, patch);
}

async function checkExternal({ api, namespace }: Site, { kind, name, volume = name }: External): Promise<void> {
  const found = await unlessNotFound(api.resource(types[kind]).get({ namespace, name }));
  const { data, binaryData } = { ...found } as { data?: object; binaryData?: object };
  const isClaim = kind === 'PersistentVolumeClaim';
  if (found && (isClaim || contentKey in { ...data, ...binaryData })) return;
  const message = isClaim
    ? `the volume ${volume} is external, and does not exist: start the project that defines it, or run \`flotilla volume create ${shellWord(volume)} -n ${shellWord(namespace)}\``
    : `the ${kind} ${name} with the key "${contentKey}" is external: create it in the namespace ${namespace}`;
  throw new OperatingError('COMPOSE_EXTERNAL_MISSING', message);
}

/** Deletes the project's Secrets and ConfigMaps that no service uses, either now or after a rollback. */
export async function pruneFiles(site: Site): Promise<void> {
  const { api, namespace } = site;
  const used = [...(await readState(site)).values()]
    .flatMap(({ object: { spec, status } }) => [spec, status?.currentSpec, status?.previousSpec])
    .flatMap((spec) => spec?.task.files ?? []);
  for (const kind of ['Secret', 'ConfigMap'] as const) {
    const resource = api.resource(types[kind]);
    for (const { metadata } of (await resource.list({ namespace, labelSelector: projectLabel })).items) {
      const isUsed = used.some((file) => file.kind === kind && file.name === metadata.name);
      if (!isUsed) await unlessNotFound(resource.delete(metadata));
    }
  }
}

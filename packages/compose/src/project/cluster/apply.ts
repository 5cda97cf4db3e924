/** Writes a project to a cluster, and removes it. Only objects with the project's label are ever deleted. */
import { mkdirSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { type KubeObject, configMaps, isTerminating, namespaces, persistentVolumeClaims, secrets } from '@flotilla/api';
import { type ResourceType, isAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, sleep, systemClock } from '@flotilla/base';
import { type StackService, type Task, stackServices } from '../../stack-service/stack-service.ts';
import type { Project } from '../loader/project.ts';
import { type External, projectLabel } from '../translation/context.ts';
import { claimNameOf, contentKey } from '../translation/storage.ts';
import type { Translation } from '../translation/translate.ts';
import { isStuck } from './progress.ts';
import { type FollowedState, type Site, readState } from './project-state.ts';

const types: Readonly<Record<External['kind'], ResourceType>> = {
  PersistentVolumeClaim: persistentVolumeClaims,
  Secret: secrets,
  ConfigMap: configMaps,
};

/** On the pods of a service that is built, so that a new image replaces them. */
const imageIdAnnotation = 'compose.flotilla.dev/image-id';

const pollMs = 200;
const terminationPolls = 150;

export interface ApplyOptions {
  readonly project: Project;
  /** Keyed by service. */
  readonly imageIds: ReadonlyMap<string, string>;
  /** The services to replace. `changed` includes those that have ended or are stuck, and those whose update failed. */
  readonly recreate: 'changed' | 'all' | 'none';
}

/** @returns the StackServices as they are stored, by their names in the file */
export async function applyProject(
  site: Site,
  translation: Translation,
  { project, imageIds, recreate }: ApplyOptions,
): Promise<ReadonlyMap<string, StackService>> {
  const { api, namespace } = site;
  const createIfAbsent = async (type: ResourceType, object: KubeObject): Promise<void> => {
    const resource = api.resource(type);
    let found = await unlessNotFound(resource.get(object.metadata));
    // A claim outlives `down -v` by a moment.
    for (let polls = 0; found && isTerminating(found); polls++) {
      if (polls === terminationPolls)
        throw new OperatingError(
          'COMPOSE_BUSY',
          `${type.kind} ${found.metadata.name} is being deleted: try again when it is gone`,
        );
      await sleep(systemClock, pollMs);
      found = await unlessNotFound(resource.get(object.metadata));
    }
    if (found) return;
    await resource.create(object).catch((error: unknown) => {
      if (!isAlreadyExists(error)) throw error;
    });
  };
  await createIfAbsent(namespaces, { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } });
  for (const external of translation.externals) await checkExternal(site, external);
  for (const directory of translation.directories) mkdirSync(directory, { recursive: true });
  for (const object of translation.objects) await createIfAbsent(types[object.kind as External['kind']], object);

  const state = await readState(site);
  const stored = new Map<string, StackService>();
  const replaced = new Set<string>();
  for (const [name, wanted] of translation.services) {
    const old = state.get(name)?.object;
    const imageId = imageIds.get(name);
    const task: Task = {
      ...wanted.spec.task,
      ...(imageId && { labels: { ...wanted.spec.task.labels, [imageIdAnnotation]: imageId } }),
      forceUpdate: old?.spec.task.forceUpdate ?? 0,
    };
    const dependencies = Object.entries(project.services[name]?.depends_on ?? {});
    const isForced = recreate === 'all' || dependencies.some(([other, { restart }]) => restart && replaced.has(other));
    const isSame = isDeepStrictEqual(task, old?.spec.task);
    const runsAgain = old && isSame && (isForced || needsAnotherRun(old) || isStuck(state.get(name)));
    if (old && (runsAgain || !isSame)) replaced.add(name);
    const object = { ...wanted, spec: { ...wanted.spec, task: runsAgain ? forced(task) : task } };
    stored.set(name, old && recreate === 'none' ? old : await write(site, object));
  }
  return stored;
}

function needsAnotherRun({ status = {}, spec }: StackService): boolean {
  const hasEnded = status.phase === 'Completed' || status.phase === 'Failed';
  const isRolledBack =
    status.update?.state.startsWith('rollback') && !isDeepStrictEqual(status.currentSpec?.task, spec.task);
  return hasEnded || status.update?.state === 'paused' || isRolledBack === true;
}

const forced = (task: Task): Task => ({ ...task, forceUpdate: (task.forceUpdate ?? 0) + 1 });

function write({ api }: Site, object: StackService): Promise<StackService> {
  const patch = { type: 'application/apply-patch+yaml', body: object, force: true } as const;
  return api.resource(stackServices).patch(object.metadata, patch);
}

/** Replaces the replicas of a service with new ones of the same task. */
export function restartService(site: Site, { apiVersion, kind, metadata, spec }: StackService): Promise<StackService> {
  const { name, namespace, labels, annotations } = metadata;
  const object = { apiVersion, kind, metadata: { name, namespace, labels, annotations } };
  return write(site, { ...object, spec: { ...spec, task: forced(spec.task) } });
}

async function checkExternal({ api, namespace }: Site, { kind, name }: External): Promise<void> {
  const found = await unlessNotFound(api.resource(types[kind]).get({ namespace, name }));
  const { data, binaryData } = { ...found } as { data?: object; binaryData?: object };
  const isClaim = kind === 'PersistentVolumeClaim';
  if (found && (isClaim || contentKey in { ...data, ...binaryData })) return;
  const needed = `the ${kind} ${name}${isClaim ? '' : ` with the key "${contentKey}"`}`;
  throw new OperatingError(
    'COMPOSE_EXTERNAL_MISSING',
    `${needed} is external: create it in the namespace ${namespace}`,
  );
}

/** Deletes the project's Secrets and ConfigMaps that no service uses, nor would after a rollback. */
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

/** Removes services, each after those that depend on it, and waits until their pods are gone. */
export async function removeServices(
  { api }: Site,
  names: readonly string[],
  { followed, onRemoved }: { followed: FollowedState; onRemoved: (name: string) => void },
): Promise<void> {
  const all = [...followed.current()].filter(([name]) => names.includes(name));
  const removals = new Map<string, Promise<void>>();
  async function remove(name: string, { metadata }: StackService): Promise<void> {
    // Lets the loop below fill `removals` first.
    await Promise.resolve();
    const dependents = all.filter(([, { object }]) =>
      object.spec.dependsOn?.some((one) => one.service === metadata.name),
    );
    await Promise.all(dependents.flatMap(([other]) => removals.get(other) ?? []));
    await unlessNotFound(api.resource(stackServices).delete(metadata, { propagationPolicy: 'Background' }));
    await followed.until((state) => !state.has(name) && !followed.hasPods(metadata.name));
    onRemoved(name);
  }
  for (const [name, { object }] of all) removals.set(name, remove(name, object));
  await Promise.all(removals.values());
}

/** Deletes the project's named volumes, but none that is external or that a service still uses. @returns those that it has deleted */
export async function removeVolumes(site: Site, project: Project): Promise<readonly string[]> {
  const resource = site.api.resource(persistentVolumeClaims);
  const { items } = await resource.list({ namespace: site.namespace, labelSelector: projectLabel });
  const mounts = [...(await readState(site)).values()].flatMap(({ object }) => object.spec.task.mounts ?? []);
  const removed: string[] = [];
  for (const [key, { external }] of Object.entries(project.volumes)) {
    const claim = items.find(({ metadata }) => metadata.name === claimNameOf(project, key));
    if (external || !claim || mounts.some(({ source }) => source === claim.metadata.name)) continue;
    await unlessNotFound(resource.delete(claim.metadata));
    removed.push(key);
  }
  return removed;
}

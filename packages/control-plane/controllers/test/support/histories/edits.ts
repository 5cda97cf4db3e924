/** Edits and helper functions that are shared by the subjects of the randomized history tests. */
import { type Kind, type KubeObject, type Pod, isFinished, pods } from '@flotilla/api';
import { type ResourceType, isAlreadyExists, isConflict, isNotFound } from '@flotilla/api-client';
import type { Environment } from './environment.ts';

export const at = { namespace: 'default', name: 'web' };

export const template = {
  metadata: { name: '', labels: { app: 'web' } },
  spec: { containers: [{ name: 'web', image: 'web:1' }], terminationGracePeriodSeconds: 1 },
};

/** Applies a merge patch to an object, ignoring NotFound and Conflict errors. */
export async function merge<T extends KubeObject>(
  { client }: Environment,
  type: ResourceType<T>,
  body: unknown,
  name: { readonly namespace?: string | undefined; readonly name: string } = at,
): Promise<void> {
  await ignoringGone(client.resource(type).patch(name, { type: 'application/merge-patch+json', body }));
}

export async function ignoringGone(write: Promise<unknown>): Promise<void> {
  try {
    await write;
  } catch (error) {
    if (!isNotFound(error) && !isConflict(error)) throw error;
  }
}

/** Creates an object, unless an object with that name already exists. */
export async function create<T extends KubeObject>(
  { client }: Environment,
  type: Kind<T>,
  fields: Omit<T, 'apiVersion' | 'kind'>,
): Promise<void> {
  try {
    await client.resource(type).create({ apiVersion: type.apiVersion, kind: type.kind, ...fields } as T);
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
  }
}

/**
 * Deletes one object of the given type, chosen by the random number `dice`. Does nothing if there are no such objects.
 */
export async function deleteOne<T extends KubeObject>(
  environment: Environment,
  type: ResourceType<T>,
  dice: number,
): Promise<void> {
  const object = pick(await all(environment, type), dice);
  if (object) await ignoringGone(environment.client.resource(type).delete(object.metadata));
}

export function pick<T>(items: readonly T[], dice: number): T | undefined {
  return items[dice % Math.max(1, items.length)];
}

export function namesOf(objects: readonly KubeObject[]): readonly string[] {
  return objects.map(({ metadata }) => metadata.name);
}

export function withImage(dice: number): unknown {
  return { spec: { template: { spec: { containers: [{ name: 'web', image: `web:${dice % 3}` }] } } } };
}

export async function all<T extends KubeObject>({ client }: Environment, type: ResourceType<T>): Promise<readonly T[]> {
  return (await client.resource(type).list()).items;
}

/** Returns the pods that are neither finished nor terminating. */
export async function livingPods(environment: Environment): Promise<readonly Pod[]> {
  return (await all(environment, pods)).filter(
    (pod) => !isFinished(pod) && pod.metadata.deletionTimestamp === undefined,
  );
}

export async function deletePod(environment: Environment, dice: number): Promise<void> {
  const pod = pick(await livingPods(environment), dice);
  const { namespace, name = '' } = pod?.metadata ?? {};
  if (pod) await ignoringGone(environment.client.resource(pods).delete({ namespace, name }));
}

export function isReady({ status }: Pod): boolean {
  return status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') === true;
}

/** Compares each field of `wanted` with the same field of `actual`, and returns one message per difference. */
export function differences(
  actual: Readonly<Record<string, unknown>>,
  wanted: Readonly<Record<string, unknown>>,
): string[] {
  return Object.entries(wanted)
    .filter(([name, value]) => JSON.stringify(actual[name]) !== JSON.stringify(value))
    .map(([name, value]) => `${name} is ${JSON.stringify(actual[name])}, not ${JSON.stringify(value)}`);
}

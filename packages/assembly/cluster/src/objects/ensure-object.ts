/** Creates the API objects that the cluster itself needs, and restores them when they are deleted or modified. */
import { type ApiClient, unlessAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import { type Running, allEnded, createTaskGroup, isRecord, errorMessageOf, sleep, repeat } from '@flotilla/base';
import { type ComponentContext, adminApi } from '../manager/component.ts';
import type { WantedObject } from './wanted-objects.ts';

/** The interval between reconciliations. A deleted or edited object is restored within this time. */
const resyncMs = 60_000;
const [firstRetryMs, lastRetryMs] = [250, 8_000];
/**
 * How long startup waits for the first attempt to create the cluster's required API objects. The wait is limited
 * because an unresponsive webhook can delay a write by up to 30 s.
 */
const firstAttemptMs = 5_000;

/**
 * Keeps reconciling the objects until the returned handle is closed. Resolves after the first attempt, and never
 * rejects. Otherwise a webhook or policy that denies the objects would block the cluster's startup, and nobody could
 * then delete it.
 */
export function keepObjects(objects: readonly WantedObject[], context: ComponentContext): Promise<Running> {
  const api = adminApi(context);
  const keep = (wanted: WantedObject, signal: AbortSignal): Promise<void> =>
    ensureObject(api, wanted, signal).catch((cause: unknown) => {
      const name = `${wanted.type.kind} ${wanted.object.metadata.name}`;
      throw new Error(`the ${name} can't be written: ${errorMessageOf(cause)}`, { cause });
    });
  return keepReconciled((signal) => allEnded(objects.map((one) => keep(one, signal))), context);
}

/** Like `keepObjects`, but repeats an arbitrary `reconcile` function. Its errors are shown to the user. */
export async function keepReconciled(
  reconcile: (signal: AbortSignal) => Promise<unknown>,
  { clock, onProblem }: ComponentContext,
): Promise<Running> {
  const group = createTaskGroup();
  const attempted = new AbortController();
  let failures = 0;
  const round = async () => {
    const problem = await reconcile(group.signal).then(() => undefined, errorMessageOf);
    if (!group.signal.aborted) onProblem?.(problem);
    attempted.abort();
    failures = problem === undefined ? 0 : failures + 1;
    return failures === 0 ? undefined : { delayMs: Math.min(firstRetryMs * 2 ** (failures - 1), lastRetryMs) };
  };
  group.run('own objects', (signal) => repeat(round, { clock, signal, periodMs: resyncMs }));
  await sleep(clock, firstAttemptMs, attempted.signal);
  return group;
}

/** Creates the object if it is missing, or restores its desired fields if they have changed. */
export async function ensureObject(
  api: ApiClient,
  { type, object, isEditable, immutable = {} }: WantedObject,
  signal?: AbortSignal,
): Promise<void> {
  const resource = api.resource(type);
  const present = await unlessNotFound(resource.get(object.metadata, { signal }));
  if (present && (isEditable === true || includes(present, object))) return;
  const body = { apiVersion: type.apiVersion, kind: type.kind, ...object };
  if (present && !includes(present, immutable)) {
    // Do a dry run first, so that the old object is deleted only if admission would accept its replacement.
    await unlessAlreadyExists(resource.create(body, { dryRun: true, signal }));
    await resource.delete(object.metadata, {}, { signal });
  }
  await resource.patch(object.metadata, { type: 'application/apply-patch+yaml', body, force: true }, { signal });
}

/** Whether `present` has all fields of `wanted`, with their values. */
function includes(present: unknown, wanted: unknown): boolean {
  if (Array.isArray(wanted)) {
    return (
      Array.isArray(present) && present.length === wanted.length && wanted.every((one, i) => includes(present[i], one))
    );
  }
  if (!isRecord(wanted)) return present === wanted;
  return isRecord(present) && Object.entries(wanted).every(([key, value]) => includes(present[key], value));
}

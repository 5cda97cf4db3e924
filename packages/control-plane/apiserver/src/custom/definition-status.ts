/**
 * Keeps the status of definitions: their accepted names, whether they are served, and the progress of their deletion.
 * Every API server does so. They see the same definitions in the same order, and each waits for the outcome of one
 * decision before the next: so all give a name to the same definition.
 */
import { type Clock, type Logger, type TaskGroup, errorMessageOf, sleep } from '@flotilla/base';
import { type Metrics, workQueueMetrics } from '@flotilla/base/metrics';
import {
  type ConversionOf,
  type CustomResourceDefinition,
  type Kind,
  atDeletionStep,
  cleanupFinalizer,
  isReason,
  isServed,
  isTerminating,
  nextStatus,
  timestamp,
  buildVersionKinds,
  withoutCleanup,
} from '@flotilla/api';
import { parseVersion } from '../cache/version.ts';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';
import { type Definitions, everyDefinition, overlapsBuiltIn, wholeWatch } from './definitions.ts';

export interface StatusOptions {
  readonly registry: Registry;
  readonly definitions: Definitions;
  readonly conversionOf: ConversionOf;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly tasks: TaskGroup;
  readonly context: WriteContext;
}

const retryMs = 1_000;
/** Kubernetes' name for the queue that does most of this work. */
const queueName = 'crd_naming_condition_controller';

export interface StatusKeeper {
  /** To be called with the names of definitions that have changed or gone. */
  look(names: readonly string[]): void;
}

export function keepStatuses(options: StatusOptions): StatusKeeper {
  const { definitions, clock, logger, tasks, context } = options;
  const { signal } = context;
  /** Name → the time since which it waits. */
  const waiting = new Map<string, number>();
  const ending = new Set<string>();
  /** The time at which the current definition was taken; undefined while idle. */
  let takenMs: number | undefined;
  const queues = workQueueMetrics(options.metrics);
  const observer = queues.observer(queueName);
  queues.watch(queueName, {
    get size() {
      return waiting.size;
    },
    workingMs: () => (takenMs === undefined ? [] : [clock.monotonicMs() - takenMs]),
  });

  const enqueue = (name: string): void => {
    if (waiting.has(name)) return;
    waiting.set(name, clock.monotonicMs());
    observer.added();
  };
  const retry = async (name: string): Promise<void> => {
    observer.retried();
    await sleep(clock, retryMs, signal);
    enqueue(name);
  };

  const work = async (): Promise<void> => {
    for (const [name, addedMs] of waiting) {
      waiting.delete(name);
      takenMs = clock.monotonicMs();
      observer.taken(takenMs - addedMs);
      try {
        await judge(name);
      } catch (error) {
        if (signal.aborted) break;
        logger.warn('failed to update the status of a CustomResourceDefinition', {
          name,
          error: errorMessageOf(error),
        });
        await retry(name);
      }
      observer.done(clock.monotonicMs() - takenMs);
    }
    takenMs = undefined;
  };

  const judge = async (name: string): Promise<void> => {
    const definition = definitions.known.get(name)?.definition;
    if (!definition) return freed(name);
    if (isTerminating(definition)) return end(definition);
    const status = nextStatus(definition, neighboursOf(definitions, name), timestamp(clock.wallMs()));
    if (!status) return;
    await writeStatus(options, definition, { status });
    freed(name);
  };

  /** Names may have become free for others that wait for them. */
  const freed = (name: string): void => {
    for (const definition of neighboursOf(definitions, name)) {
      const isRejected = definition.status?.conditions.some(
        ({ type, status }) => type === 'NamesAccepted' && status === 'False',
      );
      if (isRejected === true) enqueue(definition.metadata.name);
    }
  };

  const end = (definition: CustomResourceDefinition): void => {
    const { uid = '', finalizers = [] } = definition.metadata;
    if (!finalizers.includes(cleanupFinalizer) || ending.has(uid)) return;
    ending.add(uid);
    tasks.run(`CRD finalizer of ${definition.metadata.name}`, async () => {
      try {
        await endDefinition(options, definition);
      } catch (error) {
        if (signal.aborted) return;
        logger.warn('failed to finalize a CustomResourceDefinition', {
          name: definition.metadata.name,
          error: errorMessageOf(error),
        });
        await retry(definition.metadata.name);
      } finally {
        ending.delete(uid);
      }
      if (waiting.size > 0 && takenMs === undefined) await work();
    });
  };

  return {
    look(names) {
      for (const name of names) enqueue(name);
      if (takenMs === undefined) tasks.run('CRD status controller', work);
    },
  };
}

/** Another writer may have been faster. The watch then brings the newer version, which is handled next. */
async function writeStatus(
  { registry, definitions, context }: StatusOptions,
  { metadata }: CustomResourceDefinition,
  change: Pick<CustomResourceDefinition, 'status'> & { readonly finalizers?: readonly string[] | undefined },
): Promise<CustomResourceDefinition | undefined> {
  const { name, uid, resourceVersion } = metadata;
  const { status, finalizers } = change;
  const target = { ...everyDefinition, name };
  try {
    const { object } = await registry.write(
      {
        operation: 'patch',
        target,
        subresource: 'status',
        body: JSON.stringify({ metadata: { uid, resourceVersion, ...(finalizers && { finalizers }) }, status }),
        contentType: 'application/merge-patch+json',
        fieldManager: 'kube-apiserver',
        force: false,
      },
      context,
    );
    definitions.learn(object as CustomResourceDefinition);
    return object as CustomResourceDefinition;
  } catch (error) {
    if (isReason(error, 'NotFound')) return undefined;
    if (!isReason(error, 'Conflict')) throw error;
    const newest = await registry.get(target, '', '', context).catch(() => undefined);
    if (newest) definitions.learn(newest as CustomResourceDefinition);
    return undefined;
  }
}

/**
 * Deletes all objects, waits until the last one is gone, and lets the definition go. Another server may be faster, and a client may then make a
 * new definition of the same name. The objects of the new definition lie under the same keys, and must stay.
 */
async function endDefinition(options: StatusOptions, definition: CustomResourceDefinition): Promise<void> {
  const { registry, definitions, clock, conversionOf } = options;
  const now = (): string => timestamp(clock.wallMs());
  const { name } = definition.metadata;
  const [kind] = buildVersionKinds(
    definitions.known.get(name) ?? { definition, schemaOf: () => undefined },
    conversionOf,
  );
  const hasServed =
    isServed(definition) && kind !== undefined && !overlapsBuiltIn(definition, registry.kinds.current.kinds);
  if (hasServed) {
    const { status } = atDeletionStep(definition, 'InstanceDeletionInProgress', now());
    await writeStatus(options, definition, { status });
    await removeAll(options, definition, kind);
  }
  // No event restarts this work while it runs, so a write that hit a conflict is repeated here.
  for (;;) {
    const newest = await stillEnding(options, definition);
    if (!newest) return;
    const done = withoutCleanup(
      atDeletionStep(newest, hasServed ? 'InstanceDeletionCompleted' : 'NeverEstablished', now()),
    );
    if (await writeStatus(options, newest, { status: done.status, finalizers: done.metadata.finalizers })) return;
  }
}

/** The definition as the store has it now; undefined when its objects need no cleanup any more. */
async function stillEnding(
  { registry, context }: StatusOptions,
  { metadata: { name, uid } }: CustomResourceDefinition,
): Promise<CustomResourceDefinition | undefined> {
  try {
    const newest = (await registry.get({ ...everyDefinition, name }, '', '', context)) as CustomResourceDefinition;
    const { metadata } = newest;
    return metadata.uid === uid && metadata.finalizers?.includes(cleanupFinalizer) === true ? newest : undefined;
  } catch (error) {
    if (isReason(error, 'NotFound')) return undefined;
    throw error;
  }
}

async function removeAll(options: StatusOptions, definition: CustomResourceDefinition, kind: Kind): Promise<void> {
  const { registry } = options;
  // Admission has allowed the deletion of the definition. The webhooks of its objects may have gone with their operator.
  const context = { ...options.context, isConsequence: true };
  const { allowWatchBookmarks: _, timeoutSeconds: _timeout, ...selection } = wholeWatch;
  const all = { ...selection, resourceVersionMatch: '', sendInitialEvents: undefined, limit: 0, continue: '' };
  do {
    const { versions } = await registry.list({ kind, namespace: '', name: '' }, all, context);
    // The listed objects are those of this definition only if the definition is still there after the list.
    if (!(await stillEnding(options, definition))) return;
    for (const version of versions) {
      const { name, namespace = '', uid = '' } = parseVersion(version).metadata;
      try {
        await registry.delete({ kind, namespace, name }, { preconditions: { uid } }, context);
      } catch (error) {
        if (!isReason(error, 'NotFound') && !isReason(error, 'Conflict')) throw error;
      }
    }
  } while (!(await isEmptied(registry, kind, context)));
}

/** Waits until nothing is left; false when the watch has ended before. */
async function isEmptied(registry: Registry, kind: Kind, context: WriteContext): Promise<boolean> {
  const left = new Set<string>();
  let isInitial = true;
  for await (const outputs of await registry.watch({ kind, namespace: '', name: '' }, wholeWatch, context)) {
    for (const output of outputs) {
      if (output.type === 'BOOKMARK') isInitial &&= !output.initialEventsEnd;
      else if (output.type === 'DELETED') left.delete(output.version.key);
      else left.add(output.version.key);
    }
    if (!isInitial && left.size === 0) return true;
  }
  context.signal.throwIfAborted();
  return false;
}

/** The other definitions of the same group. A definition's name is `plural.group`. */
function neighboursOf({ known }: StatusOptions['definitions'], name: string): readonly CustomResourceDefinition[] {
  const suffix = name.slice(name.indexOf('.'));
  return [...known.keys()]
    .filter((other) => other.endsWith(suffix) && other !== name)
    .flatMap((other) => known.get(other)?.definition ?? [])
    .filter(({ spec }) => `.${spec.group}` === suffix);
}

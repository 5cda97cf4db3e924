/**
 * Maintains the status of CustomResourceDefinitions: their accepted names, whether they are established, and the
 * progress of their deletion. Every API server runs this controller. All servers see the same definitions in the same
 * order and finish one status update before starting the next, so they all grant a contested name to the same
 * definition.
 */
import { type Clock, type Logger, type TaskGroup, errorMessageOf, sleep, stringifyExactJson } from '@flotilla/base';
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

const requeueDelayMs = 1_000;
/**
 * The queue name that is reported in the work queue metrics. It is the name of the Kubernetes queue that does most of
 * the same work.
 */
const queueName = 'crd_naming_condition_controller';

export interface StatusKeeper {
  /**
   * Queues the named CustomResourceDefinitions for reconciliation. Call it when definitions have changed or been
   * deleted.
   */
  look(names: readonly string[]): void;
}

export function keepStatuses(options: StatusOptions): StatusKeeper {
  const { definitions, clock, logger, tasks, context } = options;
  const { signal } = context;
  /** The work queue. It maps the name of each queued definition to the time at which it was queued. */
  const waiting = new Map<string, number>();
  const ending = new Set<string>();
  /** The time at which processing of the current definition started. Undefined while the worker is idle. */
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
  const requeue = async (name: string): Promise<void> => {
    observer.retried();
    await sleep(clock, requeueDelayMs, signal);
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
        await requeue(name);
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

  /**
   * Requeues the definitions in the same group whose names were rejected, because the conflicting names may now be
   * free.
   */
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
        await requeue(definition.metadata.name);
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

/**
 * Patches the status of a definition and returns the updated definition. Returns undefined if the definition was
 * deleted or another writer changed it first. The watch then delivers the newer version, which is reconciled next.
 */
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
        body: stringifyExactJson({ metadata: { uid, resourceVersion, ...(finalizers && { finalizers }) }, status }),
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
 * Finalizes a CustomResourceDefinition: deletes all of its objects, waits until they are gone, and removes the cleanup
 * finalizer. Another API server may finish first, and a client may then create a new definition with the same name. The
 * new definition's objects use the same storage keys and must not be deleted.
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
  // Retry in a loop after a conflict, because watch events do not restart a finalization that is already running.
  for (;;) {
    const newest = await stillEnding(options, definition);
    if (!newest) return;
    const done = withoutCleanup(
      atDeletionStep(newest, hasServed ? 'InstanceDeletionCompleted' : 'NeverEstablished', now()),
    );
    if (await writeStatus(options, newest, { status: done.status, finalizers: done.metadata.finalizers })) return;
  }
}

/**
 * Reads the definition again and returns it if it still has the cleanup finalizer. Returns undefined if it was
 * finalized, deleted or replaced.
 */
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
  // Skip admission for these deletions. Admission already allowed the deletion of the definition, and the webhooks for
  // its objects may have been removed together with their operator.
  const context = { ...options.context, isConsequence: true };
  const { allowWatchBookmarks: _, timeoutSeconds: _timeout, ...selection } = wholeWatch;
  const all = { ...selection, resourceVersionMatch: '', sendInitialEvents: undefined, limit: 0, continue: '' };
  do {
    const { versions } = await registry.list({ kind, namespace: '', name: '' }, all, context);
    // Check after listing that the definition still exists. Otherwise the listed objects could belong to a new
    // definition with the same name.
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

/** Waits until all objects of a kind are deleted and returns true. Returns false if the watch ends first. */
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

/**
 * Returns the other CustomResourceDefinitions in the same API group. A definition's name has the form `plural.group`.
 */
function neighboursOf({ known }: StatusOptions['definitions'], name: string): readonly CustomResourceDefinition[] {
  const suffix = name.slice(name.indexOf('.'));
  return [...known.keys()]
    .filter((other) => other.endsWith(suffix) && other !== name)
    .flatMap((other) => known.get(other)?.definition ?? [])
    .filter(({ spec }) => `.${spec.group}` === suffix);
}

/**
 * Configures flow control from the stored FlowSchemas and PriorityLevelConfigurations, and maintains the default ones.
 * Missing defaults are created, and those marked for automatic update are repaired. The built-in defaults apply until
 * the stored objects have been read.
 */
import {
  type FlowSchema,
  type Kind,
  type KubeObject,
  type PriorityLevelConfiguration,
  applyPatchType,
  deepEqual,
  flowSchemas,
  isReason,
  priorityLevelConfigurations,
  timestamp,
} from '@flotilla/api';
import type { Clock, Logger } from '@flotilla/base';
import type { KindCaches } from '../cache/kind-caches.ts';
import { type StoreWatch, repeatOnChanges } from '../cache/store-watch.ts';
import { parseVersion } from '../cache/version.ts';
import { buildCreateWrite, buildMergePatchWrite } from '../registry/own-writes.ts';
import type { Registry } from '../registry/registry.ts';
import type { Write, WriteContext } from '../registry/request.ts';
import { autoUpdateAnnotation, defaultLevels, defaultSchemas, isMandatory } from './defaults.ts';
import type { FlowControl } from './flow-control.ts';

export interface FlowConfigurationOptions {
  readonly control: FlowControl;
  readonly registry: Registry;
  readonly caches: KindCaches;
  readonly storeWatch: StoreWatch;
  readonly context: WriteContext;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Keeps flow control in sync with the stored configuration objects, until the context's signal is aborted. */
export async function followFlowConfiguration(options: FlowConfigurationOptions): Promise<void> {
  const { control, caches, storeWatch, context, clock, logger } = options;
  const { signal } = context;
  const sync = async (): Promise<void> => {
    const levels = await present<PriorityLevelConfiguration>(caches, priorityLevelConfigurations);
    const schemas = await present<FlowSchema>(caches, flowSchemas);
    control.configure(levels, schemas);
    await keep(options, [
      ...repairs(priorityLevelConfigurations, defaultLevels, levels),
      ...repairs(flowSchemas, defaultSchemas, schemas),
      ...danglingMarks(schemas, levels, clock.wallMs()),
    ]);
  };
  const warning = { logger, message: 'failed to sync the flow control configuration' };
  const prefixes = [flowSchemas, priorityLevelConfigurations].map(({ resource }) => resource.storagePrefix);
  await repeatOnChanges(sync, { storeWatch, prefixes, clock, signal, periodMs: Infinity, backoff: 5_000, warning });
}

async function present<T extends KubeObject>(caches: KindCaches, { resource }: Kind<T>): Promise<readonly T[]> {
  const cache = caches.of(resource as unknown as Kind['resource']);
  await cache.ready();
  // The cast is safe because a kind's cache contains only objects of that kind.
  return cache.list(resource.storagePrefix, () => true).map((version) => parseVersion(version) as T);
}

/**
 * Performs the writes. AlreadyExists and NotFound are ignored, because other API servers make the same writes
 * concurrently.
 */
async function keep({ registry, context }: FlowConfigurationOptions, writes: readonly Write[]): Promise<void> {
  await Promise.all(
    writes.map((write) =>
      registry.write(write, context).catch((error: unknown) => {
        if (!isReason(error, 'AlreadyExists') && !isReason(error, 'NotFound')) throw error;
      }),
    ),
  );
}

type Configured = FlowSchema | PriorityLevelConfiguration;

function repairs<T extends Configured>(kind: Kind<T>, wanted: readonly T[], stored: readonly T[]): readonly Write[] {
  const byName = new Map(stored.map((object) => [object.metadata.name, object]));
  const plain = kind as unknown as Kind;
  return wanted.flatMap((object) => {
    const { name } = object.metadata;
    const known = byName.get(name);
    if (!known) return [buildCreateWrite({ kind: plain, namespace: '' }, object)];
    const isKept = isMandatory(known) || known.metadata.annotations?.[autoUpdateAnnotation] === 'true';
    const { spec } = kind.resource.defaults(object);
    if (!isKept || deepEqual(known.spec, spec)) return [];
    return [buildMergePatchWrite({ kind: plain, namespace: '', name }, { spec })];
  });
}

const danglingManager = 'api-priority-and-fairness-config-consumer-v1';

/**
 * Returns the writes that update each FlowSchema's `Dangling` condition, which reports whether its priority level is
 * missing.
 */
function danglingMarks(
  schemas: readonly FlowSchema[],
  levels: readonly PriorityLevelConfiguration[],
  nowMs: number,
): readonly Write[] {
  const names = new Set([...levels, ...defaultLevels].map(({ metadata }) => metadata.name));
  const kind = flowSchemas as unknown as Kind;
  return schemas.flatMap(({ metadata: { name }, spec, status }) => {
    const level = spec.priorityLevelConfiguration.name;
    const isFound = names.has(level);
    const wanted = isFound ? 'False' : 'True';
    if (status?.conditions?.some((one) => one.type === 'Dangling' && one.status === wanted) === true) return [];
    const about = `This FlowSchema references the PriorityLevelConfiguration object named ${JSON.stringify(level)}`;
    const condition = {
      type: 'Dangling',
      status: wanted,
      lastTransitionTime: timestamp(nowMs),
      reason: isFound ? 'Found' : 'NotFound',
      message: `${about} ${isFound ? 'and it exists' : 'but there is no such object'}`,
    };
    const marked = {
      apiVersion: kind.apiVersion,
      kind: kind.kind,
      metadata: { name },
      status: { conditions: [condition] },
    };
    const applied = { contentType: applyPatchType, fieldManager: danglingManager, force: true };
    return [{ ...buildMergePatchWrite({ kind, namespace: '', name }, marked, 'status'), ...applied }];
  });
}

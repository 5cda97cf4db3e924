/**
 * Maintains an APIService for each group version that this API server serves itself, with kube-aggregator's
 * `automanaged` label. APIServices without that label were created by someone else and are never changed.
 */
import {
  type APIService,
  type Kind,
  type LiveKinds,
  apiServiceName,
  apiServices,
  deepEqual,
  isConflict,
  isReason,
  localAvailability,
  nodeMetrics,
  timestamp,
} from '@flotilla/api';
import { type Logger, Wakeup } from '@flotilla/base';
import { type StoreWatch, repeatOnChanges } from '../cache/store-watch.ts';
import { type Creating, createTogether } from '../registry/create-together.ts';
import { buildMergePatchWrite } from '../registry/own-writes.ts';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';
import { ownPriority, registrationGroup } from './own-priorities.ts';
import type { AggregationNetwork } from './server-access.ts';

export interface OwnApiServicesOptions extends Creating {
  readonly registry: Registry;
  readonly kinds: LiveKinds;
  readonly storeWatch: StoreWatch;
  readonly reader: AggregationNetwork['reader'];
  readonly context: WriteContext;
  readonly logger: Logger;
}

const mark = 'kube-aggregator.kubernetes.io/automanaged';
/**
 * The value of the `automanaged` label. `onstart` marks a built-in APIService, which is repaired only when an API
 * server starts. `true` marks the APIService of a custom resource, which is repaired continuously.
 */
type Mark = 'onstart' | 'true';

/**
 * The groups for which no APIService is created. `metrics.k8s.io` is among them so that charts such as metrics-server
 * can create their own APIService for it.
 */
const unregisteredGroups: ReadonlySet<string> = new Set([registrationGroup, nodeMetrics.group]);

const lookEveryMs = 300_000;
const kind = apiServices as unknown as Kind;

/**
 * Creates, repairs and deletes the APIServices of locally served group versions until the context's signal is aborted.
 * Call this only after all existing CustomResourceDefinitions are being served.
 */
export async function keepOwnApiServices(options: OwnApiServicesOptions): Promise<void> {
  const { kinds, storeWatch, reader, context, clock, logger } = options;
  const { signal } = context;
  const wakeup = new Wakeup();
  kinds.onReplace(wakeup.wake);
  // The desired APIServices of the previous round of reconciliation. Undefined in the first round, which repairs every
  // APIService that has the `automanaged` label.
  let before: ReadonlyMap<string, APIService> | undefined;
  const reconcile = async (): Promise<void> => {
    const wanted = ownApiServices(kinds.current.kinds, timestamp(clock.wallMs()));
    const present = new Map((await reader.list(apiServices)).map((one) => [one.metadata.name, one]));
    const missing = [...wanted.values()].filter(({ metadata }) => !present.has(metadata.name));
    await createTogether(
      options,
      missing.map((object) => ({ kind, object })),
      signal,
    );
    for (const one of present.values()) await putRight(options, { one, wanted, before });
    before = wanted;
  };
  const warning = { logger, message: 'failed to reconcile local APIServices' };
  const prefixes = [apiServices.resource.storagePrefix];
  await repeatOnChanges(reconcile, {
    storeWatch,
    prefixes,
    wakeup,
    clock,
    signal,
    periodMs: lookEveryMs,
    backoff: 1_000,
    warning,
  });
}

function ownApiServices(served: readonly Kind[], now: string): ReadonlyMap<string, APIService> {
  const all = new Map<string, APIService>();
  for (const { group, version, resource } of served) {
    const name = apiServiceName({ group, version });
    if (unregisteredGroups.has(group) || all.has(name)) continue;
    const isCustom = resource.versions[0]?.conversion !== undefined;
    const priority = ownPriority({ group, version });
    const { apiVersion, kind: type } = apiServices;
    all.set(name, {
      apiVersion,
      kind: type,
      metadata: { name, labels: { [mark]: (isCustom ? 'true' : 'onstart') satisfies Mark } },
      spec: { group, version, groupPriorityMinimum: priority.group, versionPriority: priority.version },
      status: { conditions: [localAvailability(now)] },
    });
  }
  return all;
}

interface Compared {
  readonly one: APIService;
  readonly wanted: ReadonlyMap<string, APIService>;
  /** The desired APIServices of the previous round of reconciliation. Undefined in the first round. */
  readonly before: ReadonlyMap<string, APIService> | undefined;
}

async function putRight(
  { registry, context }: OwnApiServicesOptions,
  { one, wanted, before }: Compared,
): Promise<void> {
  const { name, uid, labels } = one.metadata;
  // A user has pointed this APIService at an aggregated server, so it must not be changed.
  if (one.spec.service) return;
  const marked = labels?.[mark];
  if (marked !== 'true' && (marked !== 'onstart' || before)) return;
  const target = { kind, namespace: '', name };
  const own = wanted.get(name);
  try {
    if (own) {
      if (!deepEqual(one.spec, own.spec))
        await registry.write(buildMergePatchWrite(target, { metadata: { uid }, spec: own.spec }), context);
      // Another API server may see a new CustomResourceDefinition before this server does. So after the first round of
      // reconciliation, delete only APIServices that this server served in the previous round.
    } else if (!before || before.has(name)) {
      await registry.delete(target, { preconditions: { uid } }, context);
    }
  } catch (error) {
    if (!isReason(error, 'NotFound') && !isConflict(error)) throw error;
  }
}

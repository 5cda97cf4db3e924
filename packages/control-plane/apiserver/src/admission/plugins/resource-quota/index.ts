/**
 * The ResourceQuota admission plugin enforces quotas exactly, with any number of API servers. The transaction that
 * writes an object also writes the new usage to the quotas of its namespace, and fails if one of those quotas has
 * changed since it was read. So at each revision of the store, `status.used` is the exact usage of the objects at that
 * revision. A deletion lowers the usage in the same way.
 *
 * Within one API server, writes to a namespace's quotas are serialized, so only other API servers can make the
 * transaction's compare fail.
 */
import {
  type DeviceContext,
  type resourceV1,
  type ResourceQuota,
  claimedPodName,
  deviceClasses,
  isCounted,
  isResourceClaims,
  pods,
  resourceClaims,
  resourceQuotas,
} from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { Operation } from '@flotilla/store-client';
import { encodeStored } from '../../../cache/version.ts';
import { storedObject } from '../../../cache/stored-object.ts';
import type { Guard } from '../../../store/guard.ts';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type ClusterReader,
  type Reservation,
  admissionRejection,
} from '../../plugin.ts';
import { type ObjectChange, chargeQuota, computeQuotaCharge, whyQuotaCannotCount } from './charge.ts';
import { type LimitedResource, missingQuota } from './limited-resources.ts';

interface Stored {
  readonly quota: ResourceQuota;
  readonly revision: number;
}

/**
 * The latest known state of a quota. For a deleted quota, `quota` is undefined and `revision` is the last revision at
 * which the quota was seen.
 */
type Learned = Stored | { readonly quota: undefined; readonly revision: number };

export function resourceQuota(clock: Clock, limited: readonly LimitedResource[] = []): AdmissionPlugin {
  const locks = createKeyedLock();
  /**
   * Quota states that this server has learned from its own transactions and that its cache does not have yet, by
   * storage key.
   */
  const newest = new Map<string, Learned>();

  const quotasOf = async (attributes: AdmissionAttributes, cluster: ClusterReader): Promise<readonly Stored[]> => {
    const { resource, namespace, name } = attributes;
    const cached = await cluster.list(resourceQuotas, namespace);
    return cached.flatMap((quota) => {
      // A quota is not charged for its own write: one transaction cannot write the same key twice.
      if (resource.resource === 'resourcequotas' && quota.metadata.name === name) return [];
      const known = { quota, revision: Number(quota.metadata.resourceVersion) };
      const learned = newest.get(keyOf(quota));
      if (learned?.quota && learned.revision > known.revision) return [learned];
      if (learned && !learned.quota && learned.revision >= known.revision) return [];
      newest.delete(keyOf(quota));
      return [known];
    });
  };

  const reserve = async (
    attributes: AdmissionAttributes,
    change: ObjectChange,
    cluster: ClusterReader,
    leave: () => void,
  ): Promise<Reservation | undefined> => {
    const next = (await quotasOf(attributes, cluster)).flatMap(({ quota, revision }) => {
      const charge = computeQuotaCharge(quota, change);
      if (charge.size === 0) return [];
      const result = chargeQuota(quota, charge);
      if (typeof result === 'string') throw admissionRejection(attributes, result);
      return [{ quota: result, revision }];
    });
    if (next.length === 0) return undefined;
    return {
      guards: next.map((stored) => unchanged(stored, (now) => void newest.set(keyOf(stored.quota), now))),
      operations: next.map(({ quota }): Operation => ({ type: 'put', key: keyOf(quota), value: encodeStored(quota) })),
      over(revision) {
        if (revision !== undefined) for (const { quota } of next) newest.set(keyOf(quota), { quota, revision });
        leave();
      },
    };
  };

  return {
    name: 'ResourceQuota',
    // If `limitedResources` (resources that may be used only under a quota) are configured, the plugin must run even
    // when no quota exists, because it rejects a limited resource that has no quota.
    configuredBy: limited.length === 0 ? resourceQuotas : undefined,
    async reserve(attributes, after, cluster) {
      const { kind, namespace, current } = attributes;
      if (namespace === '' || !isCounted(kind.resource)) return undefined;
      const quotas = await quotasOf(attributes, cluster);
      if (limited.length > 0 && after && !current) {
        const present = quotas.map(({ quota }) => quota);
        const missing = missingQuota(limited, present, { resource: kind.resource, object: after });
        if (missing !== undefined) throw admissionRejection(attributes, missing);
      }
      if (quotas.length === 0) return undefined;
      const devices = isResourceClaims(kind) ? await readDeviceContext(attributes, cluster) : undefined;
      const change = { resource: kind.resource, before: current, after, nowMs: clock.wallMs(), devices };
      for (const { quota } of quotas) {
        const problem = whyQuotaCannotCount(quota, change);
        if (problem !== undefined) throw admissionRejection(attributes, problem);
      }
      const isConcerned = ({ quota }: Stored): boolean => computeQuotaCharge(quota, change).size > 0;
      if (!quotas.some(isConcerned)) return undefined;

      const leave = await locks.enter(namespace);
      let reservation: Reservation | undefined;
      try {
        reservation = await reserve(attributes, change, cluster, leave);
      } finally {
        if (!reservation) leave();
      }
      return reservation;
    },
  };
}

async function readDeviceContext(
  { object, namespace }: AdmissionAttributes,
  cluster: ClusterReader,
): Promise<DeviceContext> {
  const podName = claimedPodName(object as resourceV1.ResourceClaim);
  const pod = podName === undefined ? undefined : await cluster.get(pods, podName, namespace);
  const claims = pod ? await cluster.list(resourceClaims, namespace) : [];
  return {
    classes: await cluster.list(deviceClasses),
    claims,
    findPod: (name) => (name === podName ? pod : undefined),
  };
}

function keyOf({ metadata }: ResourceQuota): string {
  return `${resourceQuotas.resource.storagePrefix}${metadata.namespace}/${metadata.name}`;
}

/**
 * Returns a transaction guard that requires the quota to be unchanged, and otherwise causes the write to be retried.
 * @param learn called with the newer state if the quota has changed.
 */
function unchanged({ quota, revision }: Stored, learn: (now: Learned) => void): Guard {
  const key = keyOf(quota);
  return {
    compares: [{ key, target: 'modRevision', result: 'equal', operand: revision }],
    probes: [{ key }],
    verdict([found]) {
      const [kv] = found ?? [];
      if (kv?.modRevision === revision) return 'held';
      learn(
        kv
          ? { quota: storedObject(resourceQuotas.resource, kv).object as ResourceQuota, revision: kv.modRevision }
          : { quota: undefined, revision },
      );
      return 'retry';
    },
  };
}

interface KeyedLock {
  /**
   * Acquires the lock for a key, after all earlier callers have released it.
   * @returns a function that releases the lock, which the caller must call.
   */
  enter(key: string): Promise<() => void>;
}

/**
 * Creates a set of per-key locks that serialize the writers of each key within this API server. A store transaction
 * that updates a quota can then conflict only with a write by another API server.
 */
function createKeyedLock(): KeyedLock {
  const last = new Map<string, Promise<void>>();
  return {
    async enter(key) {
      const before = last.get(key);
      let leave: () => void = () => undefined;
      const own = new Promise<void>((resolve) => {
        leave = resolve;
      });
      last.set(key, own);
      await before;
      return () => {
        if (last.get(key) === own) last.delete(key);
        leave();
      };
    },
  };
}

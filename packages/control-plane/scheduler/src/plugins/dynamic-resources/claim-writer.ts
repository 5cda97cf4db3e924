/**
 * Stores allocations and reservations in ResourceClaims, and takes them back.
 *
 * The writes to one claim run one after the other, each on the condition of the version before it. A write whose outcome
 * is unknown is repeated until the claim has a newer version, because only then can it no longer take effect. Its
 * devices are held for all that time.
 */
import {
  type Pod,
  controllerOf,
  deepEqual,
  isTerminating,
  resourceClaims,
  type resourceV1 as v1,
  timestamp,
} from '@flotilla/api';
import {
  type ResourceClient,
  isAlreadyExists,
  isConflict,
  isNotFound,
  nameOfKey,
  unlessNotFound,
} from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { type ClaimLedger, allocatesAlike } from '../../devices/claim-ledger.ts';
import type { PlannedClaim } from '../../nodes/device-table.ts';
import type { PluginContext } from '../../framework/plugin.ts';
import { WriteChains, isRefusal, untilAnswered } from '../../framework/api-writes.ts';

type Claim = v1.ResourceClaim;

const finalizer = 'resource.kubernetes.io/delete-protection';

const changed = (key: string, how: string): OperatingError =>
  new OperatingError('CLAIM_CHANGED', `claim ${key} ${how}`);
const withFinalizer = ({ metadata, ...claim }: Claim): Claim => ({
  ...claim,
  metadata: { ...metadata, finalizers: [...(metadata.finalizers ?? []), finalizer] },
});

export class ClaimWriter {
  readonly #context: PluginContext;
  /** The result of a write is the newest version of the claim. */
  readonly #writes = new WriteChains<Claim>();
  #resource: ResourceClient<Claim> | undefined;

  constructor(context: PluginContext) {
    this.#context = context;
  }

  /** Created on first use, because a simulation has no usable API client. */
  get #claims(): ResourceClient<Claim> {
    return (this.#resource ??= this.#context.client.withBatchedWrites().resource(resourceClaims));
  }

  /** Stores the claim's allocation unless it is stored, and reserves the claim for the pod. */
  reserve(planned: PlannedClaim, pod: Pod, ledger: ClaimLedger, signal: AbortSignal): Promise<Claim | undefined> {
    const { key, allocation } = planned;
    const { name, uid = '' } = pod.metadata;
    return this.#writes.add(key, async (newest) => {
      const isNew = planned.claim.metadata.uid === undefined;
      let claim = isNew ? await this.#create(planned, signal) : (newest ?? ledger.claim(key));
      for (let isCurrent = isNew; ; isCurrent = true) {
        if (!claim || isTerminating(claim) || (!isNew && claim.metadata.uid !== planned.claim.metadata.uid)) {
          throw changed(key, 'got deleted in the meantime');
        }
        const { allocation: stored, reservedFor = [] } = claim.status ?? {};
        if (stored && !allocatesAlike(stored, allocation))
          throw changed(key, 'got allocated elsewhere in the meantime');
        if (!stored && planned.isStored) throw changed(key, 'got deallocated in the meantime');
        if (stored && reservedFor.some((consumer) => consumer.uid === uid)) {
          if (isCurrent) return claim;
          claim = await this.#read(key, signal);
        } else if (!stored && !claim.metadata.finalizers?.includes(finalizer)) {
          claim = await this.#claims
            .update(withFinalizer(claim), { signal })
            .catch((error: unknown) => this.#afterConflict(key, error, signal));
        } else {
          // Once a deleted pod has left the node table, its devices may be somebody else's.
          if (!ledger.isHeld(key, allocation)) throw changed(key, 'is not needed any more');
          const dated = stored ?? { ...allocation, allocationTimestamp: timestamp(this.#context.clock.wallMs()) };
          const status = {
            ...claim.status,
            allocation: dated,
            reservedFor: [...reservedFor, { resource: 'pods', name, uid }],
          };
          claim = await ledger.holdDuring(key, allocation, this.#writeStatus(key, { ...claim, status }, signal));
        }
      }
    });
  }

  /**
   * Deallocates a claim, unless it is reserved for or held by a pod other than `consumers`.
   * @param isTemporary whether to delete the claim too, because the scheduler created it
   */
  async deallocate(
    { key, isTemporary }: { readonly key: string; readonly isTemporary: boolean },
    { consumers, ledger }: { readonly consumers: ReadonlySet<string | undefined>; readonly ledger: ClaimLedger },
    signal: AbortSignal,
  ): Promise<void> {
    await this.#writes.add(key, async () => {
      let claim = await this.#read(key, signal);
      const isUnused = ({ status }: Claim): boolean =>
        !ledger.isAssumed(key) && (status?.reservedFor ?? []).every(({ uid }) => consumers.has(uid));
      while (claim?.status?.allocation && isUnused(claim))
        claim = await this.#writeStatus(key, { ...claim, status: {} }, signal);
      if (!claim || !isTemporary || !isUnused(claim)) return claim;
      return unlessNotFound(
        this.#claims.delete(nameOfKey(key), { preconditions: { uid: claim.metadata.uid } }, { signal }),
      );
    });
  }

  /** Returns the claim after the write or, if it had changed before, as it is now. */
  #writeStatus(key: string, claim: Claim, signal: AbortSignal): Promise<Claim | undefined> {
    let isInDoubt = false;
    const write = async (): Promise<Claim | undefined> => {
      try {
        return await this.#claims.updateStatus(claim, { signal });
      } catch (error) {
        if (isConflict(error) || isNotFound(error)) return this.#read(key, signal);
        isInDoubt ||= !isRefusal(error);
        throw error;
      }
    };
    return untilAnswered(write, { ...this.#context, signal, isFinal: () => !isInDoubt });
  }

  #create({ key, claim }: PlannedClaim, signal: AbortSignal): Promise<Claim | undefined> {
    return this.#claims.create(withFinalizer(claim), { signal }).catch(async (error: unknown) => {
      const existing = isAlreadyExists(error) ? await this.#read(key, signal) : undefined;
      const isSame = (a: Claim, b: Claim): boolean =>
        controllerOf(a)?.uid === controllerOf(b)?.uid && deepEqual(a.spec, b.spec);
      if (existing && isSame(existing, claim)) return existing;
      throw error;
    });
  }

  #afterConflict(key: string, error: unknown, signal: AbortSignal): Promise<Claim | undefined> {
    if (!isConflict(error)) throw error;
    return this.#read(key, signal);
  }

  #read(key: string, signal: AbortSignal): Promise<Claim | undefined> {
    return unlessNotFound(this.#claims.get(nameOfKey(key), { signal }));
  }
}

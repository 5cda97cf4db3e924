/**
 * The work that the store does beside writing an object, for the few kinds that need it: services take an address from
 * the range and give it back in the same transaction; events are attached to a lease.
 */
import type { KubeObject } from '@flotilla/api';
import type { Operation } from '@flotilla/etcd-client';
import type { Guard } from '../store/guard.ts';

/**
 * An object with the values that were allocated to it, and the conditions and operations that reserve them in the
 * transaction.
 */
export interface Plan {
  readonly object: KubeObject;
  readonly guards: readonly Guard[];
  readonly operations: readonly Operation[];
}

export interface Behavior {
  /** @param old absent for a creation. @throws ApiError when nothing can be allocated. */
  plan(object: KubeObject, old: KubeObject | undefined, signal: AbortSignal): Promise<Plan>;
  /** Called for an invalid update. @throws ApiError if it also fails a check that Kubernetes makes before validation. */
  checkFirst?(object: KubeObject, old: KubeObject): void;
  /** Returns further operations for the transaction that removes the object. */
  release(object: KubeObject): readonly Operation[];
  /** The lease to which a written object is attached; 0n: none. */
  lease(): Promise<bigint>;
}

/** The behavior of most kinds: nothing beside the object. */
export const plainBehavior: Behavior = {
  plan: (object) => Promise.resolve({ object, guards: [], operations: [] }),
  release: () => [],
  lease: () => Promise.resolve(0n),
};

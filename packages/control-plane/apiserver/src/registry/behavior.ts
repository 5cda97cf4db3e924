/**
 * Defines the hooks for kinds that need extra work when an object is written. Services allocate and release their
 * addresses in the same transaction as the write, and Events are attached to a lease so that they expire.
 */
import type { KubeObject } from '@flotilla/api';
import type { Operation } from '@flotilla/store-client';
import type { Guard } from '../store/guard.ts';

/**
 * An object with its allocated values, such as a Service's cluster IPs. The guards and operations reserve those values
 * in the transaction that writes the object.
 */
export interface Plan {
  readonly object: KubeObject;
  readonly guards: readonly Guard[];
  readonly operations: readonly Operation[];
}

export interface Behavior {
  /**
   * Allocates the values that the object needs, and returns the plan that reserves them.
   * @param old the stored object, or undefined for a create.
   * @throws ApiError if the allocation fails.
   */
  plan(object: KubeObject, old: KubeObject | undefined, signal: AbortSignal): Promise<Plan>;
  /**
   * Called when an update fails validation, so that an error that Kubernetes detects before validation takes
   * precedence.
   * @throws ApiError if the update also fails such an earlier check.
   */
  checkFirst?(object: KubeObject, old: KubeObject): void;
  /**
   * Returns the operations that release the object's allocations. They are added to the transaction that deletes the
   * object.
   */
  release(object: KubeObject): readonly Operation[];
  /** Returns the id of the lease to attach a written object to, or 0n for no lease. */
  lease(): Promise<bigint>;
}

/** The default behavior, for kinds that need no allocations and no lease. */
export const plainBehavior: Behavior = {
  plan: (object) => Promise.resolve({ object, guards: [], operations: [] }),
  release: () => [],
  lease: () => Promise.resolve(0n),
};

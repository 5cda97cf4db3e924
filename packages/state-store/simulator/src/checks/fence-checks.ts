/**
 * Checks that locks fence writes. A fenced write succeeds only while the writer's lock key is unchanged, so it must
 * never succeed after a later holder of the lock has written.
 */
import type { EtcdInput, KeyspaceState } from '@flotilla/linearizability';
import type { Verdict } from './verdict.ts';

/** The key prefix under which the workload makes fenced writes. */
export const fencePrefix = 'fence/';

export class FenceChecks {
  readonly #verdict: Verdict;
  /**
   * For each fenced key, the fencing token of its last writer, which is the create revision of that writer's lock key.
   */
  readonly #tokens = new Map<string, number>();

  constructor(verdict: Verdict) {
    this.#verdict = verdict;
  }

  applied(input: EtcdInput, before: KeyspaceState, after: KeyspaceState): void {
    if (input.kind !== 'txn' || before === after) return;
    for (const operation of input.success) {
      if (operation.kind !== 'put' || !operation.key.startsWith(fencePrefix)) continue;
      const token = Number(input.compares[0]?.equals);
      const last = this.#tokens.get(operation.key) ?? 0;
      if (token < last) {
        this.#verdict.violate(
          `${operation.key} is written by the holder of ${token}, after the holder of ${last} wrote`,
        );
      }
      this.#tokens.set(operation.key, token);
    }
  }
}

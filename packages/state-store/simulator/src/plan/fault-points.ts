/**
 * Fault points are the moments in a member's work at which a fault is most likely to reveal a bug. The fault injector
 * can wait for a fault point and inject its fault there.
 */
import type { RaftMoment } from '../checks/observed-raft.ts';

export type FaultPoint = RaftMoment | 'logWrite' | 'witnessWrite' | 'stateWrite' | 'snapshot';

export class FaultPoints {
  readonly #awaited = new Map<FaultPoint, () => void>();

  /**
   * Calls `act` once, the next time that the given fault point is reached. It replaces any earlier callback for the
   * same fault point.
   */
  atNext(moment: FaultPoint, act: () => void): void {
    this.#awaited.set(moment, act);
  }

  comes(moment: FaultPoint): void {
    const act = this.#awaited.get(moment);
    this.#awaited.delete(moment);
    act?.();
  }
}

/**
 * The moments in a member's work at which a fault is most likely to reveal a bug. Code that injects faults waits for
 * one of them.
 */
import type { RaftMoment } from '../checks/observed-raft.ts';

export type FaultPoint = RaftMoment | 'logWrite' | 'witnessWrite' | 'stateWrite' | 'snapshot';

export class FaultPoints {
  readonly #awaited = new Map<FaultPoint, () => void>();

  /** Calls `act` once, at the next such moment. An earlier `act` for the same moment is dropped. */
  atNext(moment: FaultPoint, act: () => void): void {
    this.#awaited.set(moment, act);
  }

  comes(moment: FaultPoint): void {
    const act = this.#awaited.get(moment);
    this.#awaited.delete(moment);
    act?.();
  }
}

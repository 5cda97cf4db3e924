/** The kinds of simulator run, and the result of one. */
import type { MarkCounts } from '../environment/marks.ts';
import type { ProfileName } from './profiles.ts';

/** A careful operator follows the manual. The mistakes of a careless one are in `careless/mishaps.ts`. */
export type Operator = 'careful' | 'careless';

/** The result of running one seed. It is plain data, so that it can be passed between threads. */
export interface RunReport {
  readonly seed: number;
  readonly profile: ProfileName;
  /** A description of the first violated property, or undefined if the run passed. */
  readonly violation: string | undefined;
  /** True if the run had enough operations, leader changes and kinds of fault to be a meaningful test. */
  readonly counts: boolean;
  readonly members: number;
  readonly acknowledged: number;
  readonly leaderChanges: number;
  readonly faultKinds: number;
  readonly virtualMs: number;
  readonly happened: number;
  /** True if the linearizability check gave up without a verdict. */
  readonly undecided: boolean;
  readonly marks: MarkCounts;
  readonly traceHash: string;
  readonly trace: readonly string[];
}

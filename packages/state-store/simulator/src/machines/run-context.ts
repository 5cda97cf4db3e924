/** The context that all machines of a run share. */
import type { StoreMetrics } from '@flotilla/store-server';
import type { Transition } from '@flotilla/raft';
import type { DurableLogs } from '../checks/durable-logs.ts';
import type { Ledger } from '../checks/ledger.ts';
import type { RaftChecks } from '../checks/raft-checks.ts';
import type { Verdict } from '../checks/verdict.ts';
import type { PeerPorts } from '../network/peers.ts';
import type { Marks } from '../environment/marks.ts';
import type { Scheduler } from '../environment/scheduler.ts';
import type { Trace } from '../environment/trace.ts';
import type { RaftLimits } from '../plan/plan.ts';

export interface RunContext {
  readonly seed: number;
  readonly scheduler: Scheduler;
  readonly trace: Trace;
  readonly marks: Marks;
  readonly verdict: Verdict;
  readonly ledger: Ledger;
  readonly checks: RaftChecks;
  readonly durable: DurableLogs;
  readonly ports: PeerPorts;
  readonly metrics: StoreMetrics;
  readonly iterationMs: number;
  readonly drift: number;
  readonly segmentBytes: number;
  readonly writesOnTheSpot: boolean;
  readonly raftLimits: RaftLimits;
  readonly transition: Transition;
  /** The hash of the store's state at each log index, as reported by the first member to reach that index. */
  readonly stateHashes: Map<number, number>;
}

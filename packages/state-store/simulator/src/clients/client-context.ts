/**
 * The state that all simulated clients of a run share: the machines, the network that reaches them, the ledger (the
 * record of everything committed), and the history of calls.
 */
import type { EtcdInput, EtcdOutput, Operation } from '@flotilla/linearizability';
import type { CommitPace } from '../checks/commit-pace.ts';
import type { Ledger } from '../checks/ledger.ts';
import type { Verdict } from '../checks/verdict.ts';
import type { Network } from '../network/network.ts';
import type { Machine } from '../machines/machine.ts';
import type { Plan } from '../plan/plan.ts';
import type { Marks } from '../environment/marks.ts';
import type { Scheduler } from '../environment/scheduler.ts';
import type { Trace } from '../environment/trace.ts';
import type { Calls } from './calls.ts';

export interface ClientContext {
  readonly plan: Plan;
  readonly machines: readonly Machine[];
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly calls: Calls;
  readonly ledger: Ledger;
  readonly pace: CommitPace;
  readonly verdict: Verdict;
  readonly marks: Marks;
  readonly trace: Trace;
  /** The calls that the linearizability check examines. */
  readonly history: Operation<EtcdInput, EtcdOutput>[];
  /** The writes that are still waiting for a response. At the end of the run, their outcome counts as unknown. */
  readonly underWay: Set<Operation<EtcdInput, EtcdOutput>>;
  /** The leases to which clients may attach keys. Some of these leases may already have ended. */
  readonly leases: string[];
  acknowledged: number;
  /** The highest revision that any client has received in a response. */
  knownRevision: number;
  /** True once the workload has ended and clients must not start new work. */
  isOver: boolean;
}

/** Resolves after `delayMs` of simulated time. */
export function sleepSimulated(scheduler: Scheduler, delayMs: number): Promise<void> {
  return new Promise((resolve) => void scheduler.after(delayMs, resolve));
}

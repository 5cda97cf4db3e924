/** Defines the report of `flotilla chaos`, which is printed as JSON or formatted as lines of text. */
import type { LeaderRole } from '@flotilla/local-cluster/leaders';
import type { GangVerification } from './gangs.ts';
import type { Linearizability } from './register-clients.ts';
import type { TimelineEvent } from './rounds.ts';
import type { Fault } from './schedule.ts';
import type { Verification, Violations } from './verify.ts';

/** A timeline event with its time. `atMs` is the number of milliseconds since the run began. */
export type TimedEvent = TimelineEvent & { readonly atMs: number };

export interface ChaosReport {
  readonly cluster: string;
  readonly faults: readonly Fault[];
  readonly seed: number | undefined;
  /** True if the cluster always recovered, the checks and the user's command have passed, and the namespace is deleted. */
  readonly ok: boolean;
  readonly interrupted: boolean;
  /** The components that were left out because they have too few replicas. */
  readonly skipped: readonly LeaderRole[];
  readonly timeline: readonly TimedEvent[];
  /**
   * The result of verifying the writes and watch events. Undefined if the store could not be read at the end of the
   * test.
   */
  readonly verification: Verification | undefined;
  readonly linearizability: Linearizability;
  /** The result of verifying the gangs and their devices. Undefined if the cluster has stopped. */
  readonly gangs: GangVerification | undefined;
  /** The exit code of the user's command, or the name of the signal that ended it. */
  readonly commandExit: number | string | undefined;
  /** The messages of all errors other than verification failures, for example that the cluster did not recover. */
  readonly errors: readonly string[];
}

export function eventLine(event: TimedEvent): string {
  return `${(event.atMs / 1000).toFixed(2).padStart(6)} s  ${event.target}: ${eventText(event)}`;
}

function eventText(event: TimelineEvent): string {
  switch (event.type) {
    case 'killed':
    case 'paused':
    case 'partitioned':
      return `${event.type} the leader, ${event.process} (pid ${event.pid})`;
    case 'took-over':
      return `${event.process} took over after ${event.afterMs} ms`;
    case 'resumed':
    case 'reconnected':
      return `${event.type} ${event.process}`;
    case 'recovered': {
      const { writes, scheduling, controllers } = event.pausesMs;
      const pauses = `writes ${writes} ms, scheduling ${scheduling} ms, controllers ${controllers} ms`;
      return `${event.process} is back\n${' '.repeat(10)}longest pauses: ${pauses}`;
    }
  }
}

export function linearizabilityLine({ verdict, answeredCalls, clients, evidence }: Linearizability): string {
  const subject = `The history of ${answeredCalls} calls by ${clients} concurrent store clients`;
  if (verdict === 'linearizable') return `${subject} is linearizable.`;
  const problem = verdict === 'violated' ? 'is not linearizable' : 'could not be checked';
  return `${subject} ${problem}. The calls on the affected key: ${JSON.stringify(evidence)}`;
}

export function gangLines({ ok, placed, partlyBound, doublyAllocated, stall }: GangVerification): readonly string[] {
  if (ok) return [`All ${placed} gangs were bound as a whole, and no device had two owners.`];
  return [
    ...(partlyBound.length > 0 ? [`Gangs that stayed partly bound: ${partlyBound.join(', ')}`] : []),
    ...(doublyAllocated.length > 0 ? [`Devices that had two owners: ${doublyAllocated.join(', ')}`] : []),
    ...(stall === undefined ? [] : [`Gangs are no longer placed (${stall})`]),
  ];
}

const violationTitles: readonly (readonly [keyof Violations, string])[] = [
  ['lostWrites', 'Acknowledged writes that are not in the store'],
  ['missingEvents', 'Watch events that never arrived'],
  ['duplicateEvents', 'Watch events that arrived twice'],
  ['reorderedEvents', 'Watch events that arrived out of order'],
  ['phantomEvents', 'Watch events of writes that are not in the store'],
];
const maxNamesShown = 10;

export function verificationLines(verification: Verification): readonly string[] {
  if (verification.ok) {
    return [
      `All ${verification.acknowledgedWrites} acknowledged writes are in the store.`,
      `All ${verification.watchEvents} watch events arrived, once and in order.`,
    ];
  }
  return violationTitles.flatMap(([field, title]) => {
    const names = verification[field];
    const more = names.length > maxNamesShown ? ', …' : '';
    return names.length === 0 ? [] : `${title}: ${names.length} (${names.slice(0, maxNamesShown).join(', ')}${more})`;
  });
}

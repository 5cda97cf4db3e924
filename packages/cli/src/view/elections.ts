/**
 * Formats leader elections as text for `flotilla status` and the live view. An election's holder is shown as the leader
 * only if it is known to be working.
 */
import { type ElectionStatus, electionProblem } from '@flotilla/api';
import type { RunningProcess } from '@flotilla/cluster';
import type { ClusterView } from '@flotilla/cluster/observe';
import { blankControlCharacters, textTable } from '@flotilla/base';

/**
 * Returns the view's elections, with a holder marked as disconnected if its process is not running. The supervisor may
 * notice that a holder has died before the API server does.
 */
export function currentElections(
  { elections }: Pick<ClusterView, 'elections'>,
  processes: readonly RunningProcess[],
): readonly ElectionStatus[] {
  const isDown = (holder: string): boolean => processes.some(({ name, pid }) => name === holder && pid === undefined);
  return elections.map((election) => (isDown(election.holder) ? { ...election, state: 'disconnected' } : election));
}

export function electionProblems(view: ClusterView, processes: readonly RunningProcess[]): readonly string[] {
  return currentElections(view, processes)
    .flatMap((election) => electionProblem(election) ?? [])
    .map(blankControlCharacters);
}

export function leaderText({ holder, state }: ElectionStatus): string {
  if (state === 'leading') return holder;
  return state === 'vacant' ? 'nobody' : `nobody (${holder} is ${state})`;
}

/**
 * Formats an election's current and earlier leaders in a short form for the live view, such as
 * `scheduler-1 leads since 11:00:00, after scheduler-2`.
 */
export function leadershipText({ holder, state, changes }: ElectionStatus): string {
  const holders = changes.map((change) => change.holder).filter((name) => name !== '');
  const [last] = changes;
  if (state !== 'leading') return holders.length === 0 ? 'nobody leads' : `nobody leads, after ${holders.join(', ')}`;
  const since = last ? ` since ${shortTime(new Date(last.time))}` : '';
  return `${holder} leads${since}${holders.length > 1 ? `, after ${holders.slice(1).join(', ')}` : ''}`;
}

/** Formats an election's recent leaders, newest first, each with the local time at which it took over. */
function changesText({ changes }: ElectionStatus): string {
  return changes.map(({ time, holder }) => `${shortTime(new Date(time))} ${holder || 'nobody'}`).join(', ');
}

function shortTime(time: Date): string {
  const clockTime = time.toTimeString().slice(0, 8);
  return time.toDateString() === new Date().toDateString()
    ? clockTime
    : `${time.toDateString().slice(4, 10)} ${clockTime}`;
}

export function electionTable(elections: readonly ElectionStatus[]): string {
  if (elections.length === 0) return '';
  return textTable([
    ['ELECTION', 'LEADER', 'RECENT CHANGES'],
    ...elections.map((election) => [election.name, leaderText(election), changesText(election)]),
  ]);
}

/**
 * Checks the history that the clients recorded against the store's event history, as the watchers received it. Most
 * checks rely on the store's own order of revisions. The linearizability check instead searches for any order of the
 * operations that explains every response, regardless of revisions.
 */
import {
  type EtcdInput,
  type EtcdOutput,
  type KeyRow,
  type KeyState,
  type Operation,
  checkEtcdHistory,
  emptyKeyspace,
  applyEtcdInput,
} from '@flotilla/linearizability';
import type { LocalRead, Memory, PastRead, SeenEvent, WatchMemory } from './history.ts';

export type Question = 'linearizable' | 'watches' | 'leases' | 'local reads' | 'past reads';
export type Verdicts = Readonly<Record<Question, readonly string[]>>;

export interface Judgement {
  /** The violations that each check found, one line per violation. */
  readonly verdicts: Verdicts;
  /** False if the search for a linearization was abandoned because too many operations had an unknown outcome. */
  readonly isDecided: boolean;
  /** The number of events that at least one watcher received. */
  readonly events: number;
}

/** The search for a linearization is abandoned after this many steps, which take a few seconds. */
const maxSteps = 5_000_000;

export function judge(memory: Memory): Judgement {
  const past = pastOf(memory);
  const linearizable = linearizability(memory, past);
  const verdicts = {
    linearizable: linearizable ?? [],
    watches: [...past.contradictions, ...memory.watches.flatMap((watch) => wrongWatch(watch, past))],
    leases: memory.tenancies.flatMap(wrongTenancy),
    'local reads': wrongLocalReads(memory.localReads, past),
    'past reads': memory.pastReads.flatMap((read) => wrongPastRead(read, past)),
  };
  return { verdicts, isDecided: linearizable !== undefined, events: past.events.length };
}

/** The store's history, reconstructed from the events that the watchers received. */
interface Past {
  readonly events: readonly SeenEvent[];
  /** The state of all keys at each revision, indexed by revision. */
  readonly states: readonly ReadonlyMap<string, KeyState>[];
  readonly contradictions: readonly string[];
}

/** An event that a watcher received, and whether the key's previous version may have been compacted by then. */
interface Shown {
  readonly event: SeenEvent;
  readonly isPreviousGone: boolean;
}

/**
 * Merges the events of all watchers into one list, ordered by revision. A single watcher may have missed revisions that
 * were compacted before it reached them, but a revision is only compacted after some watcher has received it. If the
 * watchers received different events for one revision, the most complete list of events is used, and the other watchers
 * are later compared with that list.
 */
function shownByRevision({ watches }: Memory): readonly Shown[] {
  const revisions = new Map<number, readonly Shown[]>();
  for (const { answers } of watches) {
    for (const answer of answers) {
      if (answer.kind === 'gap') continue;
      for (const [revision, shown] of groupByRevision(answer.events, answer.compacted)) {
        const known = revisions.get(revision);
        if (!known || weightOf(shown) > weightOf(known)) revisions.set(revision, shown);
      }
    }
  }
  return [...revisions].sort(([a], [b]) => a - b).flatMap(([, shown]) => shown);
}

function groupByRevision(events: readonly SeenEvent[], compacted: number): Map<number, Shown[]> {
  const groups = new Map<number, Shown[]>();
  for (const event of events) {
    const revision = event.row.modRevision;
    const group = groups.get(revision) ?? [];
    group.push({ event, isPreviousGone: revision <= compacted });
    groups.set(revision, group);
  }
  return groups;
}

/**
 * Scores how completely a watcher saw a revision: first by the number of events, then by the number of events that
 * include the previous value.
 */
function weightOf(shown: readonly Shown[]): number {
  return shown.length * 1000 + shown.filter(({ event }) => event.previous).length;
}

function pastOf(memory: Memory): Past {
  const shown = shownByRevision(memory);
  const events = shown.map(({ event }) => event);
  const contradictions: string[] = [];
  const states: ReadonlyMap<string, KeyState>[] = [new Map(), new Map()];
  const keys = new Map<string, KeyState>();
  for (const { event, isPreviousGone } of shown) {
    const { key, row, deleted, previous } = event;
    const before = keys.get(key);
    const isPreviousRight =
      formatRow(previous) === formatRow(before && { key, ...before }) || (isPreviousGone && previous === undefined);
    const expected = deleted
      ? isPreviousRight && before !== undefined
      : isPreviousRight &&
        row.version === (before?.version ?? 0) + 1 &&
        row.createRevision === (before?.createRevision ?? row.modRevision);
    if (!expected)
      contradictions.push(`${eventText(event)} does not follow ${formatRow(before && { key, ...before })}`);
    if (deleted) keys.delete(key);
    else keys.set(key, row);
    // Every revision changes at least one key. If a revision has several events, each one overwrites the state recorded
    // for that revision.
    while (states.length < row.modRevision) states.push(states.at(-1) ?? new Map());
    states[row.modRevision] = new Map(keys);
  }
  return { events, states, contradictions };
}

/**
 * Checks that the recorded operations are linearizable, and returns the violations. Returns undefined if the search was
 * abandoned.
 */
function linearizability({ operations, leases }: Memory, { events }: Past): readonly string[] | undefined {
  const written = new Map(events.filter(({ deleted }) => !deleted).map(({ row }) => [row.value, row.modRevision]));
  const history = [...operations, ...leaseEnds(leases, events)];
  const verdict = checkEtcdHistory(history, { written, leases: leases.keys() }, { maxSteps });
  if (verdict.kind === 'linearizable') return [];
  if (verdict.kind === 'undecided') return undefined;
  return [
    'the history is not linearizable; none of these operations can come next:',
    ...verdict.stuck.map((one) => JSON.stringify(one)),
  ];
}

/**
 * Returns a synthetic revoke operation for each lease that expired. The model needs these, because an expiring lease
 * deletes its keys without any client call.
 */
function leaseEnds(
  leases: ReadonlyMap<string, number>,
  events: readonly SeenEvent[],
): readonly Operation<EtcdInput, EtcdOutput>[] {
  return events.flatMap(({ key, row, deleted }) => {
    const lease = key.startsWith('lease/') ? key.slice('lease/'.length) : undefined;
    if (lease === undefined || !deleted) return [];
    const output = { revision: row.modRevision, succeeded: true, answers: [] };
    const result = { at: Number.MAX_SAFE_INTEGER, output };
    return [{ client: 0, input: { kind: 'revoke', lease } as const, calledAt: leases.get(lease) ?? 0, result }];
  });
}

/**
 * Checks one watcher and returns its violations. Events must be ordered, unique, and complete except for compacted
 * revisions. A revision must not be split across responses, each event must carry the previous value, and no progress
 * notification may overtake an event.
 */
function wrongWatch(watch: WatchMemory, { events }: Past): readonly string[] {
  const { name, first, answers, cancellations, isVisitor } = watch;
  if (cancellations.length > 0) return cancellations.map((text) => `${name} was cancelled ${text}`);
  const indexFrom = (revision: number): number => {
    const index = events.findIndex(({ row }) => row.modRevision >= revision);
    return index < 0 ? events.length : index;
  };
  let at = indexFrom(first);
  for (const answer of answers) {
    if (answer.kind === 'gap') {
      const { from, to, compacted } = answer;
      if (to <= from || to > compacted)
        return [
          `${name} at revision ${from} was told that the compact revision is ${to}, but the highest one requested is ${compacted}`,
        ];
      at = Math.max(at, indexFrom(to));
      continue;
    }
    for (const seen of answer.events) {
      const expected = events[at++];
      const isPreviousGone = seen.previous === undefined && seen.row.modRevision <= answer.compacted;
      const wanted = expected && isPreviousGone ? { ...expected, previous: undefined } : expected;
      if (eventText(seen) !== eventText(wanted))
        return [`${name} was sent ${eventText(seen)}, not ${eventText(wanted)}`];
      if (seen.row.modRevision > answer.revision)
        return [`${name} was sent ${eventText(seen)} in a response with the older revision ${answer.revision}`];
    }
    const next = events[at]?.row.modRevision ?? Infinity;
    const last = answer.events.at(-1)?.row.modRevision;
    if (last === next) return [`${name} was sent a part of revision ${next}`];
    if (last === undefined && next <= answer.revision)
      return [`${name} was sent a progress notification before the events of revision ${next}`];
  }
  return at === events.length || isVisitor ? [] : [`${name} was never sent ${eventText(events[at])}`];
}

function wrongTenancy({ key, promisedUntilMs, goneMs }: Memory['tenancies'][number]): readonly string[] {
  if (goneMs === undefined) return [`the lease of ${key} never ended`];
  return goneMs >= promisedUntilMs
    ? []
    : [`${key} was deleted ${(promisedUntilMs - goneMs).toFixed(0)} ms before its lease was due to expire`];
}

/**
 * Checks the serializable reads and returns the violations. Each read must show a state that existed, and a client's
 * revisions must never decrease while it reads from the same run of the same member.
 */
function wrongLocalReads(reads: readonly LocalRead[], { states }: Past): readonly string[] {
  const reached = new Map<string, number>();
  return reads.flatMap(({ client, member, run, revision, key, end, rows }) => {
    const place = `client ${client} at m${member + 1} in run ${run}`;
    const before = reached.get(place) ?? 0;
    reached.set(place, revision);
    if (revision < before) return [`${place}: a local read goes back from ${before} to ${revision}`];
    const [is, was] = [rows.map(formatRow).join(), rowsAt({ states }, revision, { key, end })];
    return is === was ? [] : [`${place}: a local read at revision ${revision} showed ${is}, not ${was}`];
  });
}

/**
 * Checks a read of a past revision. The result must match the keys at that revision, and a "compacted" error must match
 * a compaction that was requested.
 */
function wrongPastRead(read: PastRead, past: Past): readonly string[] {
  const { client, revision, key, end, rows, compacted } = read;
  if (rows === 'compacted') {
    return revision < compacted
      ? []
      : [
          `client ${client}: revision ${revision} was reported as compacted, but compaction was only requested up to ${compacted}`,
        ];
  }
  const [is, was] = [rows.map(formatRow).join(), rowsAt(past, revision, { key, end })];
  return is === was ? [] : [`client ${client}: a read of revision ${revision} showed ${is}, not ${was}`];
}

function rowsAt(
  { states }: Pick<Past, 'states'>,
  revision: number,
  interval: { readonly key: string; readonly end: string | undefined },
): string {
  const keys = states[Math.min(revision, states.length - 1)] ?? new Map<string, KeyState>();
  const { answers } = applyEtcdInput({ ...emptyKeyspace, keys }, { kind: 'range', ...interval }).output;
  return answers[0]?.kind === 'range' ? answers[0].rows.map(formatRow).join() : '';
}

function eventText(event: SeenEvent | undefined): string {
  if (!event) return 'nothing';
  const { key, row, deleted, previous } = event;
  return `${deleted ? `the end of ${key}@${row.modRevision}` : formatRow(row)} (before: ${formatRow(previous)})`;
}

function formatRow(row: KeyRow | undefined): string {
  if (!row) return 'nothing';
  const { key, value, createRevision, modRevision, version, lease } = row;
  return `${key}=${value}@${createRevision}.${modRevision}.${version}/${lease}`;
}

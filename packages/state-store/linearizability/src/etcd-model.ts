/**
 * A sequential model of etcd's whole keyspace, with ranges, transactions, leases and revisions. An etcd history records
 * the revision at which each call was served. If the model checks those revisions, the order of operations is almost
 * fully determined, and the linearizability search takes linear time.
 */
import type { History, Model } from './history.ts';

export interface KeyState {
  readonly value: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: string;
}

export interface KeyspaceState {
  readonly revision: number;
  readonly keys: ReadonlyMap<string, KeyState>;
  readonly leases: ReadonlySet<string>;
}

/** The keys in [key, end), or only `key` if `end` is undefined. */
export interface KeyInterval {
  readonly key: string;
  readonly end: string | undefined;
}

export type KeyOperation =
  | { readonly kind: 'put'; readonly key: string; readonly value: string; readonly lease: string }
  | ({ readonly kind: 'delete' } & KeyInterval)
  | ({ readonly kind: 'range' } & KeyInterval);

/** A condition of a transaction. For a key that does not exist, revisions and version compare as 0. */
export interface Compare {
  readonly key: string;
  readonly target: 'value' | 'modRevision' | 'createRevision' | 'version';
  readonly equals: string | number;
}

export type EtcdInput =
  | KeyOperation
  | {
      readonly kind: 'txn';
      readonly compares: readonly Compare[];
      readonly success: readonly KeyOperation[];
      readonly failure: readonly KeyOperation[];
    }
  | { readonly kind: 'grant'; readonly lease: string }
  | { readonly kind: 'revoke'; readonly lease: string };

export interface KeyRow extends KeyState {
  readonly key: string;
}

/** The result of one operation: the rows read, or the number of keys deleted. */
export type KeyAnswer =
  | { readonly kind: 'put' }
  | { readonly kind: 'delete'; readonly deleted: number }
  | { readonly kind: 'range'; readonly rows: readonly KeyRow[] };

export interface EtcdOutput {
  /** The store's revision when the operation was served. */
  readonly revision: number;
  /** False if a compare failed, or the lease already existed (grant) or did not exist (put, revoke). */
  readonly succeeded: boolean;
  readonly answers: readonly KeyAnswer[];
}

export const emptyKeyspace: KeyspaceState = { revision: 1, keys: new Map(), leases: new Set() };

/**
 * Applies an input to a keyspace and returns the new state and the expected output. Both the linearizability models and
 * the simulator's ledger (its record of committed state) use this function as their oracle.
 */
export function applyEtcdInput(state: KeyspaceState, input: EtcdInput): { state: KeyspaceState; output: EtcdOutput } {
  switch (input.kind) {
    case 'put':
    case 'delete':
    case 'range':
      return executeAll(state, [input], true);
    case 'txn': {
      const holds = input.compares.every((compare) => compareHolds(state, compare));
      return executeAll(state, holds ? input.success : input.failure, holds);
    }
    case 'grant': {
      if (state.leases.has(input.lease)) return rejected(state);
      return answered({ ...state, leases: new Set([...state.leases, input.lease]) });
    }
    case 'revoke': {
      if (!state.leases.has(input.lease)) return rejected(state);
      const attached = [...state.keys].filter(([, { lease }]) => lease === input.lease).map(([key]) => key);
      const keys = new Map(state.keys);
      for (const key of attached) keys.delete(key);
      const leases = new Set(state.leases);
      leases.delete(input.lease);
      return answered({ revision: state.revision + (attached.length > 0 ? 1 : 0), keys, leases });
    }
  }
}

/** Facts from a store's log that help to check a history. */
export interface LogFacts {
  /** For every value that was written, the revision that wrote it. */
  readonly written: ReadonlyMap<string, number>;
  /**
   * The leases that were granted at any point. They are listed here because the history contains no grants, and
   * contains revocations only for leases with keys.
   */
  readonly leases: Iterable<string>;
}

/** Returns an etcd model that compares only values and counts, and ignores revisions and versions. */
export function plainEtcdModel(): Model<EtcdInput, EtcdOutput, KeyspaceState> {
  return modelOf(emptyKeyspace, (state, input, output) => {
    const { state: after, output: expected } = applyEtcdInput(state, input);
    return output && !agree(output, expected, { revisions: false }) ? undefined : after;
  });
}

/**
 * Returns an etcd model that also compares revisions and versions. It uses the revisions in `history` (which operation
 * produced each revision, and what it wrote) to prune wrong guesses about operations with an unknown outcome.
 * @param log facts from the store's own log, if available. They determine which operations with an unknown outcome took
 *   effect.
 */
export function revisionAwareEtcdModel(
  history: History<EtcdInput, EtcdOutput>,
  log?: LogFacts,
): Model<EtcdInput, EtcdOutput, KeyspaceState> {
  const facts = factsOf(history);
  const written = log?.written;
  const writtenRevisions = new Set(written?.values());
  const initial = { ...emptyKeyspace, leases: new Set(log?.leases) };
  return modelOf(initial, (state, input, output) => {
    if (output && !mayBeServed(state, input, output)) return undefined;
    const { state: after, output: expected } = applyEtcdInput(state, input);
    if (output) return agree(output, expected, { revisions: true }) ? after : undefined;
    if (after.revision === state.revision) return after;
    if (written) {
      const values = writableValues(input);
      const isItsOwn = values.some((value) => written.get(value) === after.revision);
      if (!isItsOwn && (values.length > 0 || writtenRevisions.has(after.revision))) return undefined;
    }
    const rows = facts.rows.get(after.revision) ?? [];
    const contradicted = rows.some(({ key, value }) => after.keys.get(key)?.value !== value);
    return contradicted || facts.madeByOthers.has(after.revision) ? undefined : after;
  });
}

function modelOf(
  initial: KeyspaceState,
  step: Model<EtcdInput, EtcdOutput, KeyspaceState>['step'],
): Model<EtcdInput, EtcdOutput, KeyspaceState> {
  const fingerprints = new WeakMap<KeyspaceState, string>();
  return {
    initial,
    step,
    fingerprint(state) {
      const known = fingerprints.get(state) ?? fingerprintOf(state);
      fingerprints.set(state, known);
      return known;
    },
  };
}

/** Returns the values that an operation may write. */
export function writableValues(input: EtcdInput): string[] {
  if (input.kind === 'put') return [input.value];
  return input.kind === 'txn' ? [...input.success, ...input.failure].flatMap(writableValues) : [];
}

/** Facts about revisions, derived from the responses that clients received. */
interface Facts {
  /** The revisions that were created by operations with a known outcome. */
  readonly madeByOthers: ReadonlySet<number>;
  /** For each revision, the rows that it wrote, as seen by later reads. */
  readonly rows: ReadonlyMap<number, readonly KeyRow[]>;
}

function factsOf(history: History<EtcdInput, EtcdOutput>): Facts {
  const madeByOthers = new Set<number>();
  const rows = new Map<number, KeyRow[]>();
  for (const { result } of history) {
    const { revision = 0, answers = [] } = result?.output ?? {};
    for (const answer of answers) {
      const changes = answer.kind === 'put' || (answer.kind === 'delete' && answer.deleted > 0);
      if (changes) madeByOthers.add(revision);
      for (const row of answer.kind === 'range' ? answer.rows : []) {
        const known = rows.get(row.modRevision);
        if (known) known.push(row);
        else rows.set(row.modRevision, [row]);
      }
    }
  }
  return { madeByOthers, rows };
}

/**
 * A cheap precheck of whether an operation can run in `state`. Its response must report the state's revision, or the
 * next revision if the operation can write.
 */
function mayBeServed(state: KeyspaceState, input: EtcdInput, { revision }: EtcdOutput): boolean {
  return input.kind === 'range' || input.kind === 'grant'
    ? revision === state.revision
    : revision === state.revision || revision === state.revision + 1;
}

function executeAll(
  state: KeyspaceState,
  operations: readonly KeyOperation[],
  succeeded: boolean,
): { state: KeyspaceState; output: EtcdOutput } {
  const revision = state.revision + 1;
  let keys: Map<string, KeyState> | undefined;
  const answers: KeyAnswer[] = [];
  for (const operation of operations) {
    if (operation.kind === 'range') {
      answers.push({ kind: 'range', rows: rowsOf(keys ?? state.keys, operation) });
    } else if (operation.kind === 'put') {
      if (operation.lease !== '' && !state.leases.has(operation.lease)) return rejected(state);
      keys ??= new Map(state.keys);
      const before = keys.get(operation.key);
      keys.set(operation.key, {
        value: operation.value,
        createRevision: before?.createRevision ?? revision,
        modRevision: revision,
        version: (before?.version ?? 0) + 1,
        lease: operation.lease,
      });
      answers.push({ kind: 'put' });
    } else {
      const doomed = rowsOf(keys ?? state.keys, operation).map(({ key }) => key);
      if (doomed.length > 0) keys ??= new Map(state.keys);
      for (const key of doomed) keys?.delete(key);
      answers.push({ kind: 'delete', deleted: doomed.length });
    }
  }
  const after = keys ? { ...state, revision, keys } : state;
  return { state: after, output: { revision: after.revision, succeeded, answers } };
}

function answered(state: KeyspaceState): { state: KeyspaceState; output: EtcdOutput } {
  return { state, output: { revision: state.revision, succeeded: true, answers: [] } };
}

function rejected(state: KeyspaceState): { state: KeyspaceState; output: EtcdOutput } {
  return { state, output: { revision: state.revision, succeeded: false, answers: [] } };
}

function rowsOf(keys: ReadonlyMap<string, KeyState>, { key, end }: KeyInterval): readonly KeyRow[] {
  if (end === undefined) {
    const found = keys.get(key);
    return found ? [{ key, ...found }] : [];
  }
  const rows: KeyRow[] = [];
  for (const [name, row] of keys) if (name >= key && name < end) rows.push({ key: name, ...row });
  return rows.sort((a, b) => (a.key < b.key ? -1 : 1));
}

function compareHolds(state: KeyspaceState, { key, target, equals }: Compare): boolean {
  const found = state.keys.get(key);
  if (target === 'value') return found?.value === equals;
  return (found?.[target] ?? 0) === equals;
}

function agree(seen: EtcdOutput, expected: EtcdOutput, { revisions }: { readonly revisions: boolean }): boolean {
  if (seen.succeeded !== expected.succeeded || seen.answers.length !== expected.answers.length) return false;
  if (revisions && seen.revision !== expected.revision) return false;
  return seen.answers.every((answer, i) => sameAnswer(answer, expected.answers[i] as KeyAnswer, revisions));
}

function sameAnswer(a: KeyAnswer, b: KeyAnswer, revisions: boolean): boolean {
  if (a.kind === 'delete') return b.kind === 'delete' && a.deleted === b.deleted;
  if (a.kind === 'put' || b.kind !== 'range') return a.kind === b.kind;
  return a.rows.length === b.rows.length && a.rows.every((row, i) => sameRow(row, b.rows[i] as KeyRow, revisions));
}

function sameRow(a: KeyRow, b: KeyRow, revisions: boolean): boolean {
  if (a.key !== b.key || a.value !== b.value || a.lease !== b.lease) return false;
  if (!revisions) return true;
  return a.createRevision === b.createRevision && a.modRevision === b.modRevision && a.version === b.version;
}

function fingerprintOf({ revision, keys, leases }: KeyspaceState): string {
  const rows = [...keys].map(([key, row]) => {
    const { value, createRevision, modRevision, version, lease } = row;
    return `${key}=${value}/${lease}/${createRevision}.${modRevision}.${version}`;
  });
  // The rows and leases are sorted, because Maps and Sets keep insertion order, and equal states must have equal
  // fingerprints.
  return `${revision}:${rows.sort().join(' ')}:${[...leases].sort().join(' ')}`;
}

/**
 * Compares a member's state with the ledger (the simulator's record of everything committed), and with the other
 * members' states at the same entry.
 */
import type { Member } from '@flotilla/store-server';
import { hashState } from '@flotilla/mvcc';
import type { KeyRow } from '@flotilla/linearizability';
import { rangeOutput, rangeRequest } from '../checks/requests.ts';
import type { RunContext } from './run-context.ts';

type Store = Member['machine']['store'];

/**
 * The number of log entries between two comparisons of the whole state. Comparing after every entry would be too slow.
 */
const stateCheckEntries = 16;

/**
 * Checks a member that has applied the entry at `index`. Its revision must equal the model's, and at intervals its
 * state is compared with the other members' states.
 */
export function checkApplied(
  who: string,
  { store, index }: { readonly store: Store | undefined; readonly index: number },
  runContext: RunContext,
): void {
  const { ledger, verdict } = runContext;
  if (!store || store.appliedIndex !== index) return;
  const revision = ledger.revisionAfter(index);
  if (revision !== store.revision) {
    verdict.violate(`${who} is at revision ${store.revision} after entry ${index}, the model at ${revision}`);
  }
  if (index % stateCheckEntries === 0) compareState(who, store, runContext);
}

/**
 * Checks that the state that a member loaded from disk at startup matches the simulator's model of the committed state
 * at the same revision.
 */
export function checkStart(who: string, store: Store, { ledger, verdict }: RunContext): void {
  const { revision, appliedIndex } = store;
  const caller = { name: 'root', authRevision: store.auth.revision };
  const outcome = store.range(rangeRequest({ key: 'k', end: 'l' }, { serializable: true }), caller);
  const [answer] = outcome.ok ? rangeOutput(outcome.response).answers : [];
  const rows = answer?.kind === 'range' ? answer.rows : [];
  const expected = ledger.rowsAt(revision, { key: 'k', end: 'l' });
  const same = rows.length === expected.length && rows.every((row, i) => isSameRow(row, expected[i]));
  if (!same) verdict.violate(`${who} starts with other keys at revision ${revision} than there were`);
  if (ledger.revisionAfter(appliedIndex) !== revision) {
    verdict.violate(`${who} starts at revision ${revision} after entry ${appliedIndex}`);
  }
}

/**
 * Checks a member that has just become ready to serve clients: it must have applied every entry that was committed when
 * it started.
 */
export function checkCaughtUp(
  who: string,
  { store, committed }: { readonly store: Store; readonly committed: number },
  { verdict }: RunContext,
): void {
  if (store.appliedIndex >= committed) return;
  verdict.violate(`${who} is ready at entry ${store.appliedIndex}, and ${committed} was committed when it started`);
}

/** Checks that the hash of a member's state equals the hash that other members had at the same applied index. */
export function compareState(who: string, store: Store, { verdict, stateHashes }: RunContext): void {
  const { appliedIndex } = store;
  const hash = hashState(store);
  const known = stateHashes.get(appliedIndex) ?? hash;
  stateHashes.set(appliedIndex, known);
  if (known !== hash)
    verdict.violate(`${who} has a different state after entry ${appliedIndex} than another member had`);
}

function isSameRow(a: KeyRow, b: KeyRow | undefined): boolean {
  if (!b || a.key !== b.key || a.value !== b.value || a.lease !== b.lease) return false;
  return a.modRevision === b.modRevision && a.createRevision === b.createRevision && a.version === b.version;
}

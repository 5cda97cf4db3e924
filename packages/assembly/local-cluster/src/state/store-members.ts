/** Maintains `members.json`, which lists the members with which the store of a local cluster was bootstrapped, and notices when one of them has lost its data. */
import { existsSync, readdirSync } from 'node:fs';
import { OperatingError, shellWord } from '@flotilla/base';
import { anyList, anyText } from '@flotilla/base/schema';
import { type StateDirectory, hasMemberLostData } from '@flotilla/cluster';
import { readRecord, writeRecord } from './records.ts';

/**
 * Records the store members at the first start, and rejects a different list at later starts. New members would
 * bootstrap an empty store next to the old one, and fewer members might not reach a quorum.
 * @throws OperatingError `MEMBERS_CHANGED` if the store has data and `members` differs from the recorded list
 */
export function pinMembers(state: StateDirectory, members: readonly { readonly name: string }[]): void {
  const wanted = members.map(({ name }) => name).toSorted();
  const withData = existsSync(state.store(''))
    ? readdirSync(state.store('')).filter((name) => !name.includes('.'))
    : [];
  const founders =
    withData.length === 0 ? wanted : (readRecord(state.members, anyList(anyText)) ?? withData.toSorted());
  if (founders.join() !== wanted.join()) {
    const remedy =
      founders.length === wanted.length ? 'those `store.members`' : `--members ${shellWord(founders.length)}`;
    throw new OperatingError(
      'MEMBERS_CHANGED',
      `this cluster's store consists of ${founders.join(', ')}, and a local cluster's members can't change: ` +
        `start it with ${remedy}, or create another cluster with --name`,
    );
  }
  writeRecord(state.members, wanted);
}

/** Says which members have lost their data and what to do, or returns undefined if none has. */
export function describeLostMembers(state: StateDirectory): string | undefined {
  const founders = existsSync(state.founded('')) ? readdirSync(state.founded('')) : [];
  const lost = founders.filter((name) => hasMemberLostData(state, name));
  if (lost.length === 0) return undefined;
  const remedy =
    lost.length < founders.length
      ? `rebuild the store from the other members with \`flotilla store recover ${shellWord(state.store(''))}\``
      : `move ${state.root} aside to start over with an empty cluster; the files of its volumes stay in it`;
  return (
    `the store has lost the data of ${lost.join(', ')} in ${state.store('')}. If it was moved or its disk is not mounted, ` +
    `put it back. Otherwise, while the cluster is down, ${remedy}`
  );
}

/** Tests a follower's last defense against a leader that was elected with a forgetful member's vote. */
import { CommittedEntryConflict, type Message } from '@flotilla/raft';
import t from 'tap';
import { entry, log, settle, solo, three } from './support/solo.ts';

const envelope = { from: 2n, to: 1n, term: 5 };

function append(prevIndex: number, prevTerm: number, ...terms: number[]): Message {
  const entries = terms.map((term, i) => entry({ term, index: prevIndex + 1 + i }));
  return { type: 'append', ...envelope, prevIndex, prevTerm, entries, commit: 0 };
}

void t.test('a follower stops when its leader contradicts a committed entry, and only then', (t) => {
  const deliver = (message: Message) => () => {
    const raft = solo({ entries: log(1, 2, 2, 2, 2), hardState: { term: 2, vote: 0n, commit: 4 } });
    settle(raft);
    raft.compact(2);
    raft.step(message);
  };
  const snapshot: Message = { type: 'snapshot', ...envelope, snapshot: { index: 3, term: 5, config: three } };
  for (const message of [append(3, 2, 5), append(4, 5), append(0, 0, 5), snapshot]) {
    t.throws(deliver(message), CommittedEntryConflict);
  }
  for (const message of [append(0, 0, 1, 2, 2), append(4, 2, 5), append(5, 5)]) t.doesNotThrow(deliver(message));
  t.end();
});

/** Tests which calls wait for an election before they are rejected for lack of a leader. */
import t from 'tap';
import { createManualClock } from '@flotilla/base';
import { noNode } from '@flotilla/raft';
import type { CallContext } from '@flotilla/wire';
import { Leadership } from '../../dist/driver/leadership.js';
import { createElectionWait } from '../../dist/services/require-leader.js';

function begin() {
  const clock = createManualClock();
  const leadership = new Leadership({ clock, self: 1n });
  const follow = (leader: bigint): void => leadership.update({ leader, role: 'follower' });
  const wait = createElectionWait({ leadership, electionTimeoutMs: 1000 }, clock);
  const call = ({ hasleader = 'true', bytes = 0 } = {}) =>
    wait({ metadata: () => hasleader, requestBytes: new Uint8Array(bytes) } as unknown as CallContext);
  follow(2n);
  return { clock, follow, call };
}

t.test('a call that requires a leader waits until one is elected, in each election', async (t) => {
  const { follow, call } = begin();
  for (const leader of [3n, 2n]) {
    t.equal(call(), undefined, 'no call waits while there is a leader');
    follow(noNode);
    t.equal(call({ hasleader: 'false' }), undefined);
    const waiting = call();
    t.type(waiting, Promise);
    follow(leader);
    await waiting;
  }
});

t.test('calls wait only until a quarter of the election timeout after the leader was lost', async (t) => {
  const { clock, follow, call } = begin();
  follow(noNode);
  await clock.advance(249);
  const waiting = call();
  t.type(waiting, Promise);
  await clock.advance(1);
  await waiting;
  t.equal(call(), undefined);
});

t.test('the calls that wait for an election hold at most 16 MiB', (t) => {
  const { follow, call } = begin();
  follow(noNode);
  const waiting = Array.from({ length: 20 }, () => call({ bytes: 1024 * 1024 })).filter(Boolean);
  t.equal(waiting.length, 15);
  t.end();
});

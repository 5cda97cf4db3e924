/**
 * Tests how the API server determines the state and holder of each leader election, and the history of holders that it
 * keeps.
 */
import type { Lease } from '@flotilla/api';
import t from 'tap';
import { type Holder, fencedState, isHeartbeatLease, leaseHolder, recordHolders } from '../dist/elections/holders.js';

t.test(
  'fencedState reports the winner of a leader election as leading only while the winner is connected and renews its lease on time',
  async (t) => {
    const cases = [
      [{ durationSeconds: 15, secondsSinceRenewal: 6, isDisconnected: false }, 'leading'],
      [{ durationSeconds: 2, secondsSinceRenewal: 2, isDisconnected: false }, 'leading'],
      [{ durationSeconds: 15, secondsSinceRenewal: 9, isDisconnected: false }, 'overdue'],
      [{ durationSeconds: 15, secondsSinceRenewal: 0, isDisconnected: true }, 'disconnected'],
    ] as const;
    for (const [lease, state] of cases) t.equal(fencedState(lease), state, JSON.stringify(lease));
  },
);

t.test(
  'leaseHolder reports the holder of a Lease, unless the Lease has expired or has the flotilla.dev/fenced-renew-time annotation',
  async (t) => {
    const spec = { holderIdentity: 'a', leaseDurationSeconds: 15, renewTime: '2030-01-01T00:00:00.000000Z' };
    const lease: Lease = {
      apiVersion: 'coordination.k8s.io/v1',
      kind: 'Lease',
      metadata: { namespace: 'shop', name: 'operator' },
      spec,
    };
    t.match(leaseHolder(lease, 2), { name: 'shop/operator', holder: 'a', state: 'leading' });
    t.match(leaseHolder(lease, 10), { holder: 'a', state: 'overdue' });
    t.match(leaseHolder(lease, 16), { holder: /^$/, state: 'vacant' });
    const annotations = { 'flotilla.dev/fenced-renew-time': spec.renewTime };
    t.match(leaseHolder({ ...lease, metadata: { ...lease.metadata, annotations } }, 2), { state: 'vacant' });
  },
);

t.test(
  'isHeartbeatLease recognizes the Leases of API servers and multicluster hubs, which are not leader elections',
  async (t) => {
    const isHeartbeat = (label: string): boolean =>
      isHeartbeatLease({
        apiVersion: 'coordination.k8s.io/v1',
        kind: 'Lease',
        metadata: { name: 'a', labels: { [label]: '' } },
        spec: {},
      });
    t.strictSame(['apiserver.kubernetes.io/identity', 'flotilla.dev/hub', 'app'].map(isHeartbeat), [true, true, false]);
  },
);

t.test(
  'recordHolders remembers the last five leaders of a leader election, and forgets an election that stays without a leader',
  async (t) => {
    const held = (holder: string, term: number): Holder => ({
      name: 'mine',
      method: 'fenced',
      holder,
      state: 'leading',
      term,
    });
    let history = recordHolders(new Map(), [held('a', 1)], 0);
    const look = (holders: readonly Holder[], nowMs: number) => {
      history = recordHolders(history, holders, nowMs);
      return history.get('mine')?.changes.map(({ holder }) => holder);
    };
    t.strictSame(look([held('a', 1)], 1), ['a']);
    t.strictSame(look([held('a', 2)], 2), ['a', 'a'], 'a restarted process has won again');
    t.strictSame(look([held('b', 3)], 3), ['b', 'a', 'a']);
    look([held('c', 4)], 4);
    look([held('d', 5)], 5);
    t.strictSame(look([], 6), ['', 'd', 'c', 'b', 'a']);
    t.equal(history.get('mine')?.state, 'vacant');
    t.equal(look([], 3_600_000), undefined);
  },
);

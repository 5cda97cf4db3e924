/**
 * Attacks a store member's peer port as a non-member. The member must check the cluster ID, sender, receiver and
 * protocol version in the request headers before it reads any frame. After valid headers, it must reject data that is
 * not a valid frame.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { seededRandomness } from '@flotilla/base';
import { seed } from '@flotilla/base/test/support/test-run';
import { storeSettings, encodeFrames, encodeValue } from '@flotilla/store-server';
import { connect } from '@flotilla/store-server/test/support/cluster';
import type { Message } from '@flotilla/raft';
import { clampInteger } from '@flotilla/wire';
import { forgeBytes } from './forge.ts';
import { callRaw, framed, openSession } from './raw-calls.ts';
import { type Victim, startVictim } from './target-member.ts';

const [FAILED_PRECONDITION, INVALID_ARGUMENT] = [9, 3];

/** Returns the valid request headers that another member of the cluster would send to the attacked member. */
function greetingTo({ plan }: Victim) {
  const { membership } = storeSettings(plan.members[0]?.options ?? {});
  const other = membership.members.find((member) => member !== membership.self);
  if (!other) throw new Error('no other member');
  const identity = readFileSync(join(plan.members[0]?.dataDir ?? '', 'identity'), 'utf8');
  const { history } = JSON.parse(/\{.*/.exec(identity)?.[0] ?? '') as { history: { id: string } };
  return {
    'flotilla-protocol': '1',
    'flotilla-history': history.id,
    'flotilla-revision': '1',
    'flotilla-term': '999999999',
    'flotilla-cluster': membership.clusterId.toString(16),
    'flotilla-from': other.id.toString(16),
    'flotilla-to': membership.self.id.toString(16),
    'flotilla-last-index': '999999999',
    'flotilla-peer-urls': other.peerUrls.join(),
  };
}

t.test(
  "a store member's peer port rejects invalid peer headers before reading frames, and rejects malformed frames from valid peers",
  async (t) => {
    const victim = await startVictim(t, 3);
    const randomness = seededRandomness(seed);
    const random = (): number => randomness.next();
    const right = greetingTo(victim);
    const strangers: Readonly<Record<string, Readonly<Record<string, string>>>> = {
      'nobody at all': {},
      'another cluster': { ...right, 'flotilla-cluster': 'abc' },
      'another history': { ...right, 'flotilla-history': '0123456789abcdef' },
      'the member itself': { ...right, 'flotilla-from': right['flotilla-to'] },
      'one who looks for another': { ...right, 'flotilla-to': '1' },
      'another version': { ...right, 'flotilla-protocol': '2' },
      'ids that are none': { ...right, 'flotilla-from': 'x'.repeat(5000) },
      'one who can be reached nowhere': { ...right, 'flotilla-peer-urls': 'nowhere' },
      'an index that is none': { ...right, 'flotilla-last-index': 'NaN' },
    };
    const session = await openSession(victim.peerPort);
    t.teardown(() => session.destroy());
    const garbage = (): Buffer => framed(Buffer.concat(Array.from({ length: 20 }, () => forgeBytes(random))));
    const methods = ['Exchange', 'Snapshot', 'Ask'];
    for (const [who, headers] of Object.entries(strangers)) {
      for (const method of methods) {
        const call = { path: `/flotilla.v1.Peer/${method}`, body: garbage(), headers, timeoutMs: 10_000 };
        const { grpcStatus } = await callRaw(session, call);
        t.equal(grpcStatus, FAILED_PRECONDITION, `${who}: ${method}`);
      }
    }
    // An unknown member ID passes the header check, because that member may have joined a moment ago. Its malformed
    // frames must still be rejected.
    const newcomer = { ...right, 'flotilla-from': '1', 'flotilla-peer-urls': 'http://127.0.0.1:1' };
    for (const method of methods) {
      const call = { path: `/flotilla.v1.Peer/${method}`, body: garbage(), headers: newcomer, timeoutMs: 10_000 };
      t.equal((await callRaw(session, call)).grpcStatus, INVALID_ARGUMENT, `a newcomer: ${method}`);
    }
    for (let i = 0; i < 50; i++) {
      for (const method of [...methods, 'Introduce']) {
        const call = { path: `/flotilla.v1.Peer/${method}`, body: garbage(), headers: right, timeoutMs: 10_000 };
        const { grpcStatus, message } = await callRaw(session, call);
        const expected =
          method === 'Ask' ? grpcStatus !== 0 && grpcStatus !== undefined : grpcStatus === INVALID_ARGUMENT;
        if (!expected) t.fail(`${method}: status ${grpcStatus} ${message}`, { seed });
      }
    }
    const huge = { path: '/flotilla.v1.Peer/Exchange', body: framed(Buffer.alloc(10), 2 ** 31), headers: right };
    t.equal((await callRaw(session, { ...huge, timeoutMs: 10_000 })).grpcStatus, 8, 'a size that no frame has');
    t.equal((await callRaw(session, { path: '/etcdserverpb.KV/Put', body: framed(Buffer.alloc(0)) })).grpcStatus, 12);
    await victim.probe();
    const isRefusal = (line: string): boolean => line.includes('refusing a peer that has a different history');
    // The member logs a refusal once in each period of its reports, and a period may end between two of the three calls.
    t.ok([1, 2].includes(victim.bugs().filter(isRefusal).length), 'the other history is logged, but not for each call');
    t.strictSame(
      victim.bugs().filter((line) => !isRefusal(line)),
      [],
      `SEED=${seed}`,
    );
  },
);

t.test(
  'a store member ignores proposals, votes and election triggers from a sender that is not a known member',
  async (t) => {
    const victim = await startVictim(t, 3);
    const session = await openSession(victim.peerPort);
    const client = connect(victim.plan.endpoints[0] ?? '');
    t.teardown(() => {
      session.destroy();
      client.close();
    });
    const stranger = { ...greetingTo(victim), 'flotilla-from': '1', 'flotilla-peer-urls': 'http://127.0.0.1:1' };
    const look = async (): Promise<{ readonly term: number; readonly index: number; readonly leader: string }> => {
      await client.kv.Range({ key: Buffer.from('k') });
      const { raftTerm, raftIndex, leader } = await client.maintenance.Status({});
      return { term: clampInteger(raftTerm), index: clampInteger(raftIndex), leader: leader.toString() };
    };
    const before = await look();
    const envelope = { from: 1n, to: BigInt(`0x${stranger['flotilla-to'] ?? '0'}`) };
    const say = async (headers: Readonly<Record<string, string>>, ...messages: readonly Message[]): Promise<void> => {
      const body = Buffer.concat(encodeFrames(messages).map((frame) => framed(frame)));
      const { grpcStatus } = await callRaw(session, {
        path: '/flotilla.v1.Peer/Exchange',
        body,
        headers,
        timeoutMs: 10_000,
      });
      t.equal(grpcStatus, 0);
    };
    const order = { type: 'timeoutNow', ...envelope, term: before.term } as const;
    const election = { lastIndex: 999_999, lastTerm: 999, transfer: true } as const;
    await say(
      stranger,
      order,
      { type: 'propose', ...envelope, term: before.term, data: [Buffer.from('anything')] },
      { type: 'readIndex', ...envelope, term: before.term, context: 'mine' },
      { type: 'vote', ...envelope, term: before.term + 1, ...election },
      { type: 'vote', ...envelope, term: before.term + 1, ...election, transfer: false },
    );
    t.strictSame(await look(), before);
    const ask = { path: '/flotilla.v1.Peer/Ask', body: framed(encodeValue({ kind: 'confChange' })), headers: stranger };
    t.equal((await callRaw(session, { ...ask, timeoutMs: 10_000 })).grpcStatus, FAILED_PRECONDITION);
    // As a control, send the same vote request with a real member's headers. It does raise the term, which shows that the
    // earlier messages were delivered and ignored.
    await say(greetingTo(victim), { type: 'vote', ...envelope, term: before.term + 1, ...election });
    await until(async () => (await look()).term > before.term);
    t.strictSame(victim.bugs(), []);
  },
);

/**
 * Tests that the leader accepts each forwarded proposal at most once, although messages may be duplicated, delayed or
 * reordered.
 */
import fc from 'fast-check';
import t from 'tap';
import { ForwardedProposals } from '@flotilla/store-server';
import { encodeEntry, buildEntrySource } from '@flotilla/mvcc';

const sources = [1n, 2n].flatMap((memberId) => [7, 8].map((run) => buildEntrySource({ memberId, run })));

function data(requestId: number, source = sources[0] as Uint8Array): readonly Uint8Array[] {
  return [0, 1].map((i) => encodeEntry({ type: 'put', source, requestId: requestId + i, body: Buffer.from('b') }));
}

t.test('ForwardedProposals accepts each message once, even if it arrives after a later message', async (t) => {
  const forwarded = new ForwardedProposals();
  t.ok(forwarded.takes({ term: 3, data: data(5) }, 3));
  t.ok(forwarded.takes({ term: 3, data: data(1) }, 3), 'overtaken');
  t.notOk(forwarded.takes({ term: 3, data: data(5) }, 3));
  t.notOk(forwarded.takes({ term: 3, data: data(1) }, 3));
});

t.test(
  'ForwardedProposals treats equal request ids from different members or process runs as different messages',
  async (t) => {
    const forwarded = new ForwardedProposals();
    for (const source of sources) t.ok(forwarded.takes({ term: 3, data: data(5, source) }, 3));
    for (const source of sources) t.notOk(forwarded.takes({ term: 3, data: data(5, source) }, 3));
  },
);

t.test(
  "ForwardedProposals drops a message from an earlier term, which that term's leader may already have appended",
  async (t) => {
    const forwarded = new ForwardedProposals();
    t.ok(forwarded.takes({ term: 3, data: data(5) }, 3));
    t.notOk(forwarded.takes({ term: 3, data: data(5) }, 4));
    t.notOk(forwarded.takes({ term: 3, data: data(9) }, 4));
    t.ok(forwarded.takes({ term: 4, data: data(9) }, 4));
  },
);

t.test('ForwardedProposals drops a message that is empty or holds no valid proposal', async (t) => {
  const forwarded = new ForwardedProposals();
  t.notOk(forwarded.takes({ term: 3, data: [] }, 3));
  t.notOk(forwarded.takes({ term: 3, data: [Buffer.from('short')] }, 3));
});

t.test(
  'ForwardedProposals still rejects every duplicate after accepting 5,000 messages, which is more than it tracks individually',
  async (t) => {
    const forwarded = new ForwardedProposals();
    for (let id = 1; id <= 5000; id++) t.ok(forwarded.takes({ term: 3, data: data(id) }, 3));
    for (let id = 1; id <= 5000; id++) if (forwarded.takes({ term: 3, data: data(id) }, 3)) t.fail(`${id} again`);
  },
);

t.test(
  'ForwardedProposals accepts each message at most once under random reordering, duplication and term changes',
  async () => {
    const message = fc.record({ source: fc.nat(3), id: fc.integer({ min: 1, max: 60 }) });
    fc.assert(
      fc.property(fc.array(message, { maxLength: 200 }), (messages) => {
        const forwarded = new ForwardedProposals();
        const taken = new Set<string>();
        let term = 1;
        for (const one of messages) {
          const name = `${one.source}/${one.id}`;
          const source = sources[one.source] as Uint8Array;
          // Each message belongs to one fixed term, and higher request ids belong to later terms.
          const sentIn = 1 + Math.floor(one.id / 20);
          if (!forwarded.takes({ term: sentIn, data: data(one.id, source) }, term)) continue;
          if (taken.has(name) || sentIn < term) return false;
          taken.add(name);
          term = sentIn;
        }
        return true;
      }),
    );
  },
);

/**
 * Conformance tests for `KV.Range` and `KV.RangeStream`: key ranges, revisions, sorting, limits, counts and filters.
 */
import { etcdserverpb } from '@flotilla/wire';
import { type Client, bytes, kvText, number, text } from '../support/client.ts';
import { type Setting, conformance, refusal } from '../support/rules.ts';

type RangeRequest = etcdserverpb.RangeRequest.$Properties;

const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;
const zero = bytes('\0');

const keysOf = ({ kvs }: etcdserverpb.RangeResponse): string => kvs.map(({ key }) => text(key).slice(5)).join('');

/**
 * Writes the keys `a` to `e` so that each sort target orders them differently. Returns the revision before the first
 * write.
 */
async function fill({ client, key }: Setting): Promise<number> {
  const order = ['c', 'a', 'e', 'b', 'd', 'a', 'a', 'b'];
  let base = 0;
  for (const [i, name] of order.entries()) {
    const { header } = await client.kv.Put({ key: key(name), value: bytes(String(9 - i)) });
    if (i === 0) base = number(header?.revision) - 1;
  }
  return base;
}

async function streamed(client: Client, request: RangeRequest): Promise<etcdserverpb.RangeResponse.$Properties[]> {
  const chunks: etcdserverpb.RangeResponse.$Properties[] = [];
  for await (const { range_response } of client.kv.RangeStream(request)) {
    if (range_response) chunks.push(range_response);
  }
  return chunks;
}

/** Returns the keys of a RangeStream call, concatenated and without the test's five-character key prefix. */
async function streamedKeys({ client, key, end }: Setting, order: RangeRequest): Promise<string> {
  const chunks = await streamed(client, { key: key(), range_end: end, ...order });
  return chunks.flatMap(({ kvs }) => (kvs ?? []).map((kv) => text(kv.key).slice(5))).join('');
}

conformance('Range', ({ rule }) => {
  rule('Range rejects an empty key', async ({ t, client }) => {
    t.equal(await refusal(client.kv.Range({})), '3 etcdserver: key is not provided');
    t.equal(await refusal(client.kv.Range({ range_end: bytes('a') })), '3 etcdserver: key is not provided');
  });

  rule('Range without range_end reads a single key', async (setting) => {
    const { t, client, key } = setting;
    const base = await fill(setting);
    const { kvs, count, more } = await client.kv.Range({ key: key('b') });
    t.strictSame(
      kvs.map((kv) => kvText(kv, base).slice(5)),
      ['b=2 4/8/2'],
    );
    t.strictSame([number(count), more], [1, false]);
    const none = await client.kv.Range({ key: key('x') });
    t.strictSame([none.kvs.length, number(none.count), none.more], [0, 0, false]);
  });

  rule('Range excludes the key at range_end', async (setting) => {
    await fill(setting);
    const { t, client, key } = setting;
    t.equal(keysOf(await client.kv.Range({ key: key('b'), range_end: key('d') })), 'bc');
  });

  rule('Range with a range_end of one zero byte returns all keys from key onward', async (setting) => {
    await fill(setting);
    const { t, client, key } = setting;
    const { kvs } = await client.kv.Range({ key: key('d'), range_end: zero });
    t.strictSame(
      kvs.slice(0, 2).map((kv) => text(kv.key)),
      [text(key('d')), text(key('e'))],
    );
  });

  rule('Range with key and range_end both one zero byte returns all keys', async (setting) => {
    await fill(setting);
    const { t, client, key, end } = setting;
    const all = await client.kv.Range({ key: zero, range_end: zero, keys_only: true });
    const own = await client.kv.Range({ key: key(), range_end: end, keys_only: true });
    t.equal(number(own.count), 5);
    t.ok(number(all.count) >= 5);
  });

  rule('Range with range_end at or before key returns no keys and no error', async (setting) => {
    await fill(setting);
    const { t, client, key } = setting;
    for (const range_end of [key('b'), key('a')]) {
      const { kvs, count } = await client.kv.Range({ key: key('b'), range_end });
      t.strictSame([kvs.length, number(count)], [0, 0]);
    }
  });

  rule('Range with a revision of 0 or less reads the latest revision', async (setting) => {
    await fill(setting);
    const { t, client, key } = setting;
    for (const revision of [0, -1, -100]) {
      const { kvs } = await client.kv.Range({ key: key('a'), revision });
      t.equal(text(kvs[0]?.value), '3');
    }
  });

  rule('Range at an older revision returns the old value, with the current revision in the header', async (setting) => {
    const base = await fill(setting);
    const { t, client, key } = setting;
    const { kvs, header } = await client.kv.Range({ key: key('a'), revision: base + 6 });
    t.equal(kvText(kvs[0], base).slice(5), 'a=4 2/6/2');
    t.equal(number(header?.revision), base + 8);
  });

  rule('Range rejects a future revision', async (setting) => {
    const base = await fill(setting);
    const { t, client, key } = setting;
    const request = { key: key('a'), revision: base + 9 };
    t.equal(await refusal(client.kv.Range(request)), '11 etcdserver: mvcc: required revision is a future revision');
    const serializable = { ...request, revision: base + 1000, serializable: true };
    t.equal(
      await refusal(client.kv.Range(serializable)),
      '11 etcdserver: mvcc: required revision is a future revision',
    );
  });

  rule(
    'Range rejects a revision below the compact revision, but can read the compact revision itself',
    async (setting) => {
      const base = await fill(setting);
      const { t, client, key } = setting;
      await client.kv.Compact({ revision: base + 7 });
      const read = (revision: number): Promise<etcdserverpb.RangeResponse> =>
        client.kv.Range({ key: key('a'), revision });
      t.equal(await refusal(read(base + 6)), '11 etcdserver: mvcc: required revision has been compacted');
      t.equal(text((await read(base + 7)).kvs[0]?.value), '3');
    },
  );

  rule('Range sorts by each sort target, ascending and descending', async (setting) => {
    await fill(setting);
    const { t, client, key, end } = setting;
    const expected = { KEY: 'abcde', VERSION: '', CREATE: 'caebd', MOD: 'cedab', VALUE: 'badec' } as const;
    for (const [name, keys] of Object.entries(expected)) {
      const sort_target = SortTarget[name as keyof typeof expected];
      const sorted = async (sort_order: number): Promise<string> =>
        keysOf(await client.kv.Range({ key: key(), range_end: end, sort_target, sort_order }));
      if (name === 'VERSION') {
        t.equal((await sorted(SortOrder.ASCEND)).at(-1), 'a');
        t.equal((await sorted(SortOrder.DESCEND)).slice(0, 2), 'ab');
      } else {
        t.equal(await sorted(SortOrder.ASCEND), keys, name);
        t.equal(await sorted(SortOrder.DESCEND), keys.split('').reverse().join(''), name);
      }
    }
  });

  rule(
    'Range sorts in ascending order if it has a sort target other than the key and no sort order',
    async (setting) => {
      await fill(setting);
      const { t, client, key, end } = setting;
      const request = { key: key(), range_end: end, sort_target: SortTarget.MOD };
      t.equal(keysOf(await client.kv.Range(request)), 'cedab');
    },
  );

  // etcd before 3.6 crashes on these requests (see etcd's changelog for 3.6).
  rule('Range rejects an unknown sort order or sort target', { since: '3.6' }, async ({ t, client, key }) => {
    const refused = '3 etcdserver: invalid sort option';
    t.equal(await refusal(client.kv.Range({ key: key('a'), sort_order: 9 as never })), refused);
    t.equal(await refusal(client.kv.Range({ key: key('a'), sort_target: 9 as never })), refused);
  });

  rule("Range's limit truncates the keys and sets more, but does not change the count", async (setting) => {
    await fill(setting);
    const { t, client, key, end } = setting;
    for (const [limit, keys, more] of [
      [2, 'ab', true],
      [4, 'abcd', true],
      [5, 'abcde', false],
      [6, 'abcde', false],
      [0, 'abcde', false],
      [-1, 'abcde', false],
    ] as const) {
      const response = await client.kv.Range({ key: key(), range_end: end, limit });
      t.strictSame([keysOf(response), response.more, number(response.count)], [keys, more, 5], `limit ${limit}`);
    }
  });

  rule('Range with an explicit sort order applies the limit after sorting', async (setting) => {
    await fill(setting);
    const { t, client, key, end } = setting;
    const request = { key: key(), range_end: end, limit: 2 };
    const descending = await client.kv.Range({ ...request, sort_order: SortOrder.DESCEND });
    t.strictSame([keysOf(descending), descending.more, number(descending.count)], ['ed', true, 5]);
    const byMod = { ...request, sort_target: SortTarget.MOD, sort_order: SortOrder.ASCEND };
    t.equal(keysOf(await client.kv.Range(byMod)), 'ce');
  });

  rule(
    'Range with a sort target but no sort order fetches only limit + 1 keys in key order, and then sorts those',
    async (setting) => {
      await fill(setting);
      const { t, client, key, end } = setting;
      const response = await client.kv.Range({ key: key(), range_end: end, limit: 2, sort_target: SortTarget.MOD });
      // The server fetches a, b and c. Sorted by mod revision they are c, a, b, and the limit keeps the first two.
      t.strictSame([keysOf(response), response.more, number(response.count)], ['ca', true, 5]);
    },
  );

  rule('Range with count_only returns the count and no keys', async (setting) => {
    await fill(setting);
    const { t, client, key, end } = setting;
    const response = await client.kv.Range({ key: key(), range_end: end, count_only: true, limit: 2 });
    t.strictSame([response.kvs.length, number(response.count), response.more], [0, 5, false]);
  });

  rule('Range with keys_only omits the values', async (setting) => {
    await fill(setting);
    const { t, client, key, end } = setting;
    const { kvs } = await client.kv.Range({ key: key(), range_end: end, keys_only: true });
    t.ok(kvs.every((kv) => text(kv.value) === '' && number(kv.mod_revision) > 0 && number(kv.version) > 0));
    const sorted = { key: key(), range_end: end, keys_only: true, sort_target: SortTarget.VALUE };
    t.equal(keysOf(await client.kv.Range(sorted)), 'badec', 'sorted by the values that are left out');
  });

  rule(
    'Range with keys_only also omits the lease, unless it sorts by value',
    { since: '3.7' },
    async ({ t, client, key }) => {
      const { ID } = await client.lease.LeaseGrant({ TTL: 600 });
      await client.kv.Put({ key: key('a'), lease: ID });
      const leaseOf = async (request: RangeRequest): Promise<string> =>
        String((await client.kv.Range({ key: key('a'), ...request })).kvs[0]?.lease);
      t.equal(await leaseOf({}), ID.toString());
      t.equal(await leaseOf({ keys_only: true }), '0');
      t.equal(await leaseOf({ keys_only: true, sort_target: SortTarget.VALUE }), ID.toString());
      await client.lease.LeaseRevoke({ ID });
    },
  );

  rule("Range's revision filters are inclusive, are disabled by 0, and do not affect the count", async (setting) => {
    const base = await fill(setting);
    const { t, client, key, end } = setting;
    for (const [filter, keys] of [
      [{ min_mod_revision: base + 5 }, 'abd'],
      [{ max_mod_revision: base + 5 }, 'cde'],
      [{ min_create_revision: base + 3 }, 'bde'],
      [{ max_create_revision: base + 3 }, 'ace'],
      [{ min_create_revision: base + 2, max_create_revision: base + 4 }, 'abe'],
      [{ min_mod_revision: 0, max_create_revision: 0 }, 'abcde'],
    ] as const) {
      const response = await client.kv.Range({ key: key(), range_end: end, ...filter });
      t.strictSame([keysOf(response), number(response.count), response.more], [keys, 5, false]);
    }
    const limited = await client.kv.Range({ key: key(), range_end: end, min_mod_revision: base + 5, limit: 2 });
    t.strictSame([keysOf(limited), limited.more], ['ab', true]);
  });

  rule('every member serves a serializable Range', async (setting) => {
    const base = await fill(setting);
    const { t, clients, key } = setting;
    for (const client of clients) {
      await client.kv.Range({ key: key('a') });
      const { header } = await client.kv.Range({ key: key('a'), serializable: true });
      t.equal(number(header?.revision), base + 8);
    }
  });

  rule(
    'the header of a Range response has the cluster id, member id and Raft term of the member that served it',
    async ({ t, clients, key }) => {
      const headers = await Promise.all(clients.map(async ({ kv }) => (await kv.Range({ key: key('a') })).header));
      t.equal(new Set(headers.map((header) => header?.cluster_id?.toString())).size, 1);
      t.equal(new Set(headers.map((header) => header?.member_id?.toString())).size, clients.length);
      for (const header of headers) {
        t.ok(number(header?.raft_term) > 0);
        t.not(header?.cluster_id?.toString(), '0');
      }
    },
  );

  rule(
    'RangeStream returns the same keys as Range, in chunks that are all read at one revision',
    { since: '3.7' },
    async (setting) => {
      const { t, client, key, end } = setting;
      await Promise.all(
        Array.from({ length: 45 }, (_, i) => client.kv.Put({ key: key(String(i)), value: bytes('v') })),
      );
      for (const limit of [0, 7, 10, 11, 45, 100]) {
        const request = { key: key(), range_end: end, limit };
        const whole = await client.kv.Range(request);
        const chunks = await streamed(client, request);
        const keys = chunks.flatMap(({ kvs }) => (kvs ?? []).map((kv) => text(kv.key)));
        t.strictSame(
          keys,
          whole.kvs.map((kv) => text(kv.key)),
        );
        const last = chunks.pop();
        t.strictSame([last?.more, number(last?.count)], [whole.more, 45]);
        t.equal(number(last?.header?.revision), number(whole.header?.revision));
        t.ok(chunks.every(({ header, count, more }) => !header && number(count) === 0 && more !== true));
        const sizes = [...chunks, last].map((chunk) => chunk?.kvs?.length ?? 0);
        if (limit === 0) t.strictSame(sizes, [10, 20, 15], 'ten keys, and twice as many while that is little');
      }
      const [count, ...none] = await streamed(client, { key: key(), range_end: end, count_only: true });
      t.strictSame([none.length, count?.kvs?.length ?? 0, number(count?.count)], [0, 0, 45]);
    },
  );

  // etcd's `checkRangeStreamRequest` treats an explicit ascending order by key as the default order.
  rule('RangeStream accepts an explicit ascending sort by key', { since: '3.7' }, async (setting) => {
    await fill(setting);
    for (const order of [
      { sort_order: SortOrder.ASCEND },
      { sort_order: SortOrder.ASCEND, sort_target: SortTarget.KEY },
    ]) {
      setting.t.equal(await streamedKeys(setting, order), 'abcde');
    }
  });

  rule('RangeStream with a sort target and no sort order sorts as Range does', { since: '3.7' }, async (setting) => {
    await fill(setting);
    const { client, key, end, t } = setting;
    for (const sort_target of [SortTarget.MOD, SortTarget.VERSION, SortTarget.CREATE, SortTarget.VALUE]) {
      for (const limit of [0, 3]) {
        const whole = keysOf(await client.kv.Range({ key: key(), range_end: end, sort_target, limit }));
        t.equal(await streamedKeys(setting, { sort_target, limit }), whole);
      }
    }
  });

  rule(
    'RangeStream with a sort target and no sort order sorts across all chunks, not only within the first',
    { since: '3.7', divergence: 'RangeStream with a sort target but no sort order' },
    async ({ t, client, key, end }) => {
      const names = Array.from({ length: 45 }, (_, i) => String((7 * i) % 45));
      for (const name of names) await client.kv.Put({ key: key(name) });
      const request = { key: key(), range_end: end, sort_target: SortTarget.MOD };
      const chunks = await streamed(client, request);
      const keys = chunks.flatMap(({ kvs }) => (kvs ?? []).map((kv) => text(kv.key).slice(5)));
      t.strictSame(keys, names);
      t.strictSame([number(chunks.at(-1)?.count), chunks.at(-1)?.more], [45, false]);
    },
  );

  rule(
    'RangeStream rejects custom sort orders, revision filters and invalid requests',
    { since: '3.7' },
    async ({ t, client, key }) => {
      const ask = (request: RangeRequest): Promise<string> =>
        refusal(client.kv.RangeStream({ key: key('a'), ...request }));
      const sort = '12 RangeStream does not support custom sort orders';
      t.equal(await ask({ sort_order: SortOrder.DESCEND }), sort);
      t.equal(await ask({ sort_order: SortOrder.ASCEND, sort_target: SortTarget.MOD }), sort);
      t.equal(await ask({ sort_order: SortOrder.DESCEND, min_mod_revision: 1 }), sort);
      t.equal(await ask({ min_mod_revision: 1 }), '12 RangeStream does not support revision filters');
      t.equal(await ask({ max_create_revision: 1 }), '12 RangeStream does not support revision filters');
      t.equal(await ask({ key: new Uint8Array() }), '3 etcdserver: key is not provided');
      t.equal(await ask({ revision: 1e9 }), '11 etcdserver: mvcc: required revision is a future revision');
      t.equal(await ask({ sort_order: 9 as never }), '3 etcdserver: invalid sort option');
    },
  );

  rule(
    'RangeStream fails with the gRPC status Unimplemented on etcd before 3.7, and succeeds on later versions',
    async ({ t, client, key, server }) => {
      const answer = await refusal(client.kv.RangeStream({ key: key('a') }));
      if (server.level < '3.7') t.match(answer, /^12 /);
      else t.equal(answer, 'answered');
    },
  );
});

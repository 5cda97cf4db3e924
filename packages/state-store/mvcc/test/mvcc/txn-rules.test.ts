/** Tests the store's rules for Txn, which follow etcd's documented behavior. */
import t from 'tap';
import { type etcdserverpb } from '@flotilla/wire';
import { checkTxn, isReadOnlyTxn, isSerializableTxn } from '@flotilla/mvcc';
import {
  type RequestOp,
  b,
  text,
  all,
  put,
  remove,
  get,
  nested,
  storeWith,
  runRange,
  runTxn,
  compact,
} from '../support/kv-harness.ts';
import { execute } from '../support/server.ts';

t.test(
  "checkTxn limits a txn's compares and each of its branches to maxTxnOps items, and a nested txn shares that limit with its parent",
  (t) => {
    const puts = (count: number) => Array.from({ length: count }, (_, i) => put(`k${i}`));
    t.equal(checkTxn({ success: puts(3) }, 3), undefined);
    t.same(checkTxn({ success: puts(4) }, 3), { code: 'tooManyOperations' });
    t.same(checkTxn({ failure: puts(4) }, 3), { code: 'tooManyOperations' });
    t.same(checkTxn({ compare: [1, 2, 3, 4].map(() => ({ key: b('a') })) }, 3), { code: 'tooManyOperations' });
    t.equal(checkTxn({ success: [nested(puts(2))] }, 3), undefined);
    t.same(checkTxn({ success: [nested(puts(3))] }, 3), { code: 'tooManyOperations' });
    t.end();
  },
);

t.test('checkTxn returns keyNotFound for an empty operation, and keyNotProvided for an empty key', (t) => {
  t.same(checkTxn({ success: [{}] }, 128), { code: 'keyNotFound' });
  t.same(checkTxn({ compare: [{}] }, 128), { code: 'keyNotProvided' });
  t.same(checkTxn({ failure: [get('')] }, 128), { code: 'keyNotProvided' });
  t.end();
});

t.test('checkTxn rejects a txn in which one branch writes the same key twice', (t) => {
  const duplicate = { code: 'duplicateKey' };
  const check = (success: RequestOp[]) => [checkTxn({ success }, 128), checkTxn({ failure: success }, 128)];
  const rejected = [duplicate, duplicate];
  const passes = [undefined, undefined];
  t.same(check([put('a'), put('a')]), rejected, 'two puts');
  t.same(check([put('b'), remove('a', 'c')]), rejected, 'a put inside a deleted range');
  t.same(check([remove('a', 'c'), put('b')]), rejected, 'in any order');
  t.same(check([remove('a'), put('a')]), rejected);
  t.same(check([remove('a', 'c'), remove('b', 'd'), remove('a', 'c')]), passes, 'deletes may overlap');
  t.same(check([nested([put('a')], [put('a')])]), passes, 'nested then and else');
  t.same(check([nested([put('a')]), put('a')]), rejected, 'a nested put counts');
  t.same(check([nested([remove('a')]), put('a')]), rejected, 'a nested delete counts');
  t.same(check([nested([put('a')]), nested([put('a')])]), rejected, 'between siblings too');
  t.same(check([put('c'), remove('a', 'c')]), passes, 'the end is not inside');
  t.end();
});

t.test('all compares of a txn, including nested ones, are evaluated before its first write', (t) => {
  const store = storeWith(put('a', '1'));
  const outcome = runTxn(store, {
    compare: [{ key: b('a'), target: 3, value: b('1') }],
    success: [
      put('a', '2'),
      {
        request_txn: { compare: [{ key: b('a'), target: 3, value: b('1') }], success: [put('b')], failure: [put('c')] },
      },
    ],
  });
  t.match(outcome, { revision: 3, response: { succeeded: true } });
  t.match(runRange(store, all), { keys: 'a b' });
  t.end();
});

t.test(
  "a txn compare treats a missing key's revisions and version as 0, and always fails a compare on its value",
  (t) => {
    const succeeded = (compare: etcdserverpb.Compare.$Properties, store = storeWith(put('x', 'v'))) => {
      const outcome = runTxn(store, { compare: [compare] });
      return typeof outcome === 'object' && outcome.response.succeeded;
    };
    t.equal(succeeded({ key: b('no'), target: 1, create_revision: 0 }), true);
    t.equal(succeeded({ key: b('no'), target: 0, result: 1, version: 0 }), false);
    t.equal(succeeded({ key: b('no'), target: 3, result: 3, value: b('v') }), false, 'not even as different');
    t.equal(succeeded({ key: b('a'), range_end: b('b'), target: 2, mod_revision: 0 }), true, 'an empty interval too');
    const store = storeWith(put('a', '1'), put('b', '2'));
    t.equal(succeeded({ ...all, target: 0, version: 1 }, store), true, 'every key of the interval');
    t.equal(succeeded({ ...all, target: 3, value: b('1') }, store), false);
    t.end();
  },
);

t.test('the operations of a txn see its earlier writes and share one revision', (t) => {
  const store = storeWith(put('a', 'old'), put('b', 'old'));
  const outcome = runTxn(store, {
    success: [get('a'), put('a', 'new'), get('a'), get('a', { revision: 2 }), remove('b'), get('b')],
  });
  if (typeof outcome === 'string') return (t.fail(outcome), t.end());
  const answers = outcome.response.responses?.map(({ response_range: range }) => range && text(range.kvs?.[0]?.value));
  t.same(answers, ['old', undefined, 'new', 'old', undefined, '']);
  const revisions = outcome.response.responses?.map(
    (op) => (op.response_range ?? op.response_put ?? op.response_delete_range)?.header?.revision,
  );
  t.same(revisions, [3, 4, 4, 4, 4, 4]);
  t.equal(store.revision, 4);
  t.end();
});

t.test('a rejected txn changes nothing, even if a valid write precedes the invalid operation', (t) => {
  const store = storeWith(put('a'));
  t.equal(runTxn(store, { success: [put('b'), get('a', { revision: 9 })] }), 'futureRevision');
  t.equal(runTxn(store, { success: [put('b'), put('c', '', { lease: 9 })] }), 'leaseNotFound');
  t.equal(runTxn(store, { success: [put('b'), put('c', '', { ignore_value: true })] }), 'keyNotFound');
  compact(store, 2);
  t.equal(runTxn(store, { success: [put('b'), get('a', { revision: 1 })] }), 'compacted');
  t.equal(runTxn(store, { success: [put('b'), get('a', { revision: -1 })] }), 'compacted', 'negative is compared');
  t.equal(
    runTxn(store, { success: [remove('a', '\0'), put('a', '', { ignore_value: true })] }),
    'keyNotFound',
    'also where an etcd would crash',
  );
  t.equal(store.revision, 2);
  t.match(runRange(store, all), { keys: 'a' });
  t.end();
});

t.test("a txn returns the error of its first invalid operation, and checks a put's lease before its key", (t) => {
  const store = storeWith(put('a'), put('a'), put('a'));
  compact(store, 3);
  const future = get('a', { revision: 9 });
  const compacted = get('a', { revision: 1 });
  const noKey = put('b', '', { ignore_value: true });
  const noLease = put('c', '', { lease: 9 });
  const neither = put('d', '', { lease: 9, ignore_value: true });
  const codes: readonly (readonly [string, RequestOp])[] = [
    ['futureRevision', future],
    ['compacted', compacted],
    ['keyNotFound', noKey],
    ['leaseNotFound', noLease],
    ['leaseNotFound', neither],
  ];
  for (const [code, first] of codes) {
    for (const [, second] of codes) {
      if (first === second && !first.request_range) continue;
      t.equal(runTxn(store, { success: [put('e'), first, second] }), code);
      t.equal(runTxn(store, { success: [put('e'), nested([first]), second] }), code, 'a nested one in its place');
      t.equal(runTxn(store, { success: [remove('e'), first, nested([], [second])] }), code);
    }
  }
  t.equal(runTxn(store, { success: [future, compacted] }), 'futureRevision', 'one that only reads too');
  t.equal(runTxn(store, { success: [compacted, future] }), 'compacted');
  t.equal(runTxn(store, { success: [put('e'), get('e', { revision: 5 })] }), 'futureRevision', 'as of before the txn');
  t.equal(store.revision, 4);
  t.end();
});

t.test(
  'a put with ignore_value outside a txn fails with leaseNotFound if both its lease and its key are missing',
  (t) => {
    const request = { key: b('d'), lease: 9, ignore_value: true };
    const outcome = execute(storeWith(), { type: 'put', request });
    t.match(outcome, { ok: false, error: { code: 'leaseNotFound' } });
    t.end();
  },
);

t.test('a txn that changes nothing does not create a revision', (t) => {
  const store = storeWith(put('a'));
  t.match(runTxn(store, { success: [remove('x')] }), { revision: 2 });
  t.match(runTxn(store, {}), { revision: 2, response: { succeeded: true } });
  t.end();
});

t.test(
  'isReadOnlyTxn is true only if neither branch of a txn writes, and isSerializableTxn is true only if every range request is serializable',
  (t) => {
    const serializable = get('a', { serializable: true });
    t.equal(isReadOnlyTxn({ success: [get('a')], failure: [get('b')] }), true);
    t.equal(isReadOnlyTxn({ success: [get('a')], failure: [put('b')] }), false);
    t.equal(isReadOnlyTxn({ success: [nested([get('a')])] }), false, 'a nested txn goes through the log');
    t.equal(isReadOnlyTxn({}), true);
    t.equal(isSerializableTxn({}), true);
    t.equal(isSerializableTxn({ success: [serializable] }), true);
    t.equal(isSerializableTxn({ success: [serializable, get('a')] }), false);
    t.end();
  },
);

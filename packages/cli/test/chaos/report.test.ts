/** Tests the lines of a chaos report, and the flags that `flotilla chaos` rejects before it touches the cluster. */
import { failure } from '../support/flotilla.ts';
import { mkdirSync } from 'node:fs';
import t from 'tap';
import { eventLine, linearizabilityLine } from '../../dist/chaos/report.js';
import { addVerifications } from '../../dist/chaos/verify.js';
import { addCluster, markUp } from '../support/clusters.ts';
import { emptyHome, write } from '../support/home.ts';

t.afterEach(emptyHome);

void t.test('the report has a line for the beginning and for the end of a partition', async (t) => {
  const event = { target: 'store', process: 'store-2', atMs: 123_456 } as const;
  t.strictSame(
    [eventLine({ ...event, type: 'partitioned', pid: 7 }), eventLine({ ...event, type: 'reconnected' })],
    ['123.46 s  store: partitioned the leader, store-2 (pid 7)', '123.46 s  store: reconnected store-2'],
  );
});

void t.test('the report gives the calls of a history that is not linearizable or could not be checked', async (t) => {
  const evidence = [{ client: 1, input: { kind: 'read' }, calledAt: 2, result: undefined }] as const;
  for (const [verdict, problem] of [
    ['violated', 'is not linearizable'],
    ['undecided', 'could not be checked'],
  ] as const)
    t.equal(
      linearizabilityLine({ verdict, answeredCalls: 9, clients: 6, evidence }),
      `The history of 9 calls by 6 concurrent store clients ${problem}. The calls on the affected key: [{"client":1,"input":{"kind":"read"},"calledAt":2}]`,
    );
});

void t.test('the verification of two batches has the violations of both, and passes only if both pass', async (t) => {
  const batch = (ok: boolean, ...names: string[]) => ({
    ok,
    acknowledgedWrites: 2 * names.length,
    watchEvents: 3 * names.length,
    lostWrites: names.map((name) => `lost ${name}`),
    missingEvents: names.map((name) => `missing ${name}`),
    duplicateEvents: names.map((name) => `duplicate ${name}`),
    reorderedEvents: names.map((name) => `reordered ${name}`),
    phantomEvents: names.map((name) => `phantom ${name}`),
  });
  t.strictSame(addVerifications(batch(false, 'a'), batch(false, 'b')), batch(false, 'a', 'b'));
  t.strictSame(addVerifications(batch(false, 'a'), batch(true)), batch(false, 'a'));
});

void t.test('chaos --report accepts only a new or existing file whose name ends with .svg or .html', async (t) => {
  mkdirSync('folder.svg');
  write('old.svg');
  t.equal(await failure('chaos --report folder.svg'), '--report folder.svg: it is a directory');
  for (const file of ['a.svg.bak', 'svg'])
    t.equal(
      await failure(`chaos --report ${file}`),
      `--report ${file}: the picture is an SVG, so the name must end with .svg or .html`,
    );
  for (const file of ['new.svg', 'new.HTML', 'old.svg'])
    t.match(await failure(`chaos --report ${file}`), /^no cluster is up/, file);
});

void t.test('chaos --partition is rejected unless a replicated store is among the components', async (t) => {
  const processes = ['store', 'scheduler', 'scheduler', 'controllers'].map((component) => ({ component }));
  markUp(addCluster('a'), { processes });
  t.equal(await failure('chaos --partition --kill'), '--partition needs a replicated store among the components');
  t.equal(
    await failure('chaos scheduler --partition'),
    'only the store can be partitioned: add --kill or --pause for the other components',
  );
});

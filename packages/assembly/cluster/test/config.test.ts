/** Tests the parts that the config files of local clusters and of machines share. */
import { checkDocument } from '@flotilla/base/schema';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { apiServerFlagList, checkStoreTimings, parseConfigDocument } from '../dist/config/index.js';

void t.test('a config document lists each problem once, by the line of its key or of the nearest parent', async (t) => {
  const document = parseConfigDocument('# comment\nname: a\nstore:\n  tls: true\n  members: 2\n', 'c.yaml');
  t.strictSame(document.value, { name: 'a', store: { tls: true, members: 2 } });
  const paths = [['store', 'members'], ['name'], ['name'], [], ['store', 'absent'], ['absent']];
  t.strictSame(
    document.describe(paths.map((path) => ({ path, message: 'is wrong' }))),
    ['1: the config', '1: absent', '2: name', '3: store.absent', '5: store.members'].map(
      (at) => `c.yaml:${at} is wrong`,
    ),
  );
});

void t.test('parseConfigDocument accepts an empty file, and names the line of a YAML error', async (t) => {
  t.strictSame(parseConfigDocument('', 'c').value, {});
  for (const [source, expected] of [
    ['a: 1\na: 2\na: 3', /^CONFIG_INVALID: c:2: key "a" already set in map$/],
    ['a: *none', /^CONFIG_INVALID: c:1: unidentified alias/],
  ] as const)
    t.match(await describeFailure(() => parseConfigDocument(source, 'c')), expected);
});

void t.test('checkStoreTimings requires an election timeout of at least five heartbeat intervals', async (t) => {
  for (const [electionTimeoutMs, expected] of [
    [500, /^$/],
    [499, /^store,electionTimeoutMs,must be at least 5 heartbeat intervals, 500 ms/],
  ] as const) {
    const problems: unknown[] = [];
    checkStoreTimings({ heartbeatIntervalMs: 100, electionTimeoutMs }, (...problem) => void problems.push(problem));
    t.match(problems.join(), expected);
  }
});

void t.test('apiServerFlagList accepts up to 100 long flags, each in one word', async (t) => {
  const isValid = (flags: readonly string[]) => checkDocument(apiServerFlagList, flags).problems.length === 0;
  for (const flags of [[], ['--v', '--audit-log-maxage=30', '--http2=']]) t.ok(isValid(flags));
  for (const flag of ['-v', ' --v', '--v 2', '--2']) t.notOk(isValid([flag]), flag);
  t.notOk(isValid(Array.from({ length: 101 }, () => '--v')));
});

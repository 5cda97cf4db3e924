/** Tests the parsing of CRI log entries, and the naming, listing and watching of log files. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { closedLogFiles, closedLogPath, hostImage, parseEntry, removeLog, watchDirectory } from '@flotilla/cri';

const time = '2026-11-20T23:08:22.123000000Z';
const timeMs = Date.UTC(2026, 10, 20, 23, 8, 22, 123);
const emptyFiles = (names: readonly string[]) => Object.fromEntries(names.map((name) => [name, '']));

t.test('parseEntry splits a CRI log entry into its time, stream, tag and text', async (t) => {
  const cases = [
    [`${time} stderr P one two`, { stream: 'stderr', full: false, text: 'one two' }],
    [`${time} stdout F  indented `, { stream: 'stdout', full: true, text: ' indented ' }],
    [`${time} stdout F `, { stream: 'stdout', full: true, text: '' }],
    [`${time} stdout F \xff\x00`, { stream: 'stdout', full: true, text: '\xff\x00' }],
  ] as const;
  for (const [line, { text, ...fields }] of cases) {
    const expected = { time, timeMs, ...fields, text: Buffer.from(text, 'latin1') };
    t.strictSame(parseEntry(Buffer.from(line, 'latin1')), expected, JSON.stringify(line));
  }
  t.equal(parseEntry(Buffer.from('2026-11-21T01:08:22.123+02:00 stdout F x'))?.timeMs, timeMs, 'a time with an offset');
});

t.test('parseEntry returns undefined for a malformed line', async (t) => {
  const lines = ['', time, `${time} stdout`, `${time} stdout F`, ` ${time} stdout F x`, `${time} stdin F x`];
  for (const line of [...lines, 'yesterday stdout F x', `${time}  F x`, 'no entry'])
    t.equal(parseEntry(Buffer.from(line)), undefined, JSON.stringify(line));
});

t.test(
  "closedLogFiles lists a log's rotated files oldest first, and removeLog deletes no files of other logs",
  async (t) => {
    const rotated = ['1.log.20251231-235959.999', '1.log.20260101-000000.000', '1.log.20260101-000000.001'];
    const others = ['1.log', '11.log', '11.log.20260101-000000.000', '1.logs'];
    const directory = t.testdir(emptyFiles([...rotated.toReversed(), ...others]));
    t.strictSame(
      closedLogFiles(join(directory, '1.log')),
      rotated.map((name) => join(directory, name)),
    );
    t.strictSame(closedLogFiles(join(directory, 'missing/1.log')), []);
    removeLog(join(directory, '1.log'));
    t.strictSame(readdirSync(directory).sort(), ['1.logs', '11.log', '11.log.20260101-000000.000']);
    t.doesNotThrow(() => removeLog(join(directory, '1.log')), 'a log can be removed twice');
  },
);

const rotations = [
  ['names the first rotated file after the current time', [], '0.log.20261120-230822.123'],
  [
    'names a file after the current time if older rotated files exist',
    ['0.log.20250101-000000.000'],
    '0.log.20261120-230822.123',
  ],
  [
    'adds a millisecond for a second rotation within the same millisecond',
    ['0.log.20261120-230822.123'],
    '0.log.20261120-230822.124',
  ],
  [
    'returns a name that sorts last even after the clock was set back',
    ['0.log.20250101-000000.000', '0.log.20271231-235959.999', '0.log.20260101-000000.000'],
    '0.log.20280101-000000.000',
  ],
  ["tolerates a file that Kubernetes' kubelet has rotated", ['0.log.20261119-101010'], '0.log.20261120-230822.123'],
  ['tolerates a compressed rotated file', ['0.log.20271119-101010.000.gz'], '0.log.20261120-230822.123'],
] as const;
for (const [title, present, expected] of rotations) {
  t.test(`closedLogPath ${title}`, async (t) => {
    const directory = t.testdir(emptyFiles(present));
    t.equal(closedLogPath(join(directory, '0.log'), timeMs), join(directory, expected));
  });
}

t.test('watchDirectory reports the names of changed files until the watch is closed', async (t) => {
  const directory = t.testdir();
  const [first, second] = [new Set<string | null>(), new Set<string | null>()];
  const watches = [first, second].map((seen) => watchDirectory(directory, (file) => seen.add(file)));
  t.equal(watches[0]?.works, true);
  writeFileSync(join(directory, 'a'), '');
  await until(async () => first.has('a'));
  watches[0]?.close();
  mkdirSync(join(directory, 'b'));
  await until(async () => second.has('b'));
  t.strictSame([...first], ['a']);
  // The second watch is left open on purpose, to check that it does not keep the process alive.
});

t.test(
  'watchDirectory reports through its return value, instead of throwing, that a directory cannot be watched',
  async (t) => {
    const watch = watchDirectory(join(t.testdir(), 'missing'), () => t.fail('nothing changes'));
    t.equal(watch.works, false);
    t.doesNotThrow(() => watch.close());
  },
);

t.test('hostImage, the image name that makes a container run a program installed on the host, is "none"', async (t) => {
  t.equal(hostImage, 'none');
});

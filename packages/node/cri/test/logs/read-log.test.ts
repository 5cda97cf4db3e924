/** Tests `readLog`: the options of `kubectl logs`, and following a log across rotations. */
import { getEventListeners } from 'node:events';
import {
  appendFileSync,
  mkdirSync,
  linkSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { createManualClock, systemClock } from '@flotilla/base';
import { closedLogFiles, closedLogPath, type LogRequest, readLog, watchDirectory } from '@flotilla/cri';

const everything: LogRequest = {
  follow: false,
  tailLines: undefined,
  sinceMs: undefined,
  timestamps: false,
  limitBytes: undefined,
};

const time = '2026-11-20T23:08:22.123000000Z';
const missing = '[flotilla] Lines are missing here: the log was rotated faster than it was read.\n';
const mayBeMissing = missing.replace('are', 'may be');

/** Creates a test log that is rotated after every `linesPerFile` writes. */
function bench(t: Test, { linesPerFile = Infinity, maxFiles = 5 } = {}) {
  const logPath = join(t.testdir(), '0.log');
  let writes = 0;
  const write = (text: string): void => {
    if (writes > 0 && writes % linesPerFile === 0) renameSync(logPath, closedLogPath(logPath, Date.now()));
    for (const old of closedLogFiles(logPath).slice(0, 1 - maxFiles)) rmSync(old);
    writes++;
    appendFileSync(
      logPath,
      text.replaceAll(/(.+)(\n?)/g, (_, line, end) => `${time} stdout ${end ? 'F' : 'P'} ${line}\n`),
    );
  };
  const source = (running: () => boolean) => ({
    path: logPath,
    running,
    clock: systemClock,
    signal: new AbortController().signal,
  });
  return { logPath, write, source };
}

async function collectText(chunks: AsyncIterable<Buffer>): Promise<string> {
  let text = '';
  for await (const chunk of chunks) text += chunk.toString();
  return text;
}

t.test('readLog reads a whole log, or its tail, across rotated files', async (t) => {
  const { write, source, logPath } = bench(t, { linesPerFile: 25 });
  for (let i = 0; i < 60; i++) write(`line ${i}\n`);
  t.ok(readdirSync(join(logPath, '..')).length > 1);
  const read = async (tailLines?: number): Promise<string[]> => {
    const request = { ...everything, tailLines };
    const text = await collectText(
      readLog(
        source(() => false),
        request,
      ),
    );
    return text.split('\n').slice(0, -1);
  };
  const lines = Array.from({ length: 60 }, (_, i) => `line ${i}`);
  t.same(await read(), lines);
  for (const count of [0, 1, 50, 59, 60, 100]) t.same(await read(count), count === 0 ? [] : lines.slice(-count));
});

t.test('readLog with follow returns new lines across rotations until the container exits', async (t) => {
  const { write, source } = bench(t, { linesPerFile: 6, maxFiles: 2 });
  let running = true;
  let text = '';
  const following = (async () => {
    for await (const chunk of readLog(
      source(() => running),
      { ...everything, follow: true },
    ))
      text += chunk.toString();
  })();
  for (let i = 0; i < 20; i++) {
    write(`line ${i}\n`);
    await until(async () => text.includes(`line ${i}\n`));
  }
  write('end');
  running = false;
  await following;
  t.equal(text, `${Array.from({ length: 20 }, (_, i) => `line ${i}\n`).join('')}end`);
});

t.test('readLog finds the tail of a file that is larger than one read block', async (t) => {
  const { write, source } = bench(t);
  write(Array.from({ length: 5000 }, (_, i) => `line ${i} ${'x'.repeat(30)}\n`).join(''));
  const tail = (tailLines: number) =>
    collectText(
      readLog(
        source(() => false),
        { ...everything, tailLines },
      ),
    );
  t.match(await tail(1), /^line 4999 x+\n$/);
  t.equal((await tail(3000)).split('\n').length, 3001);
  t.match(await tail(3000), /^line 2000 /);
  t.match(await tail(10_000), /^line 0 /);
  t.equal(await tail(0), '');
});

const at = (second: number): string => `2026-11-20T23:08:0${second}.000000000Z`;
const entries = (...texts: readonly string[]): string => texts.map((text) => `${time} stdout F ${text}\n`).join('');

function readAll(path: string, request: Partial<LogRequest> = {}, running = false): AsyncGenerator<Buffer> {
  const source = { path, running: () => running, clock: createManualClock(), signal: new AbortController().signal };
  return readLog(source, { ...everything, ...request });
}

/** Returns the files below a directory that this process has open. Always empty on systems other than Linux. */
function openFilesIn(directory: string): readonly string[] {
  if (process.platform !== 'linux') return [];
  const targets = readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`);
    } catch {
      // The descriptor that `readdirSync` itself used is in the list, but has been closed by now.
      return [];
    }
  });
  return targets.filter((target) => target.startsWith(`${directory}/`));
}

t.test('readLog filters and formats its output according to the options of kubectl logs', async (t) => {
  const lines = [
    `${at(1)} stdout F one`,
    'not an entry',
    `${at(2)} stderr F two`,
    `${at(3)} stdout P thr`,
    `${at(4)} stdout F ee`,
    `${at(5)} stdout F `,
    `${at(6)} stdout F still being writt`,
  ];
  const path = join(t.testdir({ '0.log': lines.join('\n') }), '0.log');
  const cases: readonly (readonly [Partial<LogRequest>, string])[] = [
    [{}, 'one\ntwo\nthree\n\n'],
    [{ stream: 'stdout' }, 'one\nthree\n\n'],
    [{ stream: 'stderr' }, 'two\n'],
    [{ sinceMs: Date.parse(at(2)) }, 'two\nthree\n\n'],
    [{ sinceMs: Date.parse(at(2)) + 1 }, 'three\n\n'],
    [{ timestamps: true }, `${at(1)} one\n${at(2)} two\n${at(3)} three\n${at(5)} \n`],
    [{ limitBytes: 1 }, 'o'],
    [{ limitBytes: 6 }, 'one\ntw'],
    [{ limitBytes: 100 }, 'one\ntwo\nthree\n\n'],
    [{ tailLines: 3 }, 'three\n\n'],
    [{ tailLines: 4, stream: 'stderr', limitBytes: 2 }, 'tw'],
  ];
  for (const [request, expected] of cases)
    t.equal(await collectText(readAll(path, request)), expected, JSON.stringify(request));
  t.equal(
    await collectText(readAll(path, {}, true)),
    'one\ntwo\nthree\n\n',
    'only a follower waits for a running container',
  );
  t.equal((await readAll(path, { sinceMs: Date.parse(at(9)) }).next()).done, true, 'no chunk is empty');
});

t.test('readLog applies limitBytes and tailLines across rotated files, and leaves no file open', async (t) => {
  const directory = t.testdir({
    '0.log.20260101-000000.000': entries('a', 'b'),
    '0.log.20260102-000000.000': '',
    '0.log.20260103-000000.000': entries('c', 'd'),
    '0.log': entries('e'),
  });
  const cases: readonly (readonly [Partial<LogRequest>, string])[] = [
    [{ limitBytes: 3 }, 'a\nb'],
    [{ limitBytes: 5 }, 'a\nb\nc'],
    [{ tailLines: 0 }, ''],
    [{ tailLines: 1 }, 'e\n'],
    [{ tailLines: 2 }, 'd\ne\n'],
    [{ tailLines: 3 }, 'c\nd\ne\n'],
    [{ tailLines: 4 }, 'b\nc\nd\ne\n'],
    [{ tailLines: 6 }, 'a\nb\nc\nd\ne\n'],
    [{ follow: true }, 'a\nb\nc\nd\ne\n'],
  ];
  for (const [request, expected] of cases) {
    t.equal(await collectText(readAll(join(directory, '0.log'), request)), expected, JSON.stringify(request));
    t.strictSame(openFilesIn(directory), []);
  }
  const reached = readAll(join(directory, '0.log'), { follow: true, limitBytes: 10 }, true);
  t.equal(await collectText(reached), 'a\nb\nc\nd\ne\n', 'a follower ends as soon as it has reached its limit');
});

t.test('readLog returns each line exactly once if it starts in the middle of a rotation', async (t) => {
  const directory = t.testdir({ '0.log.20260101-000000.000': entries('a'), '0.log': entries('b') });
  const path = join(directory, '0.log');
  // Simulate a rotation in progress: the current file appears under two names, and another file is listed but cannot be
  // opened anymore.
  linkSync(path, `${path}.20260103-000000.000`);
  symlinkSync('removed', `${path}.20260102-000000.000`);
  t.equal(await collectText(readAll(path)), 'a\nb\n');
  t.strictSame(openFilesIn(directory), []);
  rmSync(path);
  for (const follow of [false, true])
    t.equal(await collectText(readAll(path, { follow })), 'a\nb\n', 'the next file does not exist yet');
});

t.test('readLog returns nothing for a log without files, and fails if a log file cannot be opened', async (t) => {
  const directory = t.testdir({ file: '' });
  for (const request of [{}, { tailLines: 5 }, { follow: true }])
    t.equal(await collectText(readAll(join(directory, '0.log'), request)), '');
  symlinkSync('loop.log', join(directory, 'loop.log'));
  await t.rejects(collectText(readAll(join(directory, 'loop.log'))), { code: 'ELOOP' });
});

t.test('readLog without follow ignores a rotation that happens after it has started', async (t) => {
  const path = join(t.testdir({ '0.log': entries('a') }), '0.log');
  const reader = readAll(path, {}, true);
  t.equal(String((await reader.next()).value), 'a\n');
  renameSync(path, `${path}.20260101-000000.000`);
  writeFileSync(path, entries('b'));
  t.equal(await collectText(reader), '');
});

/** Follows a log with a manual clock, so that only a filesystem notification or the test can wake the reader. */
function follow(t: Test, path: string, request: Partial<LogRequest> = {}) {
  // This timer keeps the process alive, because neither the directory watch nor the manual clock does.
  const alive = setInterval(() => undefined, 1 << 30);
  t.teardown(() => clearInterval(alive));
  const [clock, stop] = [createManualClock(), new AbortController()];
  const state = { isRunning: true, looks: 0 };
  const running = (): boolean => {
    state.looks++;
    return state.isRunning;
  };
  const reader = readLog({ path, running, clock, signal: stop.signal }, { ...everything, follow: true, ...request });
  return {
    clock,
    stop,
    state,
    next: async (): Promise<string> => String((await reader.next()).value ?? 'the end'),
    waits: () => until(() => clock.pending, { equals: 1 }),
  };
}

const trialWatch = watchDirectory(process.cwd(), () => undefined);
trialWatch.close();
const whereWatchesWork = { skip: !trialWatch.works && 'this user may watch no more directories' };

t.test(
  'readLog with follow wakes up when its own log file changes, but not when another file in the directory does',
  whereWatchesWork,
  async (t) => {
    const directory = t.testdir();
    const path = join(directory, '0.log');
    const { next, waits, state, stop, clock } = follow(t, path);
    const first = next();
    await waits();
    writeFileSync(join(directory, '1.log'), entries('of another container'));
    await clock.advance(499);
    t.equal(state.looks, 1);
    writeFileSync(path, entries('a'));
    t.equal(await first, 'a\n');

    const second = next();
    await waits();
    appendFileSync(path, entries('b'));
    t.equal(await second, 'b\n');

    const last = next();
    await waits();
    stop.abort();
    t.equal(await last, 'the end');
    t.equal(clock.pending, 0);
    t.strictSame(openFilesIn(directory), []);
  },
);

t.test('readLog with follow reads all remaining files in order after it has fallen behind the rotation', async (t) => {
  const directory = t.testdir({ '0.log.20260101-000000.000': entries('a'), '0.log': entries('b') });
  const path = join(directory, '0.log');
  const { next, state, stop } = follow(t, path);
  const rotate = (day: number, text: string): void => {
    renameSync(path, `${path}.2026010${day}-000000.000`);
    writeFileSync(path, entries(text));
  };
  t.strictSame([await next(), await next()], ['a\n', 'b\n']);
  appendFileSync(path, entries('c'));
  rotate(2, 'd');
  rotate(3, 'e');
  t.strictSame([await next(), await next(), await next()], ['c\n', 'd\n', 'e\n']);
  rotate(4, 'f');
  rotate(5, 'g');
  for (const old of closedLogFiles(path).slice(0, -1)) rmSync(old);
  state.isRunning = false;
  t.strictSame(
    [await next(), await next(), await next()],
    [`${mayBeMissing}f\n`, 'g\n', 'the end'],
    'files that come and go unobserved are a possible gap',
  );
  t.strictSame(openFilesIn(directory), []);
  t.strictSame(getEventListeners(stop.signal, 'abort'), []);
});

/**
 * Simulates a slow follower of a log that keeps two files. The follower reads the first line, and continues only after
 * `rotations` rotations. Returns the text that it read and the number of files that it held open.
 */
async function readAfterRotations(t: Test, rotations: number, request: Partial<LogRequest> = {}) {
  const directory = t.testdir({ '0.log': `${time} stdout P start\n` });
  const path = join(directory, '0.log');
  const { next, state } = follow(t, path, request);
  let text = await next();
  for (let count = 1; count <= rotations; count++) {
    renameSync(path, closedLogPath(path, 0));
    writeFileSync(path, entries(String(count)));
    for (const old of closedLogFiles(path).slice(0, -1)) rmSync(old);
    await until(async () => openFilesIn(directory).includes(path));
  }
  const heldFiles = openFilesIn(directory).length;
  state.isRunning = false;
  for (let chunk = await next(); chunk !== 'the end'; chunk = await next()) text += chunk;
  t.strictSame(openFilesIn(directory), []);
  return { text, heldFiles };
}

const onLinux = { skip: process.platform !== 'linux' && 'needs /proc' };

t.test('a slow log follower can still read five files that rotation has already deleted', onLinux, async (t) => {
  t.strictSame(await readAfterRotations(t, 7), { text: 'start1\n2\n3\n4\n5\n6\n7\n', heldFiles: 8 });
});

t.test(
  'a slow log follower gets a notice in place of the lost lines if rotation deletes more than five files that it has not read',
  onLinux,
  async (t) => {
    const lines = ['start', missing.trimEnd(), 3, 4, 5, 6, 7, 8, 9].map((line) => `${time} ${line}\n`);
    t.strictSame(await readAfterRotations(t, 9, { timestamps: true }), { text: lines.join(''), heldFiles: 8 });
  },
);

t.test('a log follower gets the lines that containerd writes to a file after the file was rotated', async (t) => {
  const path = join(t.testdir({ '0.log': entries('a') }), '0.log');
  const { next, waits, stop } = follow(t, path);
  t.equal(await next(), 'a\n');
  renameSync(path, `${path}.20260101-000000.000`);
  writeFileSync(path, '');
  const second = next();
  await waits();
  appendFileSync(`${path}.20260101-000000.000`, entries('b'));
  appendFileSync(path, entries('c'));
  t.strictSame([await second, await next()], ['b\n', 'c\n']);
  stop.abort();
  t.equal(await next(), 'the end');
});

t.test(
  'readLog gives each line one timestamp with nine fractional digits, even if its entries are split across files and streams',
  async (t) => {
    const second = '2026-11-20T23:08:01';
    const directory = t.testdir({
      '0.log.20260101-000000.000': `${second}.5Z stdout P a\n${at(2)} stdout P b\n`,
      '0.log': `${at(3)} stderr F c\n${second}Z stdout F d\n${second}.25+02:00 stdout F e\n`,
    });
    t.equal(
      await collectText(readAll(join(directory, '0.log'), { timestamps: true })),
      `${second}.500000000Z abc\n${second}.000000000Z d\n${second}.250000000+02:00 e\n`,
    );
  },
);

t.test('readLog with follow polls twice a second if the log directory cannot be watched', async (t) => {
  const directory = join(t.testdir(), 'not yet');
  const { next, waits, clock, state } = follow(t, join(directory, '0.log'));
  const first = next();
  await waits();
  mkdirSync(directory);
  writeFileSync(join(directory, '0.log'), entries('a'));
  await clock.advance(500);
  t.equal(await first, 'a\n');
  const last = next();
  await waits();
  state.isRunning = false;
  await clock.advance(500);
  t.equal(await last, 'the end');
});

t.test('the tail of a log that grows while it is read has no more lines than were asked for', async (t) => {
  const { write, source } = bench(t);
  write('one\ntwo\n');
  let text = '';
  for await (const chunk of readLog(
    source(() => true),
    { ...everything, tailLines: 1 },
  )) {
    if (text === '') write('three\n');
    text += chunk.toString();
  }
  t.equal(text, 'two\n');
});

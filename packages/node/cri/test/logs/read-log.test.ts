import { appendFileSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { systemClock } from '@flotilla/base';
import { closedLogFiles, closedLogPath, type LogRequest, parseEntry, readLog } from '@flotilla/cri';
import { until } from '../support/compliance-bench.ts';

const everything: LogRequest = {
  follow: false,
  tailLines: undefined,
  sinceMs: undefined,
  timestamps: false,
  limitBytes: undefined,
};

const time = '2026-11-20T23:08:22.123000000Z';

/** A log that is rotated after every `linesPerFile` writes. */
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

async function textOf(chunks: AsyncIterable<Buffer>): Promise<string> {
  let text = '';
  for await (const chunk of chunks) text += chunk.toString();
  return text;
}

t.test('an entry has a time, a stream, a tag and a text', (t) => {
  const text = Buffer.from('one two');
  const entry = { time, timeMs: Date.parse(time), stream: 'stderr', full: false, text };
  t.same(parseEntry(Buffer.from(`${time} stderr P one two`)), entry);
  t.match(parseEntry(Buffer.from(`${time} stdout F `)), { stream: 'stdout', full: true });
  t.equal(parseEntry(Buffer.from('no entry')), undefined);
  t.end();
});

t.test('a log is read over its closed files, whole or its tail', async (t) => {
  const { write, source, logPath } = bench(t, { linesPerFile: 25 });
  for (let i = 0; i < 60; i++) write(`line ${i}\n`);
  t.ok(readdirSync(join(logPath, '..')).length > 1);
  const read = async (tailLines?: number): Promise<string[]> => {
    const request = { ...everything, tailLines };
    const text = await textOf(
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

t.test('a follower sees what comes, over rotations, until the container ends', async (t) => {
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

t.test('the tail is found from the end, in files larger than a block', async (t) => {
  const { write, source } = bench(t);
  write(Array.from({ length: 5000 }, (_, i) => `line ${i} ${'x'.repeat(30)}\n`).join(''));
  const tail = (tailLines: number) =>
    textOf(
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

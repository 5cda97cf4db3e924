/** Tests `rotateLogs`, which rotates the log files of containers that run on containerd. */
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { createManualClock } from '@flotilla/base';
import { rotateLogs } from '../../dist/containerd/log-rotation.js';
import { directoryWith, readFiles, recordingLogger } from '../support/fixtures.ts';

/**
 * Starts log rotation on a directory with the given files, with a limit of 1,000 bytes per file and three files per
 * log.
 */
function startRotation(t: Test, files: Readonly<Record<string, string>>) {
  const directory = directoryWith(t, files);
  const [clock, stop, { logger, lines }] = [createManualClock(), new AbortController(), recordingLogger()];
  const pathOf = (id: string): string => join(directory, `${id}.log`);
  const runtime = {
    running: ['a'],
    asked: [] as string[],
    checkedAtMs: [] as number[],
    reopen: (id: string) => writeFileSync(pathOf(id), ''),
  };
  const ended = rotateLogs(
    {
      limits: { logMaxBytes: 1000, logMaxFiles: 3 },
      running: () => (runtime.checkedAtMs.push(clock.monotonicMs()), runtime.running),
      logPathOf: async (id) => (runtime.asked.push(id), pathOf(id)),
      reopen: async (id) => runtime.reopen(id),
      clock,
      logger,
    },
    stop.signal,
  );
  t.teardown(() => (stop.abort(), ended));
  return {
    directory,
    clock,
    stop,
    lines,
    runtime,
    write: (id: string, text: string) => appendFileSync(pathOf(id), text),
  };
}

t.test('rotateLogs rotates a log that has reached its size limit, and deletes the oldest rotated files', async (t) => {
  const old = { 'a.log.20250101-000000.000': 'oldest', 'a.log.20250102-000000.000': 'older' };
  const { directory, clock, write, lines } = startRotation(t, {
    ...old,
    'a.log': 'x'.repeat(999),
    'exited.log': 'y'.repeat(1000),
  });
  await clock.advance(0);
  t.equal(readFiles(directory)['a.log']?.length, 999);
  write('a', 'x');
  await clock.advance(50);
  t.strictSame(readFiles(directory), {
    'a.log': '',
    'a.log.20250102-000000.000': 'older',
    'a.log.20260101-000000.050': 'x'.repeat(1000),
    'exited.log': 'y'.repeat(1000),
  });
  t.strictSame(lines, []);
});

t.test(
  'rotateLogs checks logs every second, and every 50 ms while a log grows by more than 1 % of the limit per check',
  async (t) => {
    const { clock, write, runtime, lines } = startRotation(t, {});
    runtime.running = ['a', 'without-file'];
    await clock.advance(0);
    for (const bytes of [10, 11, 10]) {
      write('a', 'x'.repeat(bytes));
      await clock.advance(1000);
    }
    await clock.advance(100);
    t.strictSame([runtime.checkedAtMs, lines], [[0, 1000, 2000, 2050, 3050], []]);
  },
);

t.test("rotateLogs looks up a container's log path only once, and forgets it when the container exits", async (t) => {
  const { clock, runtime } = startRotation(t, {});
  for (const running of [['a', 'b'], ['b'], ['a', 'b']]) {
    runtime.running = running;
    await clock.advance(2000);
  }
  t.strictSame(runtime.asked, ['a', 'b', 'a']);
});

t.test("rotateLogs restores a log's original name if containerd fails to reopen it", async (t) => {
  const { directory, clock, stop, runtime, lines } = startRotation(t, { 'a.log': 'x'.repeat(1000) });
  runtime.reopen = () => {
    if (lines.length > 0) stop.abort();
    throw new Error('not running');
  };
  await clock.advance(1000);
  t.strictSame(Object.keys(readFiles(directory)), ['a.log']);
  t.strictSame(
    lines,
    [['warn', 'failed to rotate a container log', { container: 'a', reason: 'not running' }]],
    'a failure while closing is not logged',
  );
});

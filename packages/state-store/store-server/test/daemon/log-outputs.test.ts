/** Tests where `--log-outputs` and `--log-level` send the log of a store member. */
import { readFileSync } from 'node:fs';
import { createDirectory, createRecordingLogger, describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { openLogOutputs } from '../../dist/daemon/log-outputs.js';

void t.test("a store member uses the usual logger once for all of etcd's names for standard error", async (t) => {
  for (const [outputs, level, expected] of [
    [[], 'info', ['info']],
    [['default', 'stderr', '/dev/stderr', 'systemd/journal'], 'debug', ['debug']],
    [['stdout', 'stderr'], 'panic', ['silent']],
    [['default'], 'fatal', ['silent']],
    [['stdout', '/dev/stdout'], 'info', []],
  ] as const) {
    const levels: unknown[] = [];
    openLogOutputs({ 'log-outputs': outputs, 'log-level': level }, (chosen) => {
      levels.push(chosen);
      return createRecordingLogger();
    }).close();
    t.strictSame(levels, expected);
  }
});

void t.test(
  'a store member appends to its log files until they are closed, and refuses one that it cannot open',
  async (t) => {
    const [root, usual] = [createDirectory(t, { log: 'earlier\n' }), createRecordingLogger()];
    const open = (name: string) =>
      openLogOutputs({ 'log-outputs': ['stderr', `${root}/${name}`], 'log-level': 'error' }, () => usual);
    const { logger, close } = open('log');
    const levels = ['debug', 'info', 'warn', 'error'] as const;
    for (const level of levels) logger.child({ a: 1 }).child({ b: 2 })[level]('hello', { c: 3 });
    t.strictSame(
      usual.take(),
      levels.map((level) => [level, 'hello', { a: 1, b: 2, c: 3 }]),
    );
    close();
    logger.error('too late');
    t.match(readFileSync(`${root}/log`, 'utf8'), /^earlier\n(?=.*store).*hello.*\n$/);
    t.match(await describeFailure(() => open('none/log')), 'INVALID_OPTIONS: --log-outputs: ENOENT');
  },
);

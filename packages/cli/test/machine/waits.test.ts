/** Tests how the commands of a machine use `--timeout` and the reports of long waits. */
import { home } from '../support/home.ts';
import { override } from '@flotilla/base/test/support/bench';
import t from 'tap';

const { leave, withService } = await import('../../dist/machine/machine.js');

const stateDir = `${home}/nowhere`;

function createRecordingContext() {
  const calls: string[] = [];
  const waits = {
    startTimeout: (timeoutMs: number) => calls.push(`start ${timeoutMs}`),
    cancelTimeout: () => calls.push('cancel'),
    printWith: (print: (line: string) => void) => print('still waiting'),
  };
  const screen = { write: (text: string) => calls.push(text.replace(/^ *[\d.]+ s/, 'TIME')) };
  return { calls, program: { screen, waits, env: {}, signal: new AbortController().signal } as never };
}

void t.test('withService reports waits as progress, and cancels --timeout only after a success', async (t) => {
  const [passing, failing] = [createRecordingContext(), createRecordingContext()];
  await withService({ stateDir, foreground: true }, passing.program, async () => ['done']);
  t.strictSame(passing.calls, ['TIME  still waiting\n', 'done\n', 'cancel']);
  const fail = () => Promise.reject(new Error('failed'));
  await t.rejects(withService({ stateDir, foreground: true }, failing.program, fail), { message: 'failed' });
  t.strictSame(failing.calls, ['TIME  still waiting\n']);
});

void t.test('leave --timeout limits the drain, unless it is 0 or --force skips the drain', async (t) => {
  // As an ordinary user, the command fails before it looks at the machine.
  override(t, process, 'getuid', () => 1000);
  for (const [flags, expected] of [
    [{ timeout: 5000 }, ['start 5000']],
    [{ timeout: 5000, force: true }, []],
    [{ timeout: 0 }, []],
    [{}, []],
  ] as const) {
    const { calls, program } = createRecordingContext();
    await t.rejects(leave({ stateDir, ...flags }, program), { message: /needs (root|Linux)/ });
    t.strictSame(calls, [...expected], JSON.stringify(flags));
  }
});

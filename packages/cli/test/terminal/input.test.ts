/**
 * Tests how commands interact with the user: confirmation prompts, passphrases, Ctrl-C, the wait for stopping pods, and
 * the formatting of output.
 */
import { type Options, withStreams } from '../support/flotilla.ts';
import { EventEmitter, once } from 'node:events';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { OperatingError, createManualClock, sizeText } from '@flotilla/base';
import { Command } from 'commander';
import { override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { home, write } from '../support/home.ts';

const { askYesOrNo } = await import('../../dist/terminal/ask.js');
const { failureText } = await import('../../dist/terminal/failure-text.js');
const { createInterrupts } = await import('../../dist/terminal/interrupts.js');
const { readPassphrase } = await import('../../dist/terminal/passphrase.js');
const { createPodWait, withPodTimeout } = await import('../../dist/terminal/pod-wait.js');
const { createStreamScreen } = await import('../../dist/terminal/screen.js');
const { timeText } = await import('../../dist/terminal/units.js');

async function ask<T>(options: Options, use: () => Promise<T>): Promise<readonly [T, string]> {
  const output = { stderr: '' };
  return [await withStreams(output, options, use), output.stderr];
}

void t.test('askYesOrNo returns true only for the answers y and yes', async (t) => {
  const answers = { 'y\n': true, ' YES \n': true, '\n': false, 'no way\n': false, 'yesterday\n': false, '': false };
  for (const [typed, isYes] of Object.entries(answers))
    t.strictSame(await ask({ typed }, () => askYesOrNo('Sure?')), [isYes, 'Sure?\n[y/N] '], typed);
});

void t.test(
  'readPassphrase takes the first line of a file or a pipe, and on a terminal asks twice for a new passphrase, without echo',
  async (t) => {
    const read = (options: Options, isNew = true, file?: string) => ask(options, () => readPassphrase({ file, isNew }));
    t.strictSame(await read({}, true, write('phrase', 'a b\r\nmore')), ['a b', '']);
    t.strictSame(await read({}, true, write('phrase', 'a b\nmore')), ['a b', '']);
    t.strictSame(await read({ piped: 'one\ntwo\n' }), ['one', '']);
    t.strictSame(await read({ typed: 'one\n' }, false), ['one', 'Passphrase: \n']);
    t.strictSame(await read({ typed: 'one\none\n' }), ['one', 'Passphrase: \nPassphrase again: \n']);
    await t.rejects(read({ typed: 'one\ntwo\n' }), { code: 'NO_PASSPHRASE', message: /two passphrases differ/ });
    for (const options of [{ typed: '\nlater\n' }, { piped: '' }])
      await t.rejects(read(options), { code: 'NO_PASSPHRASE', message: /is needed/ });
    await t.rejects(read({}, true, 'absent'), {
      code: 'NO_PASSPHRASE',
      message: /can't be read: ENOENT/,
      cause: { code: 'ENOENT' },
    });
  },
);

void t.test(
  'a repeated Ctrl-C is ignored for 500 ms, and after that either exits flotilla or, if the command is stopping pods, kills those pods',
  async (t) => {
    /**
     * Each case lists three things: whether the command handles the second Ctrl-C itself, the signals to send (each as
     * `PAUSE_MS SIGNAL`), and the expected state after each signal.
     */
    const cases = [
      [false, ['0 SIGTERM', '500 SIGINT', '1 SIGTERM'], ['asked', 'asked', 'exited']],
      [
        true,
        ['0 SIGINT', '501 SIGTERM', '0 SIGHUP', '0 SIGINT', '500 SIGINT', '1 SIGINT'],
        ['asked', 'asked', 'asked', 'killed', 'killed', 'exited'],
      ],
      [true, ['0 SIGTERM'], ['asked']],
    ] as const;
    for (const [isClaimed, steps, expected] of cases) {
      const clock = createManualClock();
      let hasExited = false;
      const interrupts = createInterrupts({ clock, exit: () => (hasExited = true) });
      const second = isClaimed ? interrupts.claimSecondInterrupt() : undefined;
      t.equal(interrupts.isStoppingPods(), false);
      const seen = [];
      for (const [pauseMs, name] of steps.map((step) => step.split(' '))) {
        await Promise.resolve(clock.advance(Number(pauseMs)));
        interrupts.onSignal(name as NodeJS.Signals);
        seen.push(hasExited ? 'exited' : second?.aborted ? 'killed' : interrupts.signal.aborted && 'asked');
      }
      t.strictSame([seen, interrupts.isStoppingPods()], [expected, isClaimed]);
    }
  },
);

void t.test('--timeout accepts a duration, or a bare number of seconds as docker stop does', async (t) => {
  const parse = (text: string) => withPodTimeout(new Command()).parse(['--timeout', text], { from: 'user' }).opts();
  t.strictSame(
    ['0', '15', '2m', '1m30s'].map(parse),
    [0, 15_000, 120_000, 90_000].map((timeout) => ({ timeout })),
  );
});

void t.test(
  'createPodWait kills stopping pods on a second Ctrl-C or when --timeout expires, but not on the first Ctrl-C',
  async (t) => {
    const [first, second] = [new AbortController(), new AbortController()];
    const said: string[] = [];
    const wait = (timeout: number | undefined, isTerminal = false) =>
      createPodWait(
        { timeout },
        {
          screen: { isTerminal, write: (text: string) => said.push(text) } as never,
          signal: first.signal,
          claimSecondInterrupt: () => second.signal,
        },
      );
    const patient = wait(undefined, true);
    first.abort();
    t.strictSame(
      [patient.kill.aborted, patient.killHint, said],
      [false, 'press Ctrl-C twice to kill them now', ['still stopping; press Ctrl-C again to kill the pods\n']],
    );
    const limited = wait(1);
    t.strictSame([wait(0).kill.aborted, limited.kill.aborted, limited.killHint], [true, false, undefined]);
    // The timer of `--timeout` does not keep the process alive, so this test needs a timer that does.
    const keepAlive = setInterval(() => undefined, 1_000);
    await once(limited.kill, 'abort');
    clearInterval(keepAlive);
    t.equal(patient.kill.aborted, false);
    second.abort();
    t.equal(patient.kill.aborted, true);
  },
);

void t.test(
  'a Screen filters control characters in write but not in writeRaw, and assumes 80x24 if the terminal reports no size',
  async (t) => {
    const [written, copied]: [string[], string[]] = [[], []];
    const stream = Object.assign(new EventEmitter(), {
      isTTY: true,
      rows: 0,
      columns: 0,
      write: (text: string) => written.push(text),
    });
    const screen = createStreamScreen(stream as never, (text) => copied.push(text));
    screen.write('\x1b[31ma\tb\x07\n');
    screen.writeRaw('\x1b[31m');
    t.strictSame(
      [written, copied],
      [
        ['a\tb \n', '\x1b[31m'],
        ['a\tb \n', '\x1b[31m'],
      ],
    );
    t.strictSame([screen.isTerminal, screen.rows, screen.columns], [true, 24, 80]);
    Object.assign(stream, { rows: 50, columns: 132 });
    t.strictSame([screen.rows, screen.columns], [50, 132]);
  },
);

void t.test(
  'failureText calls an error a bug in Flotilla only if it is not an operating error or an API error',
  async (t) => {
    t.equal(failureText(new OperatingError('NOT_UP', 'not\x07up')), 'not up');
    t.equal(failureText(Object.assign(new Error('refused'), { name: 'ApiError' })), 'refused');
    t.match(
      failureText('thrown'),
      new RegExp(`^thrown\\. This is a bug in Flotilla; .* ${home}/flotilla-bug-\\w+/error\\.txt$`),
    );
    override(t, process.env, 'TMPDIR', `${home}/absent`);
    t.match(
      failureText(new TypeError('odd')),
      /^odd\. This is a bug in Flotilla; the details could not be saved \(ENOENT/,
    );
  },
);

void t.test('sizeText formats sizes in powers of 1000, and timeText formats times in whole seconds', async (t) => {
  t.strictSame([0, 9, 10, 999, 1000, 9540, 9960, 21_400, 1e6, 1.25e9, 3e12, 4e15].map(sizeText), [
    '0 B',
    '9 B',
    '10 B',
    '999 B',
    '1.0 kB',
    '9.5 kB',
    '10 kB',
    '21 kB',
    '1.0 MB',
    '1.3 GB',
    '3.0 TB',
    '4000 TB',
  ]);
  t.equal(timeText(1_999), '1970-01-01T00:00:01Z');
});

void t.test(
  'while signals are forwarded, they do not interrupt the command, and a repeat within 500 ms is dropped',
  async (t) => {
    const [clock, received] = [createManualClock(), [] as string[]];
    const interrupts = createInterrupts({ clock, exit: () => t.fail('exited') });
    const release = interrupts.forwardSignals((name) => received.push(`${name} ${clock.monotonicMs()}`));
    for (const pauseMs of [100, 500, 1]) {
      await clock.advance(pauseMs);
      interrupts.onSignal('SIGINT');
    }
    interrupts.onSignal('SIGTERM');
    t.strictSame([received, interrupts.signal.aborted], [['SIGINT 100', 'SIGINT 601', 'SIGTERM 601'], false]);
    release();
    interrupts.onSignal('SIGINT');
    t.ok(interrupts.signal.aborted);
  },
);

void t.test(
  "failureText names the owner of a path that is denied, and suggests chown only for root's files at home",
  async (t) => {
    const [file, { statSync }] = [write('denied'), fs];
    let uid = 0;
    t.teardown(syncBuiltinESMExports);
    override(t, process, 'getuid', () => 1000);
    override(t, fs, 'statSync', (path: string, options?: object) =>
      [file, '/'].includes(path) ? { uid } : statSync(path, options),
    );
    syncBuiltinESMExports();
    for (const [owner, path, addition] of [
      [1000, file, ''],
      [7, `${file}/new/deeper`, `; ${file} belongs to user 7`],
      [0, '/', '; / belongs to root'],
      [
        0,
        file,
        `; ${file} belongs to root, perhaps after a command with sudo: \`sudo chown $USER ${file}\` gives it back`,
      ],
    ] as const) {
      uid = owner;
      const message = `EACCES: permission denied, open '${path}'`;
      t.equal(failureText(Object.assign(new Error(message), { syscall: 'open' })), message + addition);
    }
  },
);

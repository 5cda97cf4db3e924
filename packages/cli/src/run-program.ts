/** Runs a command that people typed: gives it the terminal, ends it on a signal, and turns errors into one sentence. */
import { OperatingError, codeOf, systemClock } from '@flotilla/base';
import { CommanderError } from 'commander';
import { failureText } from './terminal/failure-text.ts';
import type { Screen } from './terminal/screen.ts';
import { printableLines } from './terminal/text-table.ts';
import { isForKubectl, kubectlHint, kubectlOnlyVerbs, withKubectlSyntax } from './kubectl-hint.ts';
import { createProgram } from './program.ts';
import { tellParent } from './local-cluster/detached.ts';

/** A second signal within this time is the same request, milliseconds. */
const debounceMs = 500;

/** When one of these is cut short, that must not look like a success. */
const mustFinish = ['chaos', 'image', 'volume', 'compose', 'clusters'];

/** Commands of minikube, kind and k3d → ours. By spelling alone, `stop` would lead to `top`. */
const counterparts = new Map([
  ['start', '`flotilla up --detach`'],
  ['stop', '`flotilla down`'],
  ['service', '`flotilla url NAME`'],
  ['tunnel', '`flotilla url NAME`: load balancers answer without a tunnel'],
  ['profile', '`flotilla list`'],
  ['load', '`flotilla image load`'],
]);

/** @returns the exit code */
export async function runProgram(argv: readonly string[]): Promise<number> {
  const interrupts = handleSignals();
  process.on('uncaughtException', (error) => {
    process.stderr.write(`flotilla: ${failureText(error)}\n`);
    process.exit(1);
  });
  const program = createProgram({ screen: ownScreen(interrupts.isStoppingPods), env: process.env, ...interrupts });
  program.exitOverride();
  for (const command of program.commands) command.exitOverride();
  const args = argv.slice(2);
  try {
    if (kubectlOnlyVerbs.includes(args[0] ?? ''))
      throw new OperatingError('INVALID_OPTIONS', kubectlHint(args, process.env));
    const counterpart = counterparts.get(args[0] ?? '');
    if (counterpart) throw new OperatingError('INVALID_OPTIONS', `there is no command ${args[0]}; use ${counterpart}`);
    await program.parseAsync(withKubectlSyntax(args), { from: 'user' });
    return 0;
  } catch (error) {
    // Commander has already printed the error; asking for help is no error.
    if (error instanceof CommanderError) {
      if (isForKubectl(args, error)) process.stderr.write(`flotilla: ${kubectlHint(args, process.env)}\n`);
      return error.exitCode;
    }
    // An interrupted `init` or `join` says what it has undone, and a build where it was.
    if (interrupts.signal.aborted && !['SET_UP_FAILED', 'BUILD_FAILED'].includes(codeOf(error) ?? ''))
      return mustFinish.includes(argv[2] ?? '') ? 130 : 0;
    const message = failureText(error);
    process.stderr.write(`flotilla: ${message}\n`);
    await tellParent({ type: 'failed', message });
    return 1;
  }
}

/** The first signal asks the command to end. A second one ends the process, unless the command has claimed it. */
function handleSignals() {
  const [first, second] = [new AbortController(), new AbortController()];
  let isSecondClaimed = false;
  let askedMs = 0;
  const onSignal = (name: NodeJS.Signals): void => {
    // One Ctrl-C can arrive twice, from the terminal and from npm or make.
    if (first.signal.aborted && systemClock.monotonicMs() - askedMs <= debounceMs) return;
    // Service managers, terminals that close and another `flotilla down` repeat their signals. That must not kill pods.
    if (first.signal.aborted && isSecondClaimed && name !== 'SIGINT') return;
    askedMs = systemClock.monotonicMs();
    if (!first.signal.aborted) first.abort();
    else if (isSecondClaimed && !second.signal.aborted) second.abort();
    // The components of `up` then notice that the supervisor is gone, and end.
    else process.exit(130);
  };
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, onSignal);
  return {
    signal: first.signal,
    claimSecondInterrupt(): AbortSignal {
      isSecondClaimed = true;
      return second.signal;
    },
    isStoppingPods: (): boolean => isSecondClaimed && first.signal.aborted,
  };
}

function ownScreen(isStoppingPods: () => boolean): Screen {
  process.stdout.on('error', (error) => {
    // The terminal was closed, or Ctrl-C has also ended the `tee` behind a pipe. The pods still get their time.
    if (isStoppingPods()) return;
    // The reader of the output has left: `flotilla get pods | head -1`.
    if (codeOf(error) !== 'EPIPE') throw error;
    process.exit(0);
  });
  const writeRaw = (text: string): void => {
    process.stdout.write(text);
    void tellParent({ type: 'output', text });
  };
  return {
    isTerminal: process.stdout.isTTY,
    // A terminal without a known size reports 0.
    get rows() {
      return process.stdout.rows || 24;
    },
    get columns() {
      return process.stdout.columns || 80;
    },
    write: (text) => writeRaw(printableLines(text)),
    writeRaw,
  };
}

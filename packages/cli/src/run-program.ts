/** Runs a command that people typed: gives it the terminal, ends it on a signal, and turns errors into one sentence. */
import { once } from 'node:events';
import { OperatingError, errorCodeOf, systemClock, unlessAborted } from '@flotilla/base';
import { CommanderError } from 'commander';
import { isForKubectl, kubectlHint, kubectlOnlyVerbs, withKubectlSyntax } from './kubectl-hint.ts';
import { restartInClusterEnvironment } from './local-cluster/clean-restart.ts';
import { tellParent } from './local-cluster/detached.ts';
import { createProgram } from './program.ts';
import type { ProgramContext } from './terminal/context.ts';
import { failureText } from './terminal/failure-text.ts';
import { createInterrupts } from './terminal/interrupts.ts';
import { type Screen, createStreamScreen } from './terminal/screen.ts';
import { createCommandWaits } from './terminal/waits.ts';
import { requestCommands } from './timeout-flag.ts';

/** When one of these is cut short, that must not look like a success. */
const mustFinish = ['chaos', 'image', 'volume', 'compose', 'clusters', 'status'];

/** Commands of minikube, kind and k3d → ours. By spelling alone, `stop` would lead to `top`. */
const counterparts = new Map([
  ['start', '`flotilla up --detach`'],
  ['stop', '`flotilla down`'],
  ['service', '`flotilla url NAME`'],
  ['tunnel', '`flotilla url NAME`: load balancers answer without a tunnel'],
  ['profile', '`flotilla list`'],
  ['load', '`flotilla image load`'],
  ['build', '`flotilla image build` or `flotilla compose build`'],
]);

/** Runs the command with this process's streams, environment and signals. @returns the exit code */
export async function runProgram(argv: readonly string[]): Promise<number> {
  const restartedCode = await restartInClusterEnvironment(argv.slice(2));
  if (restartedCode !== undefined) return restartedCode;
  const { onSignal, isStoppingPods, ...interrupts } = createInterrupts({
    clock: systemClock,
    exit: () => process.exit(130),
  });
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, onSignal);
  process.on('uncaughtException', (error) => {
    process.stderr.write(`flotilla: ${failureText(error)}\n`);
    process.exit(1);
  });
  // These commands pass the user's variables on to services and builds, so they keep the one that is removed next.
  const env = ['compose', 'image'].includes(argv[2] ?? '') ? { ...process.env } : process.env;
  // It is meant for the user's own programs. Here it would switch off the check of the API server's certificate.
  delete process.env['NODE_TLS_REJECT_UNAUTHORIZED'];
  const code = await runCommand(argv.slice(2), { screen: ownScreen(isStoppingPods), env, ...interrupts });
  if (interrupts.signal.aborted) return code;
  // The process exits next, which would drop the output that a slow reader has not taken yet, such as the end of an archive.
  const flushed = Promise.all([process.stdout, process.stderr].map(untilFlushed)).then(() => code);
  return Promise.race([flushed, once(interrupts.signal, 'abort').then(() => 130)]);
}

function untilFlushed(stream: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => (stream.writableLength === 0 ? resolve() : stream.write('', () => resolve())));
}

/** Writes errors to standard error. @param args the words after `flotilla`. @returns the exit code */
export async function runCommand(args: readonly string[], context: ProgramContext): Promise<number> {
  const { env, signal } = context;
  const [word = ''] = args;
  const waits = createCommandWaits(systemClock);
  const { timedOut } = waits;
  const limited = {
    ...context,
    signal: AbortSignal.any([signal, timedOut]),
    waits: word === 'status' ? undefined : waits,
  };
  const program = createProgram(limited, waits.startTimeout);
  const sendsRequests = requestCommands.includes(word) && args[1] !== 'agent';
  const hide = sendsRequests ? waits.show(() => 'the cluster has not answered all requests') : undefined;
  try {
    if (kubectlOnlyVerbs.includes(word)) throw new OperatingError('INVALID_OPTIONS', kubectlHint(args, env));
    const counterpart = counterparts.get(word);
    if (counterpart) throw new OperatingError('INVALID_OPTIONS', `there is no command ${word}; use ${counterpart}`);
    await unlessAborted(
      program.parseAsync(withKubectlSyntax(args), { from: 'user' }),
      sendsRequests ? timedOut : undefined,
    );
    timedOut.throwIfAborted();
    return 0;
  } catch (thrown) {
    // A command that is cut short fails in many ways. Only `init` and `join` have more to say: what they have undone.
    const error: unknown = timedOut.aborted && errorCodeOf(thrown) !== 'SET_UP_FAILED' ? timedOut.reason : thrown;
    // Commander has already printed the error; asking for help is no error.
    if (error instanceof CommanderError) {
      if (isForKubectl(args, error)) process.stderr.write(`flotilla: ${kubectlHint(args, env)}\n`);
      return error.exitCode;
    }
    // An interrupted `init` or `join` says what it has undone, and a build where it was.
    if (signal.aborted && !['SET_UP_FAILED', 'BUILD_FAILED'].includes(errorCodeOf(error) ?? ''))
      return mustFinish.includes(word) ? 130 : 0;
    const message = failureText(error);
    process.stderr.write(`flotilla: ${message}\n`);
    await tellParent({ type: 'failed', message });
    return 1;
  } finally {
    hide?.();
    waits.cancelTimeout();
  }
}

function ownScreen(isStoppingPods: () => boolean): Screen {
  process.stdout.on('error', (error) => {
    // The terminal was closed, or Ctrl-C has also ended the `tee` behind a pipe. The pods still get their time.
    if (isStoppingPods()) return;
    // The reader of the output has left: `flotilla get pods | head -1`.
    if (errorCodeOf(error) !== 'EPIPE') throw error;
    process.exit(0);
  });
  return createStreamScreen(process.stdout, (text) => void tellParent({ type: 'output', text }));
}

/**
 * Runs an interactive `flotilla` command: connects it to the terminal, aborts it on a signal, and prints errors as
 * short messages without stack traces.
 */
import { once } from 'node:events';
import { errorCodeOf, systemClock, unlessAborted, yieldToEventLoop } from '@flotilla/base';
import { type Command, CommanderError } from 'commander';
import { type CommandRow, propertiesOf } from './command-row.ts';
import { findCommand } from './command-table.ts';
import { createProgram } from './program.ts';
import type { ProgramContext } from './terminal/context.ts';
import { failureText } from './terminal/failure-text.ts';
import { createInterrupts } from './terminal/interrupts.ts';
import { type Screen, createStreamScreen } from './terminal/screen.ts';
import { createCommandWaits } from './terminal/waits.ts';
import { tellParent } from './terminal/parent.ts';

/** Runs a command with this process's streams, environment and signals, and returns the exit code. */
export async function runProgram(args: readonly string[]): Promise<number> {
  const { onSignal, isStoppingPods, ...interrupts } = createInterrupts({
    clock: systemClock,
    exit: () => process.exit(130),
  });
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, onSignal);
  process.on('uncaughtException', (error) => {
    process.stderr.write(`flotilla: ${failureText(error)}\n`);
    process.exit(1);
  });
  // Such a command gets a copy of the environment that still has the variable that is deleted below.
  const env = findCommand(args[0])?.passesEnvironment ? { ...process.env } : process.env;
  // The user may have set this variable for other programs. In this process it would disable verification of the API
  // server's certificate.
  delete process.env['NODE_TLS_REJECT_UNAUTHORIZED'];
  const code = await runCommand(args, { screen: ownScreen(isStoppingPods), env, ...interrupts });
  if (interrupts.signal.aborted) return code;
  // Flush the output before the process exits. Otherwise, output that a slow reader has not consumed yet, such as the
  // end of an archive, would be lost.
  const flushed = Promise.all([process.stdout, process.stderr].map(untilFlushed)).then(() => code);
  return Promise.race([flushed, once(interrupts.signal, 'abort').then(() => 130)]);
}

async function untilFlushed(stream: NodeJS.WriteStream): Promise<void> {
  if (stream.writableLength > 0) await new Promise((resolve) => void stream.write('', resolve));
  // A write that has failed, as on a full disk, emits its error in a later tick.
  await yieldToEventLoop();
}

/**
 * Parses and runs a command, prints any error to standard error, and returns the exit code.
 * @param args the arguments after `flotilla`
 */
export async function runCommand(args: readonly string[], context: ProgramContext): Promise<number> {
  const { env, signal } = context;
  const row = findCommand(args[0]);
  const waits = createCommandWaits(systemClock);
  const { timedOut } = waits;
  const limited = {
    ...context,
    signal: AbortSignal.any([signal, timedOut]),
    waits: row?.hidesWaits ? undefined : waits,
  };
  const program = await createProgram(limited, {
    rows: row && !row.inspectsCommands ? [row] : undefined,
    startTimeout: waits.startTimeout,
  });
  const command = program.commands.find((one) => one.name() === row?.name);
  const sendsRequests = row !== undefined && propertiesOf(row, args[1]).timeout === 'abandon';
  const hide = sendsRequests ? waits.show(() => 'the cluster has not answered all requests') : undefined;
  try {
    if (!row) (await import('./kubectl-hint.ts')).refuseForeignCommand(args, env);
    const words = row && command ? [row.name, ...(await rewriteArguments(row, command, args.slice(1)))] : args;
    // `logs` has no --timeout, but like kubectl's other verbs it has nothing to clean up.
    const isAbandonable = sendsRequests || row?.isKubectlVerb === true;
    await unlessAborted(program.parseAsync(words, { from: 'user' }), isAbandonable ? limited.signal : undefined);
    timedOut.throwIfAborted();
    return 0;
  } catch (thrown) {
    // After a timeout, report the timeout instead of whichever error it caused. The exception is `SET_UP_FAILED` from
    // `init` and `join`, whose message lists what was rolled back.
    const error: unknown = timedOut.aborted && errorCodeOf(thrown) !== 'SET_UP_FAILED' ? timedOut.reason : thrown;
    // Commander has already printed its error message. It also throws after `--help`, with exit code 0.
    if (error instanceof CommanderError) {
      if (error.exitCode === 0) return 0;
      const { isForKubectl, kubectlHint } = await import('./kubectl-hint.ts');
      if (isForKubectl(args, error)) process.stderr.write(`flotilla: ${kubectlHint(args, env)}\n`);
      return error.exitCode;
    }
    // After Ctrl-C, exit without an error message. The exceptions are `init` and `join`, which report what they rolled
    // back, and a build, which reports the step that it had reached.
    if (signal.aborted && !['SET_UP_FAILED', 'BUILD_FAILED'].includes(errorCodeOf(error) ?? ''))
      return row?.runsUntilStopped?.(command?.opts() ?? {}) ? 0 : 130;
    const message = failureText(error);
    process.stderr.write(`flotilla: ${message}\n`);
    await tellParent({ type: 'failed', message });
    return signal.aborted ? (row?.interruptedExitCode ?? 1) : 1;
  } finally {
    hide?.();
    waits.cancelTimeout();
  }
}

async function rewriteArguments(
  row: CommandRow,
  command: Command,
  args: readonly string[],
): Promise<readonly string[]> {
  // kubectl reads `-n=shop` as `-n shop`, but commander would treat the `=` as part of the value.
  if (row.isKubectlVerb) return args.map((arg) => arg.replace(/^(-[cflno])=(?=.)/, '$1'));
  return (await row.rewriteArguments?.(command, args)) ?? args;
}

function ownScreen(isStoppingPods: () => boolean): Screen {
  process.stdout.on('error', (error) => {
    // Ignore output errors while pods are stopping, so that the pods still get their grace period. Such errors occur if
    // the terminal was closed, or if Ctrl-C also ended a piped `tee`.
    if (isStoppingPods()) return;
    // EPIPE means that the reader closed the pipe, as in `flotilla get pods | head -1`, so exit quietly.
    if (errorCodeOf(error) !== 'EPIPE') throw error;
    process.exit(0);
  });
  return createStreamScreen(process.stdout, (text) => void tellParent({ type: 'output', text }));
}

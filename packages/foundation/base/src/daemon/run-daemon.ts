/**
 * Runs a daemon in the current process. The daemon is started, its readiness is reported to the supervisor or to
 * systemd, and it is closed on SIGTERM, on SIGINT, or when the supervisor exits.
 */
import { OperatingError, errorMessageOf } from '../errors.ts';
import { createLogger } from '../observability/logging.ts';
import { describeOptions } from '../config/options.ts';
import { isRecord } from '../is-record.ts';
import { within } from '../async/retry.ts';
import { sleep, systemClock } from '../time/clock.ts';
import { runProgram } from '../child-process/index.ts';
import { saveCodeCache } from '../program/bundle.ts';
import { type DaemonInput, type Daemon, type StartedDaemon, startDaemon } from './daemon.ts';
import { acceptFromSupervisor } from './hand-over.ts';
import { optionsFlag, tellSupervisor } from './supervised-process.ts';
import { optimizeLateIfAsked } from './v8-flags.ts';

/**
 * How long a daemon may take to close. After that the process exits anyway, because there may be no supervisor to kill
 * it.
 */
const closeDeadlineMs = 5000;

/** Returns the `main` of a daemon's program. */
export function daemonMain(
  name: string,
  daemon: Daemon,
): (argv: readonly string[], summary?: string) => Promise<number> {
  return (argv, summary) => {
    if (!wantsHelp(argv)) return runDaemon(name, daemon, argv);
    const title = summary === undefined ? `Usage: flotilla ${name} [flags]` : `flotilla ${name}: ${summary}`;
    process.stdout.write(`${title}\n\n${describeOptions(daemon.flags, daemon.envPrefix)}`);
    return Promise.resolve(0);
  };
}

export const wantsHelp = (argv: readonly string[]): boolean => argv.includes('--help') || argv.includes('-h');

/**
 * Starts a daemon, runs it until it fails or is asked to stop, and closes it.
 * @returns the exit code for the process
 */
export async function runDaemon(name: string, daemon: Daemon, argv: readonly string[]): Promise<number> {
  if (daemon.version !== undefined && argv.some((word) => /^--?version(=true)?$/.test(word))) {
    process.stdout.write(`${daemon.version}\n`);
    return 0;
  }
  const dismissed = untilDismissed();
  const stopRequested = Promise.race([untilSignaled(), dismissed]);
  let running: StartedDaemon;
  try {
    const starting = startDaemon(daemon, inputOf(argv), {
      env: process.env,
      clock: systemClock,
      logger: (level = 'info') => createLogger({ component: name, level }),
      setDemand: (demand) => void tellSupervisor({ type: 'demand', ...demand }),
    });
    // Starting can block on other processes, as when a store member waits for its peers. The race lets a stop request
    // end that wait.
    const started = await Promise.race([starting, stopRequested.then(() => sleep(systemClock, closeDeadlineMs))]);
    if (!started) return 0;
    running = started;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    process.stderr.write(`flotilla ${name}: ${error.message}\n`);
    await tellSupervisor({ type: 'failed', message: error.message });
    return 1;
  }
  const stopped = Promise.race([stopRequested, running.stopped.then(() => undefined, errorMessageOf)]);
  const failure = await serve(daemon, running, stopped);
  if (failure !== undefined) {
    process.stderr.write(`flotilla ${name}: stopped by a failure: ${failure}\n`);
    await tellSupervisor({ type: 'failed', message: failure });
  }
  if (failure === undefined) await Promise.race([running.prepareToClose?.(), dismissed]);
  const deadlineMs = closeDeadlineMs + (running.shutdownMs ?? 0);
  const closed = await within(
    running.close().then(() => true),
    { clock: systemClock, timeoutMs: deadlineMs },
  );
  if (!closed) process.stderr.write(`flotilla ${name}: not closed after ${deadlineMs} ms; exiting anyway\n`);
  return failure === undefined && closed ? 0 : 1;
}

/**
 * Splits a daemon's arguments into the options that the supervisor passes as JSON in the first argument, and the
 * remaining flags.
 * @throws OperatingError `INVALID_OPTIONS` if those options are not a JSON object
 */
function inputOf(argv: readonly string[]): DaemonInput {
  const [first = '', ...flags] = argv;
  if (!first.startsWith(optionsFlag)) return { argv };
  try {
    const options: unknown = JSON.parse(first.slice(optionsFlag.length));
    if (!isRecord(options)) throw new Error('not an object');
    return { options, argv: flags };
  } catch (cause) {
    throw new OperatingError('INVALID_OPTIONS', `${optionsFlag}: ${errorMessageOf(cause)}`, { cause });
  }
}

/**
 * Notifies the supervisor when the daemon is ready, then waits until the daemon has stopped. Returns the error message
 * if the daemon failed, and undefined otherwise.
 */
async function serve(
  { tuneProcess }: Daemon,
  { ready, accept }: StartedDaemon,
  stopped: Promise<string | undefined>,
): Promise<string | undefined> {
  const failedEarly = Promise.resolve(ready).then(() => undefined, errorMessageOf);
  const isReady = failedEarly.then((failure) => failure === undefined);
  if (await Promise.race([isReady, stopped.then(() => false)])) {
    if (accept) acceptFromSupervisor(accept);
    await tellSupervisor({ type: 'ready' });
    await Promise.race([notifySystemd(), stopped]);
    saveCodeCache();
    tuneProcess?.();
    optimizeLateIfAsked();
    return await stopped;
  }
  // The daemon never became ready. Wait briefly for `stopped`, because its error is more informative than the readiness
  // error.
  const limit = { clock: systemClock, timeoutMs: closeDeadlineMs };
  const outcome = await within(
    stopped.then((failure) => ({ failure })),
    limit,
  );
  return outcome ? outcome.failure : await failedEarly;
}

/**
 * Sends `READY=1` if this process is the service of a unit with `Type=notify`. Node.js has no Unix datagram sockets, so
 * `systemd-notify` sends the message, and the unit needs `NotifyAccess=all` to accept it from that child process.
 */
async function notifySystemd(): Promise<void> {
  if (process.send || (process.env['NOTIFY_SOCKET'] ?? '') === '') return;
  const failure = await runProgram(['systemd-notify', '--ready']).then(
    ({ code, stderr }) => (code === 0 ? undefined : stderr.trim()),
    errorMessageOf,
  );
  if (failure === undefined) return;
  process.stderr.write(
    `flotilla: systemd-notify failed (${failure}); if the unit does not become active, set Type=exec\n`,
  );
}

function untilSignaled(): Promise<undefined> {
  return new Promise((resolve) => {
    const stop = (): void => resolve(undefined);
    process.on('SIGTERM', stop);
    process.on('SIGINT', stop);
  });
}

/**
 * Resolves when the supervisor sends `close`, which means that it will soon kill this process, or when the supervisor
 * has exited.
 */
function untilDismissed(): Promise<undefined> {
  return new Promise((resolve) => {
    const stop = (): void => resolve(undefined);
    process.on('message', (value) => {
      if (isRecord(value) && value['type'] === 'close') stop();
    });
    // Only a supervised process has an IPC channel. A disconnect means that the supervisor has exited.
    process.once('disconnect', stop);
    // The supervisor may have exited before the listener was added, and Node does not emit `disconnect` again.
    if (process.send && !process.connected) stop();
  });
}

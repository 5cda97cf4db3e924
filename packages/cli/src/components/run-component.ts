/**
 * Runs a component's process: starts the component, reports that it is ready, and closes it on SIGTERM, on SIGINT, or
 * when the supervisor is gone.
 */
import {
  type LogLevel,
  type Logger,
  createLogger,
  describeOptions,
  messageOf,
  OperatingError,
  sleep,
  systemClock,
} from '@flotilla/base';
import { keepCompiledCode } from '../kept-code.ts';
import { tellSupervisor } from '../supervisor/child-messages.ts';
import { type ComponentName, type Started, componentSummaries } from './component.ts';
import { loadComponent } from './load-component.ts';

/** The process exits after this time even if the component has not closed: there may be no supervisor to kill it. */
const closeDeadlineMs = 5000;

/** @returns the exit code */
export async function runComponent(name: ComponentName, argv: readonly string[]): Promise<number> {
  const component = await loadComponent(name);
  if (argv.includes('--help') || argv.includes('-h')) {
    process.stdout.write(`flotilla ${name}: ${componentSummaries[name]}\n\n`);
    process.stdout.write(describeOptions(component.options, component.envPrefix));
    return 0;
  }
  const command = component.commands?.[argv[0] ?? ''];
  if (command) {
    const logger = (level: LogLevel): Logger => createLogger({ component: name, level });
    process.stdout.write(`${await command({ argv: argv.slice(1), env: process.env, logger })}\n`);
    return 0;
  }
  const told = toldToStop();
  let running: Started;
  try {
    const starting = component.start({
      argv,
      env: process.env,
      logger: (level) => createLogger({ component: name, level }),
    });
    // A start may wait for other processes, as a member waits for its cluster. A request to stop must end that wait
    // too.
    const given = await Promise.race([starting, told.then(() => sleep(systemClock, closeDeadlineMs))]);
    if (!given) return 0;
    running = given;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    process.stderr.write(`flotilla ${name}: ${error.message}\n`);
    await tellSupervisor({ type: 'failed', message: error.message });
    return 1;
  }
  const stopped = Promise.race([told, running.stopped.then(() => undefined, messageOf)]);
  const failure = await untilOver(running, { stopped, whenReady: component.whenReady });
  if (failure !== undefined) process.stderr.write(`flotilla ${name}: stopped by a failure: ${failure}\n`);
  const deadlineMs = closeDeadlineMs + (running.endsWithinMs ?? 0);
  const closed = await Promise.race([
    running.close().then(() => true),
    sleep(systemClock, deadlineMs).then(() => false),
  ]);
  if (!closed) process.stderr.write(`flotilla ${name}: not closed after ${deadlineMs} ms; ending anyway\n`);
  return failure === undefined && closed ? 0 : 1;
}

interface Life {
  /** Resolves when the component has stopped, with the reason if it failed. */
  readonly stopped: Promise<string | undefined>;
  readonly whenReady: (() => void) | undefined;
}

/** Reports when the component is ready. Resolves when it has stopped, with the reason if it failed. */
async function untilOver({ ready }: Started, { stopped, whenReady }: Life): Promise<string | undefined> {
  const failedEarly = Promise.resolve(ready).then(
    () => undefined,
    (error: unknown) => messageOf(error),
  );
  const isReady = failedEarly.then((failure) => failure === undefined);
  if (await Promise.race([isReady, stopped.then(() => false)])) {
    await tellSupervisor({ type: 'ready' });
    keepCompiledCode();
    whenReady?.();
    return await stopped;
  }
  // A component that never became ready gives a better reason when it stops.
  return await Promise.race([stopped, sleep(systemClock, closeDeadlineMs).then(() => failedEarly)]);
}

/** Resolves when the process is to end. */
function toldToStop(): Promise<undefined> {
  return new Promise((resolve) => {
    const stop = (): void => resolve(undefined);
    process.on('SIGTERM', stop);
    process.on('SIGINT', stop);
    // Only a supervised process has a channel; losing it means that the supervisor is gone.
    process.once('disconnect', stop);
    // The supervisor may have gone before the listener was added, and Node does not repeat the event.
    if (process.send && !process.connected) stop();
  });
}

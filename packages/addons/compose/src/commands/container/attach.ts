/** Implements `flotilla compose attach`, which connects this process's streams and signals to a running replica. */
import { Transform } from 'node:stream';
import type { Pod } from '@flotilla/api';
import { OperatingError, errorMessageOf, markHandled, unlessAborted } from '@flotilla/base';
import { followState, readState } from '../../project/cluster/project-state.ts';
import { awaitExitCode } from './runs.ts';
import { checkNotPaused, findRunningReplica, runInPod, signalPod } from './exec.ts';
import type { Session } from '../session/session.ts';

export interface AttachFlags {
  readonly index?: number;
  readonly stdin: boolean;
  readonly detachKeys: string;
  readonly 'sigProxy=false'?: boolean;
}

/** Returns the container's exit code, or 0 if the user has detached. */
export async function attach(session: Session, flags: AttachFlags): Promise<number> {
  const keys = parseDetachKeys(flags.detachKeys);
  // This fails clearly for a cluster without the add-on, in which there is no state to follow.
  findRunningReplica(session, await readState(session), flags);
  const followed = await followState(session, session.group);
  const { key, pod } = findRunningReplica(session, followed.current(), flags);
  checkNotPaused(key, [pod]);
  const [container] = pod.spec.containers;
  const sendsInput = flags.stdin && container?.stdin === true;
  const tty = sendsInput && container.tty === true;
  if (tty && !process.stdin.isTTY)
    throw new OperatingError('INVALID_OPTIONS', 'the service has a terminal, but stdin is not one: add --no-stdin');
  const exitCode = awaitExitCode(followed, pod);
  markHandled(exitCode);
  const detached = new AbortController();
  const signal = AbortSignal.any([session.signal, detached.signal]);
  const stdin = sendsInput ? process.stdin.pipe(filterInput(tty ? keys : [], () => detached.abort())) : undefined;
  const stopForwarding = container?.tty || flags['sigProxy=false'] ? undefined : forwardSignals(session, pod);
  try {
    await runInPod({ ...session, signal }, { pod, command: 'attach', stdin, tty });
    return await unlessAborted(exitCode, signal);
  } catch (error) {
    if (!signal.aborted) throw error;
    return detached.signal.aborted ? 0 : 130;
  } finally {
    stopForwarding?.();
    if (stdin) process.stdin.unpipe(stdin);
  }
}

/**
 * Converts a key sequence such as `ctrl-p,q` to its bytes.
 * @throws OperatingError `INVALID_OPTIONS` for an unknown key
 */
export function parseDetachKeys(text: string): readonly number[] {
  return text.split(',').map((key) => {
    if (/^[ -~]$/.test(key)) return key.charCodeAt(0);
    if (/^ctrl-[a-z@[\\\]^_]$/.test(key)) return key.charCodeAt('ctrl-'.length) & 0x1f;
    throw new OperatingError('INVALID_OPTIONS', `--detach-keys takes keys such as x or ctrl-x, not "${key}"`);
  });
}

/**
 * Passes input on, except for the detach keys. The output never ends, because containerd would then stop sending the
 * container's output.
 */
export function filterInput(keys: readonly number[], onDetach: () => void): Transform {
  const held: number[] = [];
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      if (keys.length === 0) return done(null, chunk);
      const passed: number[] = [];
      for (const byte of chunk) {
        held.push(byte);
        while (held.some((one, index) => one !== keys[index])) passed.push(...held.splice(0, 1));
        if (held.length === keys.length) break;
      }
      done(null, Buffer.from(passed));
      if (held.length === keys.length) onDetach();
    },
    flush: () => undefined,
  });
}

/**
 * The number of Ctrl-C presses after which SIGKILL is sent instead of SIGINT. This is needed because a container's main
 * process (PID 1) ignores signals that it has no handler for.
 */
const interruptsToKill = 3;

/** Forwards the signals that this process receives to the container. Returns a function that stops the forwarding. */
export function forwardSignals(session: Session, pod: Pod): () => void {
  let interrupts = 0;
  const forward = (name: NodeJS.Signals): void => {
    if (name === 'SIGINT' && ++interrupts === interruptsToKill - 1)
      session.report('The container is still running; press Ctrl-C again to kill it');
    const sent = name === 'SIGINT' && interrupts >= interruptsToKill ? 'SIGKILL' : name;
    signalPod(session, pod, sent).catch((error: unknown) =>
      session.report(`warning: ${sent} did not reach the container: ${errorMessageOf(error)}`),
    );
  };
  const others = ['SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const;
  const release = session.forwardSignals?.(forward);
  for (const name of others) process.on(name, forward);
  return () => {
    release?.();
    for (const name of others) process.off(name, forward);
  };
}

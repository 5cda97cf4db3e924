/** The context of every command on a host, and how it waits. */
import { type Clock, OperatingError, messageOf, sleep } from '@flotilla/base';
import { type MachineRecord, readMachineRecord } from '../../cluster/src/state/machine-record.ts';
import { refuseCopyOfHost } from '../../cluster/src/state/origin.ts';
import type { StateDirectory } from '../../cluster/src/state/state-directory.ts';

export interface MachineContext {
  readonly state: StateDirectory;
  readonly clock: Clock;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborted when the user interrupts the command. */
  readonly signal: AbortSignal;
  /** Shows progress: a sentence without a full stop. */
  readonly report: (text: string) => void;
}

/** @throws OperatingError `NOT_A_MACHINE`, `STATE_COPIED`, and what `readMachineRecord` throws */
export function requireRecord(state: StateDirectory): MachineRecord {
  const record = readMachineRecord(state);
  if (record) {
    refuseCopyOfHost(state);
    return record;
  }
  const text = `this machine is in no cluster of \`init\` or \`join\`: ${state.root} has no machine.json. If it was set up with --state-dir, give that again`;
  throw new OperatingError('NOT_A_MACHINE', text);
}

const pollMs = 200;

/** Long enough for a small machine under load. */
const stepTimeoutMs = 120_000;

/**
 * Polls until nothing is missing.
 * @param whatIsMissing returns a clause for the user; what it throws counts as one
 * @throws OperatingError `NOT_READY` with the last clause; the signal's reason
 */
export async function waitUntil(
  { clock, signal }: Pick<MachineContext, 'clock' | 'signal'>,
  whatIsMissing: () => Promise<string | undefined>,
  timeoutMs = stepTimeoutMs,
): Promise<void> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  for (;;) {
    const missing = await whatIsMissing().catch(messageOf);
    signal.throwIfAborted();
    if (missing === undefined) return;
    if (clock.monotonicMs() > deadlineMs) {
      throw new OperatingError('NOT_READY', `gave up after ${timeoutMs / 1000} s: ${missing}`);
    }
    await sleep(clock, pollMs, signal);
  }
}

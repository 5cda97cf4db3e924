/** Parses the stop signal of a Compose or Swarm service. */
import { constants } from 'node:os';

const lastSignal = 64;
/** SIGRTMIN as the C library defines it on Linux. */
const firstRealTimeSignal = 34;

/**
 * Normalizes a signal to a name such as `SIGTERM`. Real-time and numeric signals are returned as a number in a string.
 * Returns undefined if the text is not a signal.
 */
export function parseStopSignal(given: string): string | undefined {
  const name = given.toUpperCase().replace(/^SIG/, '');
  if (`SIG${name}` in constants.signals) return `SIG${name}`;
  const [, end, offset = 0] = /^RT(MIN|MAX)([-+]\d+)?$/.exec(name) ?? [];
  const base = end === 'MIN' ? firstRealTimeSignal : lastSignal;
  const number = end ? base + Number(offset) : /^\d+$/.test(given) ? Number(given) : 0;
  return number >= 1 && number <= lastSignal ? String(number) : undefined;
}

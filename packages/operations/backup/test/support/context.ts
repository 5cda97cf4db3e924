/** Provides the context of a backup operation, and records what the operation reports. */
import { createPollingClock } from '@flotilla/base/test/support/clocks';
import type { ResticContext } from '../../dist/repository/restic.js';

export const signal: AbortSignal = new AbortController().signal;

interface TestContext extends ResticContext {
  /** Returns the messages that were passed to `report` since the last call. */
  readonly said: () => string[];
}

export function createContext(): TestContext {
  const reports: string[] = [];
  return {
    clock: createPollingClock(),
    signal,
    env: {},
    report: (text) => void reports.push(text),
    said: () => reports.splice(0),
  };
}

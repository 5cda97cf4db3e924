/**
 * Test helpers that start leader electors which do no work during their terms. A test can then write with the client of
 * a term itself.
 */
import type { ConfigMap } from '@flotilla/api';
import {
  type LeaderElector,
  type LeaderElectorOptions,
  type LeaderTerm,
  createLeaderElector,
} from '@flotilla/api-client';
import { type ManualClock, seededRandomness } from '@flotilla/base';

export function configMap(name: string): ConfigMap {
  return { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name, namespace: 'default' } };
}

export function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve();
    signal.addEventListener('abort', () => resolve(), { once: true });
  });
}

export interface Candidate {
  readonly elector: LeaderElector;
  readonly terms: LeaderTerm[];
  readonly stop: AbortController;
  readonly running: Promise<void>;
}

export function startCandidate(
  clock: ManualClock,
  options: Pick<LeaderElectorOptions, 'client' | 'identity'> & Partial<LeaderElectorOptions>,
): Candidate {
  const terms: LeaderTerm[] = [];
  const elector = createLeaderElector({
    name: 'kube-test',
    ttlSeconds: 5,
    clock,
    randomness: seededRandomness(1),
    async onStartedLeading(term) {
      terms.push(term);
      await aborted(term.signal);
    },
    ...options,
  });
  const stop = new AbortController();
  return { elector, terms, stop, running: elector.run(stop.signal) };
}

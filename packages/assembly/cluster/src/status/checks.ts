/** Runs checks side by side within one time limit. A check that fails or is late becomes a finding, and so never counts as passed. */
import { type Finding, findingCodes } from '@flotilla/api';
import { type ApiClient, isForbidden } from '@flotilla/api-client';
import { type Clock, errorMessageOf, unlessAborted } from '@flotilla/base';
import type { AdminClients } from '../manager/component.ts';

export interface CheckContext {
  readonly api: ApiClient;
  readonly access: AdminClients['access'];
  /** The remedies differ between clusters of `init` and `join`, and those of `flotilla up`. */
  readonly clusterType: 'machines' | 'local';
  /** True on a server, which must be able to connect to every kubelet. Default: false. */
  readonly triesKubeletPorts?: boolean;
  /** The time limit of all checks together. */
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Maps what a check looks at, as the object of "did not check …", to that check. Its signal is aborted at the time limit. */
export type Checks = Readonly<Record<string, (signal: AbortSignal) => Promise<readonly Finding[]>>>;

/** Tenants and nodes choose parts of a cause. */
const maxCauseLength = 1_000;

/** @returns the findings, sorted. @throws the reason of the context's signal */
export async function runChecks(
  checks: Checks,
  { timeoutMs, clock, signal }: Pick<CheckContext, 'timeoutMs' | 'clock' | 'signal'>,
): Promise<readonly Finding[]> {
  const late = new AbortController();
  const timer = clock.after(timeoutMs, () => late.abort());
  const run = async ([what, check]: [string, Checks[string]]): Promise<readonly Finding[]> => {
    const limit = AbortSignal.any([signal, late.signal]);
    try {
      return await unlessAborted(check(limit), limit);
    } catch (error) {
      signal.throwIfAborted();
      const reason = late.signal.aborted ? `no answer within ${timeoutMs / 1000} s` : errorMessageOf(error);
      const remedy = isForbidden(error)
        ? "run `flotilla status` on a server, or with an administrator's kubeconfig"
        : 'fix the other findings first; on a slow cluster, give `flotilla status` a longer --timeout';
      return [{ code: 'not-checked', subject: 'cluster', cause: `did not check ${what}: ${reason}`, remedy }];
    }
  };
  return sortFindings((await Promise.all(Object.entries(checks).map(run)).finally(() => timer.cancel())).flat());
}

/** Puts causes before their effects, and shortens causes that are too long. */
export function sortFindings(findings: readonly Finding[]): readonly Finding[] {
  const rank = ({ code }: Finding): number => findingCodes.indexOf(code);
  return findings
    .toSorted((a, b) => rank(a) - rank(b))
    .map((one) =>
      one.cause.length > maxCauseLength ? { ...one, cause: `${one.cause.slice(0, maxCauseLength)}…` } : one,
    );
}

/** Keeps the first findings, and sums up the others in one. @param what completes "more findings about …" */
export function limitFindings(findings: readonly Finding[], max: number, what: string): readonly Finding[] {
  const next = findings[max];
  if (!next) return findings;
  const cause = `there are ${findings.length - max} more findings about ${what}`;
  const rest = { code: next.code, subject: 'cluster', cause, remedy: 'fix those that are listed, and check again' };
  return [...findings.slice(0, max), rest];
}

/** Groups and counts the differences of a run by signature, and keeps the shortest example of each. */
import { type Tally, createTally, readPatterns } from '../accepted.ts';
import { overlapped } from './cases.ts';
import { type Difference, isMinor } from './compare.ts';
import { type Case, type Send, isEffective, isSuccess } from './exchange.ts';
import { type Compared, replayCase } from './replay-case.ts';
import { isWitness } from './witness-case.ts';

export interface Finding {
  /**
   * Identifies a difference by its type and by the field or message that differs. Paths inside a pod template or job
   * template are shortened to `spec.`, so that one cause has one signature.
   */
  readonly signature: string;
  readonly status: 'failure' | 'accepted' | 'minor';
  readonly kinds: Set<string>;
  count: number;
  example: string;
}

export interface Outcome {
  /**
   * The number of random requests. Requests of the fixed test cases (the "witnesses") are counted only in
   * `witnessRequests` and `failed`.
   */
  requests: number;
  witnessRequests: number;
  /** The number of random requests that succeeded on Kubernetes. */
  succeeded: number;
  /**
   * The number of requests with a difference that is not accepted. `accepted` counts the requests that have only
   * accepted differences.
   */
  failed: number;
  accepted: number;
  /** The indexes of the cases that have a failed request. */
  readonly failedCases: Set<number>;
  readonly findings: Map<string, Finding>;
  readonly tally: Tally;
}

const shown = (value: unknown): string => (JSON.stringify(value) ?? 'nothing').replace(/a{60,}/gu, 'a…').slice(0, 400);

/**
 * Formats an example of a difference: the earlier requests that changed the object, the request that differed, and both
 * results.
 */
function exampleOf({ kind, index }: Case, steps: readonly Compared[], { real, ours }: Difference): string {
  const needed = steps.filter(({ exchange }, at) => at === steps.length - 1 || isEffective(exchange, exchange.answer));
  return [
    `${kind}, CASE=${index}`,
    ...needed.map(({ exchange }) => `> ${exchange.title.slice(0, 300)}`),
    `Kubernetes: ${shown(real)}`,
    `Flotilla:   ${shown(ours)}`,
  ].join('\n    ');
}

export interface Run {
  readonly cases: AsyncIterable<Case>;
  /** Sends a request to Flotilla's API server. */
  readonly send: Send;
  readonly requests: number;
  readonly onCase?: (compared: readonly Compared[], outcome: Outcome, one: Case) => void;
}

export async function compareCases({ cases, send, requests, onCase }: Run): Promise<Outcome> {
  const outcome: Outcome = {
    requests: 0,
    witnessRequests: 0,
    succeeded: 0,
    failed: 0,
    accepted: 0,
    failedCases: new Set(),
    findings: new Map(),
    tally: createTally(readPatterns('Accepted differences in requests')),
  };
  const note = (one: Case, steps: readonly Compared[], difference: Difference): Finding['status'] => {
    const place = difference.place.replace(/(?:spec\.jobTemplate\.)?(?:spec\.)?template\.spec\./u, 'spec.');
    const signature = `${difference.aspect} ${place}`;
    const observation = { kind: one.kind, difference: signature, on: steps.at(-1)?.exchange.title ?? '' };
    const origin = isWitness(one.index) ? 'witness' : { case: one.index, step: steps.length };
    const status = isMinor(difference) ? 'minor' : outcome.tally.accept(observation, origin) ? 'accepted' : 'failure';
    const example = exampleOf(one, steps, difference);
    const finding = outcome.findings.get(status + signature) ?? {
      signature,
      status,
      kinds: new Set(),
      count: 0,
      example,
    };
    outcome.findings.set(status + signature, finding);
    finding.kinds.add(one.kind);
    finding.count++;
    if (example.length < finding.example.length) finding.example = example;
    return status;
  };
  const replayed = overlapped(cases, async (one) => ({ one, compared: await replayCase(one, send) }));
  for await (const { one, compared } of replayed) {
    for (const [at, { exchange, differences }] of compared.entries()) {
      const statuses = differences.map((difference) => note(one, compared.slice(0, at + 1), difference));
      countRequest(outcome, { index: one.index, isSuccessful: isSuccess(exchange.answer), statuses });
    }
    onCase?.(compared, outcome, one);
    if (!isWitness(one.index) && outcome.requests >= requests) break;
  }
  return outcome;
}

function countRequest(
  outcome: Outcome,
  {
    index,
    isSuccessful,
    statuses,
  }: { readonly index: number; readonly isSuccessful: boolean; readonly statuses: readonly Finding['status'][] },
): void {
  const hasFailed = statuses.includes('failure');
  if (hasFailed) outcome.failedCases.add(index);
  if (hasFailed) outcome.failed++;
  if (isWitness(index)) return void outcome.witnessRequests++;
  outcome.requests++;
  if (isSuccessful) outcome.succeeded++;
  if (!hasFailed && statuses.includes('accepted')) outcome.accepted++;
}

/** Returns the findings with the given status as text, the most frequent first. */
export function describeFindings({ findings }: Outcome, status: Finding['status']): readonly string[] {
  return [...findings.values()]
    .filter((finding) => finding.status === status)
    .toSorted((a, b) => b.count - a.count)
    .map(({ count, kinds, signature, example }) => `${count}× ${[...kinds].join(',')} ${signature}\n    ${example}`);
}

export function formatSummary({ requests, witnessRequests, succeeded, failed, accepted, findings }: Outcome): string {
  const signatures = [...findings.values()].filter(({ status }) => status === 'failure').length;
  return `${witnessRequests} requests of witnesses and ${requests} random ones, of which ${succeeded} were successful: ${failed} differ (${signatures} signatures), and ${accepted} as test/differential/accepted.md accepts`;
}

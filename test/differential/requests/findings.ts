/** Counts the differences of a run by signature, and keeps the shortest example of each. */
import { acceptedUnder } from '../accepted.ts';
import { overlapped } from './cases.ts';
import { type Difference, isMinor } from './compare.ts';
import { type Case, type Send, isEffective, isSuccess } from './exchange.ts';
import { type Compared, replayCase } from './replay-case.ts';

export interface Finding {
  /** The aspect and the place, in which a pod spec or a job spec stands for all its positions. */
  readonly signature: string;
  readonly status: 'failure' | 'accepted' | 'minor';
  readonly kinds: Set<string>;
  count: number;
  example: string;
}

export interface Outcome {
  requests: number;
  /** The requests that Kubernetes has answered with success. */
  succeeded: number;
  /** The requests with a difference that is not accepted, and those with accepted ones only. */
  failed: number;
  accepted: number;
  /** The indexes of the cases that have a failed request. */
  readonly failedCases: Set<number>;
  readonly findings: Map<string, Finding>;
}

const shown = (value: unknown): string => (JSON.stringify(value) ?? 'nothing').replace(/a{60,}/gu, 'a…').slice(0, 400);

/** The request, after the earlier ones that have changed the object. */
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
  /** To our server. */
  readonly send: Send;
  readonly requests: number;
  readonly onCase?: (compared: readonly Compared[], outcome: Outcome, one: Case) => void;
}

export async function compareCases({ cases, send, requests, onCase }: Run): Promise<Outcome> {
  const isListed = acceptedUnder('Accepted differences in requests');
  const outcome: Outcome = {
    requests: 0,
    succeeded: 0,
    failed: 0,
    accepted: 0,
    failedCases: new Set(),
    findings: new Map(),
  };
  const note = (one: Case, steps: readonly Compared[], difference: Difference): Finding['status'] => {
    const place = difference.place.replace(/(?:spec\.jobTemplate\.)?(?:spec\.)?template\.spec\./u, 'spec.');
    const text = `${one.kind} ${difference.aspect} ${place}`;
    const isAccepted = isListed(text) || isListed(`${text} on ${steps.at(-1)?.exchange.title}`);
    const status = isMinor(difference) ? 'minor' : isAccepted ? 'accepted' : 'failure';
    const signature = `${difference.aspect} ${place}`;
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
      outcome.requests++;
      if (isSuccess(exchange.answer)) outcome.succeeded++;
      if (statuses.includes('failure')) outcome.failedCases.add(one.index);
      if (statuses.includes('failure')) outcome.failed++;
      else if (statuses.includes('accepted')) outcome.accepted++;
    }
    onCase?.(compared, outcome, one);
    if (outcome.requests >= requests) break;
  }
  return outcome;
}

/** The findings of one status as text, the most frequent first. */
export function describeFindings({ findings }: Outcome, status: Finding['status']): readonly string[] {
  return [...findings.values()]
    .filter((finding) => finding.status === status)
    .toSorted((a, b) => b.count - a.count)
    .map(({ count, kinds, signature, example }) => `${count}× ${[...kinds].join(',')} ${signature}\n    ${example}`);
}

export function summaryOf({ requests, succeeded, failed, accepted, findings }: Outcome): string {
  const signatures = [...findings.values()].filter(({ status }) => status === 'failure').length;
  return `${requests} requests, ${succeeded} of them successful: ${failed} differ (${signatures} signatures), and ${accepted} as docs/divergence.md accepts`;
}

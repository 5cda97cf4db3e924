/**
 * Runs health checks concurrently under one shared timeout. A check that fails or times out produces a `not-checked`
 * finding, so it is never mistaken for a passed check.
 */
import { setMaxListeners } from 'node:events';
import { type Finding, type KubeObject, type StatusReport, findingCodes } from '@flotilla/api';
import { type ApiClient, type ApiClientOptions, isForbidden } from '@flotilla/api-client';
import { type Clock, errorMessageOf, unlessAborted, shellWord } from '@flotilla/base';

export interface CheckContext {
  readonly api: ApiClient;
  readonly access: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
  /**
   * The type of cluster, which determines the suggested remedies: `machines` if it was set up by `init` and `join`,
   * `local` if by `flotilla up`.
   */
  readonly clusterType: 'machines' | 'local';
  /**
   * Whether to test a direct connection to each kubelet's port. True on a server, which must be able to reach every
   * kubelet. Default: false.
   */
  readonly triesKubeletPorts?: boolean;
  /** The timeout for all checks together. */
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/**
 * A set of checks. Each key names what is checked, and completes the message "did not check …". The signal passed to a
 * check is aborted at the timeout. A check that returns a whole report says itself what it has checked.
 */
export type Checks = Readonly<Record<string, (signal: AbortSignal) => Promise<readonly Finding[] | StatusReport>>>;

/** Maximum length of a finding's cause. It is limited because parts of the text come from tenants and nodes. */
const maxCauseLength = 1_000;

/**
 * Runs all checks concurrently and returns their findings, sorted.
 * @throws the abort reason if the context's signal is aborted
 */
export async function runChecks(
  checks: Checks,
  { timeoutMs, clock, signal }: Pick<CheckContext, 'timeoutMs' | 'clock' | 'signal'>,
): Promise<StatusReport> {
  const late = new AbortController();
  const timer = clock.after(timeoutMs, () => late.abort());
  const run = async ([what, check]: [string, Checks[string]]): Promise<StatusReport> => {
    const limit = AbortSignal.any([signal, late.signal]);
    setMaxListeners(0, limit);
    try {
      const result = await unlessAborted(check(limit), limit);
      return 'findings' in result ? result : { findings: result, checked: [what] };
    } catch (error) {
      signal.throwIfAborted();
      const reason = late.signal.aborted ? `no answer within ${timeoutMs / 1000} s` : errorMessageOf(error);
      const remedy = isForbidden(error)
        ? "run `flotilla status` on a server, or with an administrator's kubeconfig"
        : 'fix the other findings first; on a slow cluster, give `flotilla status` a longer --timeout';
      return {
        findings: [{ code: 'not-checked', subject: 'cluster', cause: `did not check ${what}: ${reason}`, remedy }],
      };
    }
  };
  return mergeReports(await Promise.all(Object.entries(checks).map(run)).finally(() => timer.cancel()));
}

/** Joins reports, without duplicates, and without the unreachable ports of a node that is cut off as a whole. */
export function mergeReports(reports: readonly StatusReport[]): StatusReport {
  const byCause = new Map(
    reports.flatMap(({ findings }) => findings).map((one) => [`${one.subject} ${one.cause}`, one]),
  );
  const all = [...byCause.values()];
  const cutOff = all.filter(({ code }) => code === 'node-down' || code === 'forwarding-blocked');
  const isSymptom = ({ code, subject, blockedAt }: Finding): boolean =>
    code === 'port-unreachable' && cutOff.some((one) => one.subject === subject || one.subject === blockedAt);
  return {
    findings: sortFindings(all.filter((one) => !isSymptom(one))),
    checked: [...new Set(reports.flatMap(({ checked = [] }) => checked))],
    skipped: [...new Set(reports.flatMap(({ skipped = [] }) => skipped))],
    notes: reports.flatMap(({ notes = [] }) => notes),
  };
}

/** Returns an entry for a report's `checked`, such as `2 Ingresses`, or no entry if the count is 0. */
export function counted(count: number, noun: string): readonly string[] {
  const pluralEnding = noun.endsWith('s') ? 'es' : 's';
  return count === 0 ? [] : [`${count} ${noun}${count === 1 ? '' : pluralEnding}`];
}

/**
 * Returns a finding about an object.
 * @param problem completes a sentence that begins with the object's kind and name
 * @param remedy Default: to describe the object
 */
export function findingAbout(
  { kind, metadata: { namespace, name } }: Pick<KubeObject, 'kind' | 'metadata'>,
  code: Finding['code'],
  problem: string,
  remedy = describeRemedy(kind, { namespace, name }),
): Finding {
  const key = namespace ? `${namespace}/${name}` : name;
  return {
    code,
    subject: `${kind.toLowerCase()}/${key}`,
    cause: `${kind} ${key} ${problem.replace(/\.\s*$/, '')}`,
    remedy,
  };
}

function describeRemedy(kind: string, { namespace, name }: { namespace: string | undefined; name: string }): string {
  const flag = namespace ? ` -n ${shellWord(namespace)}` : '';
  // Some kinds allow a name such as `--server=elsewhere`, which kubectl would take for a flag.
  const words = name.startsWith('-') ? `${flag} -- ${shellWord(name)}` : ` ${shellWord(name)}${flag}`;
  return `see \`kubectl describe ${shellWord(kind.toLowerCase())}${words}\``;
}

/** Sorts findings so that root causes come before their symptoms, and truncates `cause` texts that are too long. */
export function sortFindings(findings: readonly Finding[]): readonly Finding[] {
  const rank = ({ code }: Finding): number => findingCodes.indexOf(code);
  return findings
    .toSorted((a, b) => rank(a) - rank(b))
    .map((one) =>
      one.cause.length > maxCauseLength ? { ...one, cause: `${one.cause.slice(0, maxCauseLength)}…` } : one,
    );
}

/**
 * Keeps the first `max` findings, and replaces the rest with one finding that counts them.
 * @param what completes the message "more findings about …"
 */
export function limitFindings(findings: readonly Finding[], max: number, what: string): readonly Finding[] {
  const next = findings[max];
  if (!next) return findings;
  const cause = `there are ${findings.length - max} more findings about ${what}`;
  const rest = { code: next.code, subject: 'cluster', cause, remedy: 'fix those that are listed, and check again' };
  return [...findings.slice(0, max), rest];
}

/** A webhook outside of the cluster that answers reviews. A kubeconfig names it. Temporary failures are retried. */
import { type Clock, type Randomness, errorCodeOf, createBackoff, errorMessageOf, sleep } from '@flotilla/base';
import { type KubeconfigOptions, loadKubeconfig } from '@flotilla/base/kubeconfig';
import { askJson } from './ask-json.ts';

export const reviewVersions = ['v1', 'v1beta1'] as const;
export type ReviewVersion = (typeof reviewVersions)[number];

export interface ReviewWebhookSettings {
  readonly server: KubeconfigOptions;
  /** The version of reviews that the webhook understands. */
  readonly version: ReviewVersion;
  /** How long one answer may take. Default: 30 s. */
  readonly timeoutMs?: number;
}

export interface ReviewKind {
  readonly group: 'authentication.k8s.io' | 'authorization.k8s.io';
  readonly kind: 'TokenReview' | 'SubjectAccessReview';
}

export interface Waiting {
  readonly clock: Clock;
  readonly randomness: Randomness;
}

const attempts = 5;
const defaultTimeoutMs = 30_000;

/** Resolves with the status of the review. @throws Error that says why there is none. */
export type AskReview = (spec: unknown) => Promise<Readonly<Record<string, unknown>>>;

export function reviewWebhook(
  { server, version, timeoutMs = defaultTimeoutMs }: ReviewWebhookSettings,
  { group, kind }: ReviewKind,
  { clock, randomness }: Waiting,
): AskReview {
  const apiVersion = `${group}/${version}`;
  const ask = (spec: unknown): Promise<unknown> =>
    askJson({
      method: 'POST',
      url: new URL(server.server),
      body: { kind, apiVersion, metadata: {}, spec, status: {} },
      ...(server.tls && { tls: server.tls }),
      ...(server.token !== undefined && { headers: { authorization: `Bearer ${server.token}` } }),
      timeoutMs,
    });
  return async (spec) => {
    const backoff = createBackoff({ initialMs: 500, maxMs: 5_000, factor: 1.5 }, randomness);
    for (let attempt = 1; ; attempt++) {
      try {
        return statusOf(await ask(spec), `${apiVersion}, Kind=${kind}`);
      } catch (error) {
        if (attempt === attempts || errorCodeOf(error) !== 'SERVER_IN_TROUBLE') throw error;
      }
      await sleep(clock, backoff.nextMs());
    }
  };
}

/** @throws Error for an answer that is no such review. */
function statusOf(answer: unknown, expected: string): Readonly<Record<string, unknown>> {
  const { apiVersion = '', kind = '', status } = (answer ?? {}) as Readonly<Record<string, unknown>>;
  const got = `${String(apiVersion)}, Kind=${String(kind)}`;
  if (got !== expected) throw new Error(`the webhook responded with ${got} instead of ${expected}`);
  return (status ?? {}) as Readonly<Record<string, unknown>>;
}

export interface WebhookFlags {
  /** The path of the kubeconfig. */
  readonly file: string;
  readonly version: string;
  /** For messages, such as `authentication webhook`. */
  readonly role: string;
}

/**
 * The settings that the flags of both webhooks share: a kubeconfig, and the version of reviews.
 * Returns undefined when the flags are wrong, and adds the error to the problems.
 */
export async function webhookSettings(
  { file, version, role }: WebhookFlags,
  problems: string[],
): Promise<ReviewWebhookSettings | undefined> {
  if (!isVersion(version)) {
    const known = reviewVersions.map((one) => JSON.stringify(one)).join(', ');
    problems.push(`unsupported ${role} version ${JSON.stringify(version)}, supported versions are ${known}`);
    return undefined;
  }
  try {
    const server = await loadKubeconfig(file);
    if (!URL.canParse(server.server)) throw new Error(`kubeconfig ${file}: its server must be a URL`);
    return { server, version };
  } catch (error) {
    problems.push(errorMessageOf(error));
    return undefined;
  }
}

function isVersion(version: string): version is ReviewVersion {
  return reviewVersions.some((known) => known === version);
}

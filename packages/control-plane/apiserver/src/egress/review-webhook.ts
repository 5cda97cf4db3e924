/**
 * A client for an external webhook that handles TokenReviews or SubjectAccessReviews. The webhook is configured with a
 * kubeconfig file. Temporary failures are retried.
 */
import { type Clock, type Randomness, errorCodeOf, errorMessageOf, retry } from '@flotilla/base';
import { type WebhookKubeconfig, loadWebhookKubeconfig } from '@flotilla/base/kubeconfig';
import type { FlagFiles } from '../config/files.ts';
import { askJson } from './ask-json.ts';
import type { Outside } from './outside.ts';

export const reviewVersions = ['v1', 'v1beta1'] as const;
export type ReviewVersion = (typeof reviewVersions)[number];

export interface ReviewWebhookSettings {
  readonly server: WebhookKubeconfig;
  /** The API version of the reviews that are sent to the webhook. */
  readonly version: ReviewVersion;
  /** Timeout of each request to the webhook. Default: 30 s. */
  readonly timeoutMs?: number;
}

export interface ReviewKind {
  readonly group: 'authentication.k8s.io' | 'authorization.k8s.io';
  readonly kind: 'TokenReview' | 'SubjectAccessReview';
}

export interface ReviewContext {
  readonly outside: Outside;
  readonly clock: Clock;
  readonly randomness: Randomness;
}

const attempts = 5;
const defaultTimeoutMs = 30_000;

/**
 * Sends a review with the given spec to the webhook, and resolves to the `status` of the response.
 * @throws Error if the call fails or the response is invalid.
 */
export type AskReview = (spec: unknown) => Promise<Readonly<Record<string, unknown>>>;

export function reviewWebhook(
  { server, version, timeoutMs = defaultTimeoutMs }: ReviewWebhookSettings,
  { group, kind }: ReviewKind,
  { clock, randomness, outside }: ReviewContext,
): AskReview {
  const apiVersion = `${group}/${version}`;
  const url = new URL(server.server);
  const proxy = server.proxyUrl === undefined ? undefined : new URL(server.proxyUrl);
  const ask = (spec: unknown): Promise<unknown> =>
    askJson({
      method: 'POST',
      url,
      outside,
      connect: () => outside.dial(url, proxy),
      body: { kind, apiVersion, metadata: {}, spec, status: {} },
      tls: server.tls,
      ...(server.token !== undefined && { headers: { authorization: `Bearer ${server.token}` } }),
      timeoutMs,
    });
  return (spec) =>
    retry(async () => statusOf(await ask(spec), `${apiVersion}, Kind=${kind}`), {
      clock,
      randomness,
      backoff: { initialMs: 500, maxMs: 5_000, factor: 1.5 },
      maxAttempts: attempts,
      retries: (error) => errorCodeOf(error) === 'SERVER_IN_TROUBLE',
    });
}

/**
 * Returns the `status` of a review response.
 * @throws Error if the response does not have the expected apiVersion and kind.
 */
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
  /** The name of the webhook in error messages, such as `authentication webhook`. */
  readonly role: string;
}

/**
 * Loads the settings that the authentication and authorization webhooks have in common: a kubeconfig and the review API
 * version. If they are invalid, appends the error to `problems` and returns undefined.
 */
export async function webhookSettings(
  { file, version, role }: WebhookFlags,
  { source, problems }: Pick<FlagFiles, 'source' | 'problems'>,
): Promise<ReviewWebhookSettings | undefined> {
  if (!isVersion(version)) {
    const known = reviewVersions.map((one) => JSON.stringify(one)).join(', ');
    problems.push(`unsupported ${role} version ${JSON.stringify(version)}, supported versions are ${known}`);
    return undefined;
  }
  try {
    const server = await loadWebhookKubeconfig(file, source.readText);
    if (!URL.canParse(server.server)) throw new Error(`kubeconfig ${file}: its server must be a URL`);
    const { proxyUrl } = server;
    if (proxyUrl !== undefined && !(URL.canParse(proxyUrl) && /^https?:/u.test(proxyUrl)))
      throw new Error(`kubeconfig ${file}: its proxy-url must begin with http:// or https://`);
    return { server, version };
  } catch (error) {
    problems.push(errorMessageOf(error));
    return undefined;
  }
}

function isVersion(version: string): version is ReviewVersion {
  return reviewVersions.some((known) => known === version);
}

/**
 * Requests and renews the ServiceAccount tokens that identify one pod to the API server, and to other services that
 * trust the API server. A token is bound to its pod and is short-lived. It is renewed after 80 % of its lifetime, or
 * after one day at the latest.
 */
import { serviceAccounts, type KubeObject, type Pod, type ServiceAccountTokenProjection } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type Logger, type Randomness, OperatingError, isRecord, errorMessageOf } from '@flotilla/base';
import { podIdentityOf } from '../../pod/pod-identity.ts';

export interface PodTokens {
  /**
   * Returns a token for the given audience and lifetime. It requests a new one if none is cached or the cached one is
   * due for renewal.
   * @throws OperatingError `TOKEN_REFUSED` if there is no valid token and the request fails
   */
  get(pod: Pod, wanted: WantedToken, signal: AbortSignal): Promise<Token>;
  /** Returns the wall clock time at which the next token is due for renewal, or Infinity if the pod has no tokens. */
  renewAtMs(): number;
}

export interface PodTokensOptions {
  readonly client: ApiClient;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

type WantedToken = Pick<ServiceAccountTokenProjection, 'audience' | 'expirationSeconds'>;

interface Token {
  readonly text: string;
  readonly issuedAtMs: number;
  readonly renewAtMs: number;
  readonly expiresAtMs: number;
}

const longestUseMs = 24 * 3600_000;
/**
 * The maximum random time by which a renewal is brought forward, so that pods that started together do not renew their
 * tokens together.
 */
const jitterMaxMs = 10_000;
/**
 * The delay before a failed token renewal is retried. The old token is used in the meantime, as long as it is valid.
 */
const renewalDeferralMs = 30_000;
const defaultSeconds = 3600;

export function createPodTokens(options: PodTokensOptions): PodTokens {
  const { clock, logger } = options;
  const tokens = new Map<string, Token>();
  // If the clock was set back to before a token was issued, the token is not valid yet, so it must be renewed
  // immediately.
  const dueMs = ({ issuedAtMs, renewAtMs }: Token): number => (clock.wallMs() < issuedAtMs ? -Infinity : renewAtMs);
  return {
    async get(pod, wanted, signal) {
      const key = `${wanted.expirationSeconds ?? defaultSeconds} ${wanted.audience ?? ''}`;
      const known = tokens.get(key);
      const nowMs = clock.wallMs();
      if (known && nowMs < dueMs(known)) return known;
      try {
        const token = await requestToken(options, { pod, wanted, signal });
        tokens.set(key, token);
        return token;
      } catch (error) {
        if (!known || nowMs >= known.expiresAtMs) {
          throw new OperatingError('TOKEN_REFUSED', `failed to fetch token: ${errorMessageOf(error)}`, {
            cause: error,
          });
        }
        logger.warn('failed to renew a ServiceAccount token', { ...podIdentityOf(pod), reason: errorMessageOf(error) });
        tokens.set(key, { ...known, issuedAtMs: nowMs, renewAtMs: nowMs + renewalDeferralMs });
        return known;
      }
    },
    renewAtMs: () => Math.min(Infinity, ...[...tokens.values()].map(dueMs)),
  };
}

interface TokenRequest {
  readonly pod: Pod;
  readonly wanted: WantedToken;
  readonly signal: AbortSignal;
}

async function requestToken(
  { client, clock, randomness }: PodTokensOptions,
  { pod, wanted, signal }: TokenRequest,
): Promise<Token> {
  const { namespace, name, uid } = podIdentityOf(pod);
  const { audience = '', expirationSeconds = defaultSeconds } = wanted;
  const account = { namespace, name: pod.spec.serviceAccountName || 'default' };
  const spec = {
    audiences: audience === '' ? [] : [audience],
    expirationSeconds,
    boundObjectRef: { kind: 'Pod', apiVersion: 'v1', name, uid },
  };
  const request = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', metadata: account, spec };
  const answer = await client
    .resource(serviceAccounts)
    .subresource('token')
    .create(account, request as KubeObject, {
      signal,
    });
  const status = isRecord(answer) && isRecord(answer['status']) ? answer['status'] : {};
  const { token, expirationTimestamp } = status;
  if (typeof token !== 'string') throw new OperatingError('TOKEN_REFUSED', 'the API server answered without a token');
  const nowMs = clock.wallMs();
  const askedMs = expirationSeconds * 1000;
  const expiresAtMs = typeof expirationTimestamp === 'string' ? Date.parse(expirationTimestamp) : nowMs + askedMs;
  // Use the shorter of the requested and the granted lifetime. The API server may grant less than was requested, or
  // more for the benefit of clients that never reread their token.
  const lifeMs = Math.min(askedMs, expiresAtMs - nowMs);
  const useMs = Math.min(lifeMs * 0.8, longestUseMs) - randomness.next() * Math.min(jitterMaxMs, lifeMs / 10);
  return { text: token, issuedAtMs: nowMs, renewAtMs: nowMs + useMs, expiresAtMs };
}

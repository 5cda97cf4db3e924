/** The claims of a ServiceAccount token, in Kubernetes' format. */
import type { KubeObject } from '@flotilla/api';
import { type AccountName, accountUserName } from '../../request/user.ts';

export interface ObjectClaim {
  readonly name: string;
  readonly uid: string;
}

/** Private claims of a bound token. */
export interface AccountClaims {
  readonly namespace: string;
  readonly serviceaccount: ObjectClaim;
  /**
   * The pod that the token is bound to. A token is bound to at most one of `pod`, `node` and `secret`. In a token that
   * is bound to a pod, `node` is informational and names the pod's node.
   */
  readonly pod?: ObjectClaim;
  readonly node?: ObjectClaim;
  readonly secret?: ObjectClaim;
  /** The time, in seconds since the epoch, after which the client should have refreshed the token. */
  readonly warnafter?: number;
}

export interface TokenClaims {
  readonly sub: string;
  readonly aud: string | readonly string[];
  readonly iat: number;
  readonly nbf: number;
  readonly exp: number;
  readonly jti: string;
  readonly 'kubernetes.io': AccountClaims;
}

/** The issuer of legacy tokens, which are stored in Secrets and never expire. */
export const legacyIssuer = 'kubernetes/serviceaccount';

const legacyPrefix = 'kubernetes.io/serviceaccount/';

/** Claims of a legacy token. */
export interface LegacyClaims extends AccountName {
  readonly uid: string;
  readonly secret: string;
}

/**
 * Extracts the claims of a legacy token. Returns undefined if a claim is missing or the `sub` claim does not match the
 * other claims.
 */
export function readLegacyClaims(payload: Readonly<Record<string, unknown>>): LegacyClaims | undefined {
  const claim = (name: string): string => {
    const value = payload[legacyPrefix + name];
    return typeof value === 'string' ? value : '';
  };
  const claims = {
    namespace: claim('namespace'),
    name: claim('service-account.name'),
    uid: claim('service-account.uid'),
    secret: claim('secret.name'),
  };
  if (Object.values(claims).includes('') || payload['sub'] !== accountUserName(claims)) return undefined;
  return claims;
}

export function toObjectClaim({ metadata }: KubeObject): ObjectClaim {
  return { name: metadata.name, uid: metadata.uid ?? '' };
}

/** Issues ServiceAccount tokens. */
import type { KubeObject } from '@flotilla/api';
import type { SigningKey } from '@flotilla/base/token-signing';
import { accountUserName } from '../../request/user.ts';
import { type AccountClaims, type TokenClaims, toObjectClaim } from './claims.ts';

/** The extended lifetime of a projected token: one year. It replaces the lifetime that the kubelet requested. */
const extendedSeconds = 365 * 24 * 60 * 60;

export interface TokenOrder {
  readonly account: KubeObject;
  readonly audiences: readonly string[];
  /** The objects that the token is bound to: it is valid only while they exist. */
  readonly bound: Pick<AccountClaims, 'pod' | 'node' | 'secret'>;
  readonly lifeSeconds: number;
  /**
   * True if the token's lifetime is extended to one year. The `warnafter` claim then contains the expiration time that
   * was requested.
   */
  readonly isExtended: boolean;
  /** Identifies the token in audit logs. */
  readonly id: string;
  readonly nowMs: number;
}

export function issueToken(key: SigningKey, issuer: string, order: TokenOrder): Promise<string> {
  const { account, audiences, bound, lifeSeconds, isExtended, id, nowMs } = order;
  const nowSeconds = Math.floor(nowMs / 1_000);
  const { name, namespace = '' } = account.metadata;
  const claims: TokenClaims = {
    sub: accountUserName({ namespace, name }),
    aud: audiences,
    iat: nowSeconds,
    nbf: nowSeconds,
    exp: nowSeconds + (isExtended ? extendedSeconds : lifeSeconds),
    jti: id,
    'kubernetes.io': {
      namespace,
      serviceaccount: toObjectClaim(account),
      ...bound,
      ...(isExtended && { warnafter: nowSeconds + lifeSeconds }),
    },
  };
  return key.sign({ iss: issuer, ...claims, aud: [...audiences] });
}

/**
 * Authenticates bootstrap tokens, which a joining node uses to request its credentials. A token has the form
 * `ID.SECRET` and is backed by the Secret `bootstrap-token-ID` in kube-system. A token is not accepted unless its
 * Secret has all required fields.
 */
import { timingSafeEqual } from 'node:crypto';
import type { Clock } from '@flotilla/base';
import { type Secret, parseBootstrapToken, secrets } from '@flotilla/api';
import type { KnownObjects } from '../cache/known-objects.ts';
import { type User, authenticatedUser } from '../request/user.ts';
import type { TokenAuthenticator } from './authenticator.ts';

const tokenForm = /^([a-z0-9]{6})\.([a-z0-9]{16})$/;
const defaultGroup = 'system:bootstrappers';
const extraGroupForm = /^system:bootstrappers:[a-z0-9:-]{0,255}[a-z0-9]$/;

interface ShownToken {
  readonly id: string;
  readonly secret: string;
}

export function bootstrapTokens(objects: KnownObjects, clock: Clock): TokenAuthenticator {
  const userOf = (token: ShownToken): User | undefined => {
    const place = { kind: secrets, namespace: 'kube-system', name: `bootstrap-token-${token.id}` };
    const secret = objects.find(place) as Secret | undefined;
    return secret && secretUser(secret, token, clock.wallMs());
  };
  return async ({ token, audiences, signal }) => {
    const [, id, secret] = tokenForm.exec(token) ?? [];
    if (id === undefined || secret === undefined) return undefined;
    let user = userOf({ id, secret });
    if (!user) {
      await objects.renew([secrets], signal);
      user = userOf({ id, secret });
    }
    return user && { type: 'known', user, audiences };
  };
}

/**
 * Returns the user for a bootstrap token. Returns undefined if the token does not match the Secret, has expired, or may
 * not be used for authentication.
 */
function secretUser(secret: Secret, shown: ShownToken, nowMs: number): User | undefined {
  const token = parseBootstrapToken(secret);
  if (!token || secret.metadata.deletionTimestamp !== undefined) return undefined;
  if (!isSame(token.secret, shown.secret) || token.id !== shown.id) return undefined;
  const { endMs, extraGroups, mayAuthenticate } = token;
  if (endMs <= nowMs || !mayAuthenticate || !extraGroups.every((group) => extraGroupForm.test(group))) return undefined;
  return authenticatedUser(`system:bootstrap:${token.id}`, [...new Set([defaultGroup, ...extraGroups])].sort());
}

/** Returns true if two secrets are equal. The comparison takes constant time if they have the same length. */
function isSame(own: string, shown: string): boolean {
  const [left, right] = [Buffer.from(own), Buffer.from(shown)];
  return left.length === right.length && timingSafeEqual(left, right);
}

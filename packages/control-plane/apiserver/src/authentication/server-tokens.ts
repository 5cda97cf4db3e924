/**
 * Authenticates server tokens, which a joining server exchanges for the cluster's key files at the endpoint in
 * `rest/server-keys.ts`. A token has the form `ID.SECRET` and is backed by the Secret `server-token-ID` in kube-system.
 */
import { type Secret, secrets, serverTokenHash, parseServerToken, serverTokens } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { KnownObjects } from '../cache/known-objects.ts';
import { authenticatedUser } from '../request/user.ts';
import type { TokenAuthenticator } from './authenticator.ts';

/** The cluster's key files, which a joining server receives in exchange for its join token. */
export interface ServerKeyFiles {
  readonly directory: string;
  /** The paths of the key files, relative to `directory`. */
  readonly names: readonly string[];
}

export function serverTokenUsers(objects: KnownObjects, clock: Clock): TokenAuthenticator {
  return async ({ token, audiences, signal }) => {
    const [, id] = serverTokens.form.exec(token) ?? [];
    if (id === undefined) return undefined;
    // Always wait for the Secret cache to catch up first, because the token may just have been revoked.
    await objects.renew([secrets], signal);
    const secret = findServerToken(objects, id);
    const known = secret && parseServerToken(secret);
    if (known?.hash !== serverTokenHash(token) || known.endMs <= clock.wallMs()) return undefined;
    return { type: 'known', user: authenticatedUser(`flotilla:server-token:${id}`, [serverTokens.group]), audiences };
  };
}

export function findServerToken(objects: KnownObjects, id: string): Secret | undefined {
  const place = { kind: secrets, namespace: 'kube-system', name: serverTokens.secretPrefix + id };
  const secret = objects.find(place) as Secret | undefined;
  return secret?.metadata.deletionTimestamp === undefined ? secret : undefined;
}

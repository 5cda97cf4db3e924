/** Authenticates ServiceAccount tokens: bound tokens from a TokenRequest, and legacy tokens in Secrets. */
import { type Clock, errorMessageOf } from '@flotilla/base';
import type { VerifyingKey } from '@flotilla/base/token-signing';
import { type Kind, type Secret, secrets, serviceAccounts } from '@flotilla/api';
import type { JWTPayload } from 'jose';
import type { KnownObjects } from '../../cache/known-objects.ts';
import { type User, accountUser } from '../../request/user.ts';
import { type TokenAuthenticator, type TokenQuestion, type TokenVerdict, claimedIssuer } from '../authenticator.ts';
import { type AccountClaims, legacyIssuer, readLegacyClaims } from './claims.ts';
import { type FindObject, decidingKinds, invalidClaim, fallenLegacyClaim } from './claim-validation.ts';
import { signedPayloads } from './signed-payload.ts';

export interface AccountTokensOptions {
  readonly keys: readonly VerifyingKey[];
  readonly issuers: readonly string[];
  /** The audiences of this API server. Legacy tokens are valid for these audiences only. */
  readonly audiences: readonly string[];
  readonly objects: KnownObjects;
  readonly clock: Clock;
  /** Called with the Secret of a legacy token each time the token is used. */
  readonly noteUse: (secret: Secret) => void;
}

/** A token with a valid signature, and the kinds of the objects that it depends on. */
interface Signed {
  readonly user: User;
  readonly audiences: readonly string[];
  readonly kinds: readonly Kind[];
  /** Returns the reason why the token is no longer valid, or undefined if it is still valid. */
  fallen(find: FindObject): string | undefined;
}

export function accountTokens(options: AccountTokensOptions): TokenAuthenticator {
  const { issuers, objects, clock } = options;
  const payloads = signedPayloads(options.keys, clock);
  const understood = new WeakMap<JWTPayload, Signed>();

  const understand = (payload: JWTPayload, token: string): Signed => {
    const signed = understood.get(payload) ?? signedOf(payload, token, options);
    understood.set(payload, signed);
    return signed;
  };

  const judge = (signed: Signed, question: TokenQuestion): TokenVerdict | Promise<TokenVerdict> => {
    const audiences = signed.audiences.filter((audience) => question.audiences.includes(audience));
    if (audiences.length === 0) {
      const [own, asked] = [signed.audiences, question.audiences].map((list) => `[${list.map(quoted).join(' ')}]`);
      return { type: 'rejected', why: `token audiences ${own} is invalid for the target audiences ${asked}` };
    }
    const known: TokenVerdict = { type: 'known', user: signed.user, audiences };
    if (signed.fallen(objects.find) === undefined) return known;
    return objects.renew(signed.kinds, question.signal).then(() => {
      const why = signed.fallen(objects.find);
      return why === undefined ? known : { type: 'rejected', why };
    });
  };

  return (question) => {
    const { token } = question;
    const payload = payloads.known(token);
    if (payload) return judge(understand(payload, token), question);
    const issuer = claimedIssuer(token);
    if (issuer === undefined || !(issuer === legacyIssuer || issuers.includes(issuer))) return undefined;
    return payloads.verify(token).then(
      (verified) => judge(understand(verified, token), question),
      (error: unknown): TokenVerdict => ({ type: 'rejected', why: errorMessageOf(error) }),
    );
  };
}

function signedOf(payload: JWTPayload, token: string, { audiences, clock, noteUse }: AccountTokensOptions): Signed {
  if (payload.iss === legacyIssuer) {
    const claims = readLegacyClaims(payload);
    return {
      user: accountUser(claims ?? { namespace: '', name: '' }, { uid: claims?.uid ?? '' }),
      audiences,
      kinds: [serviceAccounts, secrets],
      fallen: (find) => (claims ? fallenLegacyClaim(claims, token, { find, noteUse }) : 'sub claim is invalid'),
    };
  }
  // The cast is safe because the token was signed with a trusted ServiceAccount key, so its claims have the format that
  // this server issues.
  const claims = payload['kubernetes.io'] as AccountClaims;
  const aud = payload.aud ?? audiences;
  return {
    user: accountUser({ namespace: claims.namespace, name: claims.serviceaccount.name }, userDetails(payload, claims)),
    audiences: typeof aud === 'string' ? [aud] : aud,
    kinds: decidingKinds(claims),
    fallen: (find) => invalidClaim(claims, find, clock.wallMs()),
  };
}

function userDetails({ jti }: JWTPayload, { serviceaccount, pod, node }: AccountClaims): Pick<User, 'uid' | 'extra'> {
  const extra = {
    ...(jti !== undefined && { 'credential-id': [`JTI=${jti}`] }),
    ...(node && { 'node-name': [node.name], ...(node.uid !== '' && { 'node-uid': [node.uid] }) }),
    ...(pod && { 'pod-name': [pod.name], 'pod-uid': [pod.uid] }),
  };
  const entries = Object.entries(extra).map(([key, value]) => [`authentication.kubernetes.io/${key}`, value] as const);
  return { uid: serviceaccount.uid, extra: Object.fromEntries(entries) };
}

function quoted(text: string): string {
  return JSON.stringify(text);
}

/** Authenticates OIDC ID tokens. */
import { type Clock, errorMessageOf } from '@flotilla/base';
import { type JWTPayload, type JWTVerifyOptions, decodeProtectedHeader, errors, jwtVerify } from 'jose';
import { quotedList } from '../../authorization/rules.ts';
import { type TokenAuthenticator, claimedIssuer } from '../authenticator.ts';
import { type KeySet, type Provider, openIdProvider } from './provider.ts';
import type { OidcSettings } from './settings.ts';

/** Allowed clock skew for a token issued in the future. */
const leewaySeconds = 60;

/**
 * Maps alternative issuer names to the issuer URL. Google's tokens name their issuer either with or without `https://`.
 */
const issuerNames: Readonly<Record<string, string>> = { 'accounts.google.com': 'https://accounts.google.com' };

export function idTokens(settings: OidcSettings, clock: Clock): TokenAuthenticator {
  const provider = openIdProvider(settings);
  return async ({ token, audiences }) => {
    const issuer = claimedIssuer(token);
    if (issuer === undefined || (issuerNames[issuer] ?? issuer) !== settings.issuer) return undefined;
    if (!provider.keys) await firstKeys(provider);
    try {
      const claims = await verifiedClaims(token, provider, {
        algorithms: [...settings.algorithms],
        audience: [...settings.audiences],
        currentDate: new Date(clock.wallMs()),
        clockTolerance: leewaySeconds,
      });
      const { exp = 0 } = claims;
      if (exp * 1_000 < clock.wallMs()) throw new Error(expiredText(exp));
      return { type: 'known', user: settings.userOf(claims), audiences };
    } catch (error) {
      return { type: 'rejected', why: problemOf(error, token, settings) };
    }
  };
}

/**
 * Fetches the provider's signing keys for the first time.
 * @throws Error if the provider is unreachable.
 */
async function firstKeys(provider: Provider): Promise<void> {
  try {
    await provider.readKeys();
  } catch (error) {
    throw new Error(`oidc: authenticator not initialized: ${errorMessageOf(error)}`, { cause: error });
  }
}

/**
 * Verifies a token with the provider's keys and returns its claims. If no cached key verifies the signature, the keys
 * are fetched again before the token is rejected.
 */
async function verifiedClaims(token: string, provider: Provider, options: JWTVerifyOptions): Promise<JWTPayload> {
  const { keys } = provider;
  try {
    if (keys) return await claimsBy(keys, token, options);
  } catch (error) {
    if (!isUnknownKey(error)) throw error;
  }
  return claimsBy(await provider.readKeys(), token, options);
}

async function claimsBy(keys: KeySet, token: string, options: JWTVerifyOptions): Promise<JWTPayload> {
  try {
    return (await jwtVerify(token, keys, options)).payload;
  } catch (error) {
    if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
    // A token without a key ID may be signed by any of the matching keys, so try each of them.
    for await (const key of error) {
      try {
        return (await jwtVerify(token, key, options)).payload;
      } catch (problem) {
        if (!isUnknownKey(problem)) throw problem;
      }
    }
    throw new errors.JWSSignatureVerificationFailed();
  }
}

function isUnknownKey(error: unknown): boolean {
  return error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWSSignatureVerificationFailed;
}

function problemOf(error: unknown, token: string, { algorithms, audiences }: OidcSettings): string {
  const problem = 'oidc: verify token';
  if (error instanceof errors.JWTExpired) return expiredText(Number(error.payload.exp));
  if (error instanceof errors.JWTClaimValidationFailed && error.claim === 'aud') {
    const shown = quotedList([error.payload.aud ?? []].flat());
    const expected = audiences.length === 1 ? JSON.stringify(audiences[0]) : `in ${quotedList(audiences)}`;
    return `${problem}: oidc: expected audience ${expected} got ${shown}`;
  }
  if (error instanceof errors.JOSEAlgNotAllowed) {
    const names = `expected ${quotedList(algorithms)} got ${JSON.stringify(decodeProtectedHeader(token).alg)}`;
    return `${problem}: oidc: id token signed with unsupported algorithm, ${names}`;
  }
  if (isUnknownKey(error)) return `${problem}: failed to verify signature: failed to verify id token signature`;
  const text = errorMessageOf(error);
  return text.startsWith('oidc: ') ? text : `${problem}: ${text}`;
}

function expiredText(exp: number): string {
  const date = new Date(exp * 1_000).toISOString().replace('T', ' ').slice(0, 19);
  return `oidc: verify token: oidc: token is expired (Token Expiry: ${date} +0000 UTC)`;
}

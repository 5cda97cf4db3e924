/** Authenticates OIDC ID tokens. */
import { type Clock, errorMessageOf, isRecord, memoizeRecent } from '@flotilla/base';
import type { Outside } from '../../egress/outside.ts';
import type { TokenAuthenticator } from '../authenticator.ts';
import { type Provider, fetchText, openIdProvider } from './provider.ts';
import type { OidcSettings } from './settings.ts';
import {
  type Claims,
  type SignedClaims,
  findProblem,
  isSignedBy,
  issuerOf,
  parseSignedClaims,
} from './signed-claims.ts';

/**
 * Maps alternative issuer names to the issuer URL. Google's tokens name their issuer either with or without `https://`.
 */
const issuerNames = new Map([['accounts.google.com', 'https://accounts.google.com']]);
/** The number of issuers of distributed claims whose keys are kept. */
const claimIssuersMax = 16;

export function idTokens(
  settings: OidcSettings,
  { clock, outside }: { readonly clock: Clock; readonly outside: Outside },
): TokenAuthenticator {
  const { ca, groupsClaim } = settings;
  const provider = openIdProvider(settings, outside);
  const claimProviderOf = memoizeRecent(claimIssuersMax, (issuer: string) => openIdProvider({ issuer, ca }, outside));

  /** If no known key verifies the signature, the keys are fetched again before the token is rejected. */
  const verify = async (token: SignedClaims, signer: Provider): Promise<Claims> => {
    const problem = findProblem(token, { ...settings, nowMs: clock.wallMs() });
    if (problem !== undefined) throw new Error(`oidc: verify token: oidc: ${problem}`);
    if (isSignedBy(token, signer.keys ?? []) || isSignedBy(token, await signer.readKeys())) return token.claims;
    throw new Error('oidc: verify token: failed to verify signature: failed to verify id token signature');
  };

  /** A token may name a URL instead of the groups, from which a second signed token has them. */
  const withDistributedGroups = async (claims: Claims): Promise<Claims> => {
    const { _claim_names: names, _claim_sources: sources } = claims;
    if (groupsClaim === '' || Object.hasOwn(claims, groupsClaim) || names === undefined) return claims;
    if (sources === undefined) throw new Error('oidc: no claim sources');
    const source = isRecord(names) && isRecord(sources) && sources[String(names[groupsClaim])];
    const { endpoint, access_token: bearer } = isRecord(source) ? source : {};
    if (typeof endpoint !== 'string' || endpoint === '') return claims;
    const headers = typeof bearer === 'string' && bearer !== '' ? { authorization: `Bearer ${bearer}` } : {};
    const token = parseSignedClaims((await fetchText(endpoint, { ca, outside, headers })).trim());
    const issuer = token && issuerOf(token);
    if (!token || issuer === undefined) throw new Error('the endpoint did not return a JWT with an issuer');
    const found = await verify(token, claimProviderOf(issuer));
    if (!Object.hasOwn(found, groupsClaim)) throw new Error(`the endpoint's JWT has no claim ${groupsClaim}`);
    return { ...claims, [groupsClaim]: found[groupsClaim] };
  };

  return async ({ token: text, audiences }) => {
    const token = parseSignedClaims(text);
    const issuer = token && issuerOf(token);
    if (!token || issuer === undefined || (issuerNames.get(issuer) ?? issuer) !== settings.issuer) return undefined;
    if (!provider.keys) await provider.readKeys().catch(prefixError('oidc: authenticator not initialized'));
    try {
      const own = await verify(token, provider);
      const claims = await withDistributedGroups(own).catch(prefixError('oidc: could not expand distributed claims'));
      return { type: 'known', user: settings.userOf(claims), audiences };
    } catch (error) {
      return { type: 'rejected', why: errorMessageOf(error) };
    }
  };
}

function prefixError(prefix: string): (cause: unknown) => never {
  return (cause) => {
    throw new Error(`${prefix}: ${errorMessageOf(cause)}`, { cause });
  };
}

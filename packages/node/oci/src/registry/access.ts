/**
 * Implements registry authentication: basic auth, or a bearer token from a token server. The `WWW-Authenticate`
 * challenge of a rejected request determines which one is used.
 */
import { Buffer } from 'node:buffer';
import { isRecord, stringOrEmpty } from '@flotilla/base';
import type { AuthConfig } from '@flotilla/cri';

export interface Challenge {
  /** The authentication scheme in lower case, such as `bearer`. */
  readonly scheme: string;
  readonly parameters: ReadonlyMap<string, string>;
}

/** Parses a `WWW-Authenticate` header, such as `Bearer realm="https://auth.example.com/token",service="registry"`. */
export function parseChallenges(header: string): readonly Challenge[] {
  const challenges: { scheme: string; parameters: Map<string, string> }[] = [];
  for (const [, name, quoted, plain, scheme] of header.matchAll(
    /\b(\w+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,]*))|\b(\w+)/g,
  )) {
    if (scheme !== undefined) challenges.push({ scheme: scheme.toLowerCase(), parameters: new Map() });
    else if (name !== undefined) challenges.at(-1)?.parameters.set(name.toLowerCase(), quoted ?? plain ?? '');
  }
  return challenges;
}

export function basicAuthorization({ username = '', password = '', auth }: AuthConfig): string {
  return `Basic ${auth ?? Buffer.from(`${username}:${password}`).toString('base64')}`;
}

export interface TokenRequest {
  readonly url: string;
  readonly method: 'GET' | 'POST';
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string;
}

/**
 * Builds the token request for a bearer challenge. Returns undefined if the challenge has no valid `realm` URL.
 * @param scope is asked for in addition to the challenge's scopes, such as `repository:team/app:pull`
 */
export function tokenRequest(
  { parameters }: Challenge,
  { scope, auth }: { readonly scope: string; readonly auth: AuthConfig | undefined },
): TokenRequest | undefined {
  const realm = parameters.get('realm');
  if (realm === undefined || !URL.canParse(realm)) return undefined;
  const service = parameters.get('service') ?? '';
  const scopes = [...new Set([...(parameters.get('scope')?.split(' ') ?? []), scope])];
  if (auth?.identity_token !== undefined) {
    const form = {
      grant_type: 'refresh_token',
      refresh_token: auth.identity_token,
      client_id: 'flotilla',
      service,
      scope: scopes.join(' '),
    };
    const headers = { 'content-type': 'application/x-www-form-urlencoded' };
    return { url: realm, method: 'POST', headers, body: new URLSearchParams(form).toString() };
  }
  const url = new URL(realm);
  if (service !== '') url.searchParams.set('service', service);
  for (const one of scopes) url.searchParams.append('scope', one);
  const headers = auth ? { authorization: basicAuthorization(auth) } : {};
  return { url: url.href, method: 'GET', headers };
}

/** The lifetime of a token whose server states none, as the distribution specification says. */
const defaultLifetimeSeconds = 60;

/** Reads a token server's response. Returns undefined if it has no token. */
export function readBearerToken(answer: unknown): { readonly token: string; readonly lifetimeMs: number } | undefined {
  const { token, access_token: accessToken, expires_in: seconds } = isRecord(answer) ? answer : {};
  const found = [accessToken, token].map(stringOrEmpty).find((one) => one !== '');
  if (found === undefined) return undefined;
  return {
    token: found,
    lifetimeMs: 1000 * (typeof seconds === 'number' && seconds > 0 ? seconds : defaultLifetimeSeconds),
  };
}

/**
 * A client for an OIDC provider. It finds the provider's signing keys (JWKS) through OIDC discovery, and fetches them
 * again when a token is signed by an unknown key.
 */
import { parseJson } from '@flotilla/api';
import { askText, redirectOf } from '../../egress/ask-json.ts';
import type { Outside } from '../../egress/outside.ts';
import type { OidcSettings } from './settings.ts';
import { type ProviderKey, readKeySet } from './signed-claims.ts';

type KeySet = readonly ProviderKey[];

export interface Provider {
  /** The most recently fetched keys; undefined before the first fetch. */
  readonly keys: KeySet | undefined;
  /** Fetches the keys; concurrent calls share one request. @throws Error if the provider is unreachable. */
  readKeys(): Promise<KeySet>;
}

const timeoutMs = 30_000;
/** Go's client has the same limit. */
const requestsMax = 10;

interface Fetching {
  readonly ca: string | undefined;
  readonly outside: Outside;
  /** They are sent only to the origin of the first URL. */
  readonly headers?: Readonly<Record<string, string>>;
}

/** Fetches a document of a provider. Redirects are followed, but never from HTTPS to plain HTTP. */
export async function fetchText(address: string, { ca, outside, headers = {} }: Fetching): Promise<string> {
  const first = new URL(address);
  for (let [url, requests] = [first, 1]; ; requests++) {
    try {
      const sent = url.origin === first.origin ? headers : {};
      return await askText({ method: 'GET', url, headers: sent, tls: { ca }, outside, timeoutMs });
    } catch (error) {
      const location = error instanceof Error ? redirectOf(error) : undefined;
      const next: URL | undefined = location === undefined ? undefined : new URL(location, url);
      if (!next || requests === requestsMax || ![url.protocol, 'https:'].includes(next.protocol)) throw error;
      url = next;
    }
  }
}

export function openIdProvider(
  {
    issuer,
    ca,
    discoveryUrl = `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`,
  }: Pick<OidcSettings, 'ca' | 'discoveryUrl' | 'issuer'>,
  outside: Outside,
): Provider {
  const get = async (url: string): Promise<unknown> => parseJson(await fetchText(url, { ca, outside }));
  let keysUrl: string | undefined;
  let keys: KeySet | undefined;
  let reading: Promise<KeySet> | undefined;

  const discover = async (): Promise<string> => {
    const document = await get(discoveryUrl);
    const { issuer: named, jwks_uri: url } = document as Readonly<Record<string, unknown>>;
    if (named !== issuer) {
      const names = `expected ${JSON.stringify(issuer)} got ${JSON.stringify(named ?? '')}`;
      throw new Error(`oidc: issuer did not match the issuer returned by provider, ${names}`);
    }
    if (typeof url !== 'string') throw new Error('oidc: the discovery document has no jwks_uri');
    return url;
  };
  const read = async (): Promise<KeySet> => {
    keysUrl ??= await discover();
    keys = readKeySet(await get(keysUrl));
    return keys;
  };
  return {
    get keys() {
      return keys;
    },
    readKeys() {
      reading ??= read().finally(() => {
        reading = undefined;
      });
      return reading;
    },
  };
}

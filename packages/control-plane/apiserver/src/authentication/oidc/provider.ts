/**
 * A client for an OIDC provider. It finds the provider's signing keys (JWKS) through OIDC discovery, and fetches them
 * again when a token is signed by an unknown key.
 */
import { type JSONWebKeySet, createLocalJWKSet } from 'jose';
import { askJson } from '../../egress/ask-json.ts';
import type { OidcSettings } from './settings.ts';

export type KeySet = ReturnType<typeof createLocalJWKSet>;

export interface Provider {
  /** The most recently fetched keys; undefined before the first fetch. */
  readonly keys: KeySet | undefined;
  /** Fetches the keys; concurrent calls share one request. @throws Error if the provider is unreachable. */
  readKeys(): Promise<KeySet>;
}

const timeoutMs = 30_000;

export function openIdProvider({
  issuer,
  ca,
  discoveryUrl = `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`,
}: Pick<OidcSettings, 'ca' | 'discoveryUrl' | 'issuer'>): Provider {
  const get = (url: string): Promise<unknown> => askJson({ method: 'GET', url: new URL(url), tls: { ca }, timeoutMs });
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
    keys = createLocalJWKSet((await get(keysUrl)) as JSONWebKeySet);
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

/** OIDC discovery for ServiceAccount tokens, so that external parties can verify them. */
import type { VerifyingKey } from '@flotilla/base/token-signing';
import { type Answer, type Exchange, jsonAnswer } from '../../http/exchange.ts';

const configurationPath = '/.well-known/openid-configuration';
const keysPath = '/openid/v1/jwks';
const headers = { 'cache-control': 'public, max-age=3600' };

export interface DiscoveryOptions {
  readonly issuer: string;
  /** The JWKS URL to publish in the discovery document. Default: the JWKS endpoint of this API server. */
  readonly jwksUri: string | undefined;
  /** Returns the `host:port` at which pods reach this server. */
  readonly address: () => string;
  readonly keys: readonly VerifyingKey[];
}

/**
 * Returns a handler that serves the OIDC discovery document and the JWKS. The handler returns undefined for any other
 * path.
 */
export function accountDiscovery(options: DiscoveryOptions): (exchange: Exchange) => Answer | undefined {
  const { issuer, jwksUri, address } = options;
  // Serve nothing unless the issuer is an https URL without a query or fragment, because OIDC clients reject any other
  // issuer.
  if (!issuer.startsWith('https://') || /[?#]/.test(issuer)) return () => undefined;
  const keys = options.keys.map(({ id, algorithm, key }) => ({
    use: 'sig',
    ...key.export({ format: 'jwk' }),
    kid: id,
    alg: algorithm,
  }));
  return ({ url }) => {
    switch (url.pathname.replace(/(.)\/$/, '$1')) {
      case configurationPath:
        return jsonAnswer(
          200,
          {
            issuer,
            jwks_uri: jwksUri ?? `https://${address()}${keysPath}`,
            response_types_supported: ['id_token'],
            subject_types_supported: ['public'],
            id_token_signing_alg_values_supported: [...new Set(keys.map(({ alg }) => alg))].sort(),
          },
          headers,
        );
      case keysPath:
        return jsonAnswer(200, { keys }, { ...headers, 'content-type': 'application/jwk-set+json' });
      default:
        return undefined;
    }
  };
}

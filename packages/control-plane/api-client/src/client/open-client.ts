/** Creates clients of an API server, over gRPC or REST. */
import { OperatingError, systemClock } from '@flotilla/base';
import { aggregatedTransport } from '../transport/aggregated-transport.ts';
import { grpcTransport } from '../transport/grpc-transport.ts';
import { replaceableTransport } from '../transport/replaceable-transport.ts';
import { spreadTransport } from '../transport/spread-transport.ts';
import type { Transport } from '../transport/transport.ts';
import { type ApiClient, type ApiClientTls, type ApiClientOptions, checkOptions, retryingClient } from './client.ts';

/**
 * Creates an API client. The client does not connect until its first call.
 * @throws OperatingError `INVALID_SERVER` if the server's URL is malformed, or is an HTTPS URL and `tls` is missing,
 *   or if the transport is `grpc` and the options need REST
 */
export function createApiClient(options: ApiClientOptions): ApiClient {
  return retryingClient(transportOf(options), options);
}

export interface RenewableClient {
  readonly client: ApiClient;
  /** Replaces the client certificate and key (both in PEM format) for all later calls. */
  readonly renew: (credential: { readonly cert: string; readonly key: string }) => void;
}

/**
 * Creates a client whose certificate can be rotated while the client is in use. Such a client cannot campaign in a
 * fenced leader election (see replaceable-transport.ts).
 */
export function createRenewableClient(options: ApiClientOptions): RenewableClient {
  const transport = replaceableTransport(transportOf(options));
  return {
    client: retryingClient(transport, options),
    renew({ cert, key }) {
      const tls = options.tls && { ...options.tls, cert, key };
      const protocol = transport.protocol() === 'rest' ? 'rest' : options.transport;
      transport.replace(transportOf({ ...options, transport: protocol, tls, token: undefined }));
    },
  };
}

function transportOf(options: ApiClientOptions): Transport {
  const { transport = 'auto', grpcEngine: engine = 'grpc-js', token } = options;
  const { url, tls, metadata, timeoutMs, openRest } = checkOptions(options);
  if (url.protocol === 'https:' && !tls)
    throw new OperatingError('INVALID_SERVER', `${options.server} needs a certificate authority to verify it`);
  const restOnly = findRestOnlyFeature(url, options);
  if (restOnly !== undefined && transport === 'grpc')
    throw new OperatingError('INVALID_SERVER', `gRPC does not support ${restOnly}: use the transport "auto" or "rest"`);
  switch (restOnly === undefined ? transport : 'rest') {
    case 'auto':
    case 'grpc': {
      const target = url.port === '' ? `${url.hostname}:${tls ? 443 : 80}` : url.host;
      const { credentialPlugin } = options;
      const settings = { target, credentialPlugin, engine, tls: tls && channelTls(tls), token, metadata, timeoutMs };
      const open = (): Transport =>
        aggregatedTransport(grpcTransport(settings), openRest, { fallsBack: transport === 'auto' });
      return options.spreadsWrites ? spreadTransport(open, systemClock) : open();
    }
    case 'rest':
      return openRest();
  }
}

function findRestOnlyFeature({ pathname }: URL, options: ApiClientOptions): string | undefined {
  if (pathname !== '/') return "a path in the server's URL";
  if (options.skipsTlsVerification) return 'skipping TLS verification';
  if (options.dial) return 'a proxy';
  if (Object.keys(options.headers ?? {}).length > 0) return 'additional headers';
  return options.credentialPlugin?.current().cert === undefined ? undefined : 'certificates from a plugin';
}

function channelTls({ ca, cert, key, serverName }: ApiClientTls) {
  return { ca, ...(cert && { cert }), ...(key && { key }), ...(serverName !== undefined && { serverName }) };
}

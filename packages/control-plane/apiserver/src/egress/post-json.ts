/**
 * Posts JSON to a webhook that is addressed by a URL or by a Service in the cluster. The webhook's TLS certificate is
 * verified with the `caBundle` of its client configuration.
 */
import type { Duplex } from 'node:stream';
import type { admissionregistrationV1 as v1, Kind, KubeObject } from '@flotilla/api';
import { askJson } from './ask-json.ts';
import type { ClusterDial } from './dial.ts';
import { serviceAddress } from './service-address.ts';

export interface WebhookNetwork {
  /** Connects to addresses in the cluster's network. */
  readonly dial: ClusterDial;
  readonly reader: {
    get<T extends KubeObject>(kind: Kind<T>, name: string, namespace?: string): Promise<T | undefined>;
    list<T extends KubeObject>(kind: Kind<T>, namespace?: string): Promise<readonly T[]>;
  };
}

export interface WebhookCall {
  readonly client: v1.WebhookClientConfig;
  readonly body: unknown;
  readonly timeoutSeconds: number;
  /** Maximum size of the response body. Default: the default of `askJson` (3 MiB). */
  readonly answerMaxBytes?: number;
}

interface Place {
  readonly url: URL;
  readonly connect?: () => Promise<Duplex>;
}

function placeOf({ url, service }: v1.WebhookClientConfig, { dial, reader }: WebhookNetwork): Place {
  if (url !== undefined) return { url: new URL(url) };
  const { namespace = '', name = '', port = 443, path = '' } = service ?? {};
  return {
    url: new URL(`https://${name}.${namespace}.svc:${port}${path === '' ? '/' : path}`),
    connect: async () => dial(await serviceAddress(reader, { namespace, name, port })),
  };
}

/**
 * Posts a JSON body to a webhook and returns the parsed response.
 * @throws OperatingError with Kubernetes' message if the call fails or times out.
 */
export function postJson(
  { client, body, timeoutSeconds, answerMaxBytes }: WebhookCall,
  network: WebhookNetwork,
): Promise<unknown> {
  const place = placeOf(client, network);
  place.url.searchParams.set('timeout', `${timeoutSeconds}s`);
  const ca = Buffer.from(client.caBundle ?? '', 'base64').toString();
  const timeoutMs = timeoutSeconds * 1000;
  return askJson({ method: 'POST', ...place, body, timeoutMs, answerMaxBytes, ...(ca !== '' && { tls: { ca } }) });
}

/** Builds `Host` CRDs with the two versions, v1 and v2, that the webhook in `converter.ts` converts between. */
import { until } from '@flotilla/base/test/support/until';
import type { RestClient } from './cluster.ts';

export const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
const text = { type: 'string' };

function version(name: string, storage: boolean, properties: object): object {
  const spec = { type: 'object', properties };
  const selectableFields = Object.keys(properties).map((field) => ({ jsonPath: `.spec.${field}` }));
  return {
    name,
    served: true,
    storage,
    selectableFields,
    schema: { openAPIV3Schema: { type: 'object', properties: { spec } } },
  };
}

export interface HostsOptions {
  readonly group: string;
  readonly stored: 'v1' | 'v2';
  /** The URL and CA of the conversion webhook. Default: no webhook, so the conversion strategy is `None`. */
  readonly webhook?: { readonly url: string; readonly ca: string };
}

export function hostsDefinition({ group, stored, webhook }: HostsOptions): {
  readonly spec: object;
  readonly metadata: object;
} {
  const clientConfig = webhook && { url: webhook.url, caBundle: Buffer.from(webhook.ca).toString('base64') };
  return {
    metadata: { name: `hosts.${group}` },
    spec: {
      group,
      scope: 'Namespaced',
      names: { plural: 'hosts', kind: 'Host' },
      conversion: clientConfig
        ? { strategy: 'Webhook', webhook: { clientConfig, conversionReviewVersions: ['v1'] } }
        : { strategy: 'None' },
      versions: [
        version('v1', stored === 'v1', { hostPort: text, note: text }),
        version('v2', stored === 'v2', { host: text, port: text, note: text }),
      ],
    },
  };
}

export const hostsAt = (apiVersion: string): string => `/apis/${apiVersion}/namespaces/default/hosts`;

export function host(apiVersion: string, name: string, spec: object): object {
  return { apiVersion, kind: 'Host', metadata: { name }, spec };
}

/** Creates the `Host` CRD and waits until the client's API server serves it. */
export async function defineHosts(client: RestClient, options: HostsOptions): Promise<void> {
  const made = await client.create(definitions, hostsDefinition(options));
  if (made.code !== 201) throw new Error(made.text);
  await until(async () => (await client.get(hostsAt(`${options.group}/v2`))).code !== 404);
}

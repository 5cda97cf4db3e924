/** Reads and extends the `caBundle` fields of the objects that tell the API server about an operator's webhooks. */
import { X509Certificate } from 'node:crypto';
import {
  type KubeObject,
  customResourceDefinitions,
  mutatingWebhookConfigurations,
  validatingWebhookConfigurations,
} from '@flotilla/api';
import type { ResourceType } from '../client/client.ts';
import { type Installation, definitionNameOf, qualifiedName } from './names.ts';

/** A cluster-scoped object that has a `caBundle`. */
export interface BundleHolder {
  readonly kind: ResourceType;
  readonly name: string;
}

export interface ClientConfig {
  caBundle?: string;
  readonly url?: string;
  readonly service?: { readonly namespace: string; readonly name: string };
}

type Served = { readonly kind: ResourceType } & Partial<Record<'validate' | 'mutate' | 'convert', unknown>>;

/** Returns the objects that refer to an operator's webhooks. There are none if it has no webhook. */
export function bundleHolders(operator: Served, installation: Installation): readonly BundleHolder[] {
  const name = qualifiedName(installation);
  return [
    ...(operator.validate ? [{ kind: validatingWebhookConfigurations, name }] : []),
    ...(operator.mutate ? [{ kind: mutatingWebhookConfigurations, name }] : []),
    ...(operator.convert ? [{ kind: customResourceDefinitions, name: definitionNameOf(operator.kind) }] : []),
  ];
}

/** @throws Error if the object has no webhook */
export function clientConfigsOf(object: KubeObject): readonly ClientConfig[] {
  type Webhook = { readonly clientConfig?: ClientConfig };
  const { webhooks = [], spec } = object as { webhooks?: Webhook[]; spec?: { conversion?: { webhook?: Webhook } } };
  const configs = [...webhooks, spec?.conversion?.webhook].flatMap((webhook) => webhook?.clientConfig ?? []);
  if (configs.length === 0) throw new Error(`the ${object.kind} ${object.metadata.name} has no webhook`);
  return configs;
}

/** Returns the name that the API server expects in the webhook's certificate. */
export function hostOf({ url, service }: ClientConfig): string {
  return service ? `${service.name}.${service.namespace}.svc` : new URL(url ?? '').hostname.replace(/^\[|\]$/g, '');
}

/**
 * Adds CAs to a `caBundle` in place, and removes the expired ones. No other CA is ever removed, because another replica
 * may still serve a certificate from it.
 * @returns the number of CAs in the bundle
 */
export function extendBundle(config: ClientConfig, authorities: readonly string[], nowMs: number): number {
  const text = [Buffer.from(config.caBundle ?? '', 'base64').toString(), ...authorities].join('');
  const found = new Set(text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g));
  const kept = [...found].filter((pem) => expiryMs(pem) > nowMs);
  config.caBundle = Buffer.from(kept.map((pem) => `${pem}\n`).join('')).toString('base64');
  return kept.length;
}

/** Returns the time at which a certificate expires, or 0 if it is malformed. */
export function expiryMs(pem: string): number {
  try {
    return Date.parse(new X509Certificate(pem).validTo);
  } catch (error) {
    if (error instanceof Error && 'code' in error) return 0;
    throw error;
  }
}

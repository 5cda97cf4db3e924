/** The certificates of Ingresses, from Secrets, by the name that a client asks for. */
import { type SecureContext, createSecureContext } from 'node:tls';
import type { Ingress, Secret } from '@flotilla/api';
import { type Logger, errorMessageOf } from '@flotilla/base';
import { byAge, wildcardFor } from '../hosts/claims.ts';

export interface CertificateInput {
  readonly ingresses: readonly Ingress[];
  secret(namespace: string, name: string): Secret | undefined;
  readonly logger: Logger;
}

/** Host → namespace → certificate. The host `*` stands for any. */
export type Certificates = ReadonlyMap<string, ReadonlyMap<string, SecureContext>>;

/** If two Ingresses have a certificate for the same host, that of the older one is shown. */
export function collectCertificates({ ingresses, secret, logger }: CertificateInput): Certificates {
  const found = new Map<string, Map<string, SecureContext>>();
  for (const { metadata, spec } of [...ingresses].sort(byAge)) {
    const { namespace = '' } = metadata;
    for (const { hosts = [], secretName = '' } of spec.tls ?? []) {
      const context = cachedContext(secret(namespace, secretName), logger);
      if (!context) continue;
      for (const host of hosts.length === 0 ? ['*'] : hosts) {
        const offers = found.get(host) ?? new Map<string, SecureContext>();
        found.set(host, offers.has(namespace) ? offers : offers.set(namespace, context));
      }
    }
  }
  return found;
}

/** Parsing a key takes milliseconds, and an Ingress may name one Secret thousands of times. */
const contexts = new WeakMap<Secret, SecureContext | undefined>();

function cachedContext(secret: Secret | undefined, logger: Logger): SecureContext | undefined {
  if (secret && !contexts.has(secret)) contexts.set(secret, contextOf(secret, logger));
  return secret && contexts.get(secret);
}

function contextOf(secret: Secret, logger: Logger): SecureContext | undefined {
  const [cert, key] = ['tls.crt', 'tls.key'].map((entry) => Buffer.from(secret.data?.[entry] ?? '', 'base64'));
  if (!cert?.length || !key?.length) return undefined;
  try {
    return createSecureContext({ cert, key });
  } catch (error) {
    logger.warn('invalid TLS certificate', { secret: secret.metadata.name, reason: errorMessageOf(error) });
    return undefined;
  }
}

export interface CertificateRights {
  /** The namespaces that get the requests for the name; undefined if none does. */
  readonly namespaces: ReadonlySet<string> | undefined;
  suppliesDefaults(namespace: string): boolean;
}

/**
 * Returns the most exact certificate of a namespace that gets the name's requests, or else of one that supplies defaults.
 * Returns undefined if there is none.
 */
export function certificateFor(
  certificates: Certificates,
  serverName: string,
  { namespaces, suppliesDefaults }: CertificateRights,
): SecureContext | undefined {
  const name = serverName.toLowerCase();
  const offers = [name, wildcardFor(name), '*'].flatMap((host) => [...(certificates.get(host) ?? [])]);
  const own = offers.find(([namespace]) => namespaces?.has(namespace) ?? true);
  return (own ?? offers.find(([namespace]) => suppliesDefaults(namespace)))?.[1];
}

/**
 * Loads the TLS certificates of Ingresses from their Secrets, and selects a certificate by the server name (SNI) that a
 * client requests.
 */
import { type SecureContext, createSecureContext } from 'node:tls';
import type { Ingress, Secret } from '@flotilla/api';
import { type Logger, errorMessageOf } from '@flotilla/base';
import { byAge, wildcardFor } from '../hosts/claims.ts';

export interface CertificateInput {
  readonly ingresses: readonly Ingress[];
  secret(namespace: string, name: string): Secret | undefined;
  readonly logger: Logger;
}

/** The loaded certificates, by host and then by namespace. The host `*` matches any server name. */
export type Certificates = ReadonlyMap<string, ReadonlyMap<string, SecureContext>>;

/**
 * Loads the certificates that the Ingresses refer to. If two Ingresses have a certificate for the same host, the older
 * Ingress takes precedence.
 */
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

/**
 * A cache of the TLS context of each Secret. Parsing a key takes milliseconds, and an Ingress may refer to one Secret
 * thousands of times.
 */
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
  /** The namespaces that receive the requests for the server name, or undefined if there are none. */
  readonly namespaces: ReadonlySet<string> | undefined;
  suppliesDefaults(namespace: string): boolean;
}

/**
 * Returns the certificate for a server name, or undefined if there is none. It picks the most specific certificate from
 * a namespace that receives the requests for that name, or else from a namespace that supplies the default certificate.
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

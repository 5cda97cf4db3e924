/** The certificates of Ingresses, from Secrets, by the name that a client asks for. */
import { type SecureContext, createSecureContext } from 'node:tls';
import type { Ingress, Secret } from '@flotilla/api';
import { type Logger, messageOf } from '@flotilla/base';
import { byAge } from '../routes/table.ts';

export interface CertificateInput {
  readonly ingresses: readonly Ingress[];
  secret(namespace: string, name: string): Secret | undefined;
  readonly logger: Logger;
}

/** Host → certificate; `*` stands for any. */
export type Certificates = ReadonlyMap<string, SecureContext>;

/** If two Ingresses have a certificate for the same host, that of the older one is shown. */
export function certificatesOf({ ingresses, secret, logger }: CertificateInput): Certificates {
  const found = new Map<string, SecureContext>();
  for (const { metadata, spec } of [...ingresses].sort(byAge)) {
    for (const { hosts = [], secretName = '' } of spec.tls ?? []) {
      const context = cachedContext(secret(metadata.namespace ?? '', secretName), logger);
      const names = (hosts.length === 0 ? ['*'] : hosts).filter((host) => !found.has(host));
      if (context) names.forEach((host) => found.set(host, context));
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
    logger.warn('invalid TLS certificate', { secret: secret.metadata.name, reason: messageOf(error) });
    return undefined;
  }
}

/** Returns undefined when no Ingress has a certificate for the name. */
export function certificateFor(certificates: Certificates, serverName: string): SecureContext | undefined {
  const name = serverName.toLowerCase();
  return certificates.get(name) ?? certificates.get(name.replace(/^[^.]+/u, '*')) ?? certificates.get('*');
}

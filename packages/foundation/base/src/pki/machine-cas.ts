/**
 * Loads the CA certificates that this machine trusts, from the same locations as Go and containerd. By default Node.js
 * uses only its own bundled list.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { tolerate } from '../errors.ts';

const bundles = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
  '/etc/ssl/cert.pem',
];
const directories = ['/etc/ssl/certs', '/etc/pki/tls/certs'];

/**
 * Returns the trusted CA certificates as PEM: the machine's (or those bundled with Node.js if the machine has none),
 * plus those in `NODE_EXTRA_CA_CERTS`.
 */
export function machineCas(env: Readonly<NodeJS.ProcessEnv>): readonly string[] {
  const listed = (env['SSL_CERT_DIR']?.split(':') ?? directories).flatMap((directory) =>
    ifReadable(() => readdirSync(directory)).map((name) => join(directory, name)),
  );
  const bundle = env['SSL_CERT_FILE'];
  const own = new Set([...(bundle ? [bundle] : bundles), ...listed].flatMap(certificatesIn));
  return [...(own.size > 0 ? own : rootCertificates), ...certificatesIn(env['NODE_EXTRA_CA_CERTS'] ?? '')];
}

function certificatesIn(path: string): readonly string[] {
  const pem = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;
  return ifReadable(() => readFileSync(path, 'latin1').match(pem) ?? []);
}

function ifReadable(read: () => readonly string[]): readonly string[] {
  return tolerate(['ENOENT', 'EACCES', 'EISDIR', 'ENOTDIR'], read) ?? [];
}

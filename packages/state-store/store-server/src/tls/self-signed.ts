/**
 * Generates self-signed certificates for `--auto-tls` and `--peer-auto-tls`, as etcd does. No CA signs them, so they
 * encrypt the connection but do not authenticate the member. They are stored in the data directory and reused on later
 * starts, even after they expire, because a client may trust that exact certificate.
 *
 * Invariant: if both the certificate file and the key file exist, they are complete and match each other.
 */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { type Logger, OperatingError, errorMessageOf, writeFileAtomically } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { syncDirectoryNow } from '@flotilla/base/sync-directory';
import type { PairFiles, SelfSigned } from './options.ts';

const yearMs = 365 * 24 * 60 * 60 * 1000;

export interface SelfSignedPair {
  readonly pair: PairFiles;
  readonly selfSigned: SelfSigned;
}

/**
 * Generates a self-signed certificate and key unless both files exist. If only one exists, an earlier start crashed,
 * and both are regenerated.
 * @throws OperatingError `TLS_FILES` if the existing files are invalid, or new ones cannot be written.
 */
export async function ensureSelfSigned({ pair, selfSigned }: SelfSignedPair, logger: Logger): Promise<void> {
  if (existsSync(pair.cert) && existsSync(pair.key)) return checkPair(pair, logger);
  const nowMs = Date.now();
  const notAfter = new Date(nowMs + selfSigned.validityYears * yearMs);
  logger.warn('automatically generate certificates', {
    'certificate-validity-bound-not-after': notAfter.toISOString(),
  });
  const { certificate, key } = await makeCertificate({
    subject: { organization: 'etcd' },
    purpose: { type: 'self-signed-server', hosts: selfSigned.hosts },
    notBefore: new Date(nowMs),
    notAfter,
    curve: 'P-521',
  });
  try {
    save(pair, { certificate, key }, selfSigned.dataDir);
  } catch (error) {
    const text = `${pair.cert} can't be created: ${errorMessageOf(error)}. Use another --data-dir, or provide certificates`;
    throw new OperatingError('TLS_FILES', text, { cause: error });
  }
  logger.info('created cert file', { path: pair.cert });
  logger.info('created key file', { path: pair.key });
}

function checkPair({ cert, key }: PairFiles, logger: Logger): void {
  let certificate: X509Certificate;
  try {
    certificate = new X509Certificate(readFileSync(cert));
    if (!certificate.checkPrivateKey(createPrivateKey(readFileSync(key)))) {
      throw new Error('the key does not match the certificate');
    }
  } catch (error) {
    const text = `${cert}, ${key}: ${errorMessageOf(error)}. Remove both and restart to generate new ones`;
    throw new OperatingError('TLS_FILES', text, { cause: error });
  }
  if (Date.parse(certificate.validTo) > Date.now()) return;
  logger.warn('a self-signed certificate has expired: remove it and its key, and restart to generate new ones', {
    path: cert,
    notAfter: certificate.validTo,
  });
}

function save(
  { cert, key }: PairFiles,
  content: { readonly certificate: string; readonly key: string },
  dataDir: string,
): void {
  const directory = dirname(cert);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  // Durably remove leftover files first, so that a crash cannot leave a new key next to an old certificate.
  for (const file of [cert, key]) rmSync(file, { force: true });
  syncDirectoryNow(directory);
  writeFileAtomically(key, content.key, { mode: 0o600, flush: true });
  writeFileAtomically(cert, content.certificate, { mode: 0o644, flush: true });
  for (const path of [directory, dirname(directory), dataDir]) syncDirectoryNow(path);
}

/** Generates a key and a certificate signing request (PKCS #10). The X.509 library is loaded on first use. */
import { createPublicKey, generateKeyPairSync, webcrypto } from 'node:crypto';
import { type Subject, algorithms, hostNames, importKey, toDistinguishedName } from './certificate.ts';

/** PEM-encoded CSR and private key. */
export interface SigningRequest {
  readonly request: string;
  readonly key: string;
}

/** Generates a P-256 private key and returns it in PEM format. */
export function makeKey(): string {
  return generateKeyPairSync('ec', { namedCurve: 'P-256' })
    .privateKey.export({ type: 'sec1', format: 'pem' })
    .toString();
}

/**
 * Creates a certificate signing request for a subject.
 * @param hosts the subject alternative names for a server certificate; empty for a client certificate
 * @param key a PEM-encoded P-256 private key. Default: a newly generated key.
 */
export async function makeSigningRequest(
  subject: Subject,
  hosts: readonly string[],
  key = makeKey(),
): Promise<SigningRequest> {
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  const algorithm = algorithms['P-256'];
  const spki = createPublicKey(key).export({ type: 'spki', format: 'der' });
  const keys = {
    privateKey: await importKey(key),
    publicKey: await webcrypto.subtle.importKey('spki', spki, algorithm, true, ['verify']),
  };
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    name: toDistinguishedName(subject),
    keys,
    signingAlgorithm: algorithm,
    extensions: hosts.length === 0 ? [] : [hostNames(x509, hosts)],
  });
  return { request: `${request.toString('pem')}\n`, key };
}

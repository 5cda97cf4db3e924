/** Generates a key and a certificate signing request (PKCS #10). The X.509 library is loaded on first use. */
import { webcrypto } from 'node:crypto';
import { type Subject, algorithms, hostNames, keyPem, nameOf } from './certificate.ts';

/** PEM-encoded CSR and private key. */
export interface SigningRequest {
  readonly request: string;
  readonly key: string;
}

/** @param hosts subject alternative names of a server; empty for a client. */
export async function makeSigningRequest(subject: Subject, hosts: readonly string[]): Promise<SigningRequest> {
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  const algorithm = algorithms['P-256'];
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    name: nameOf(subject),
    keys,
    signingAlgorithm: algorithm,
    extensions: hosts.length === 0 ? [] : [hostNames(x509, hosts)],
  });
  return { request: `${request.toString('pem')}\n`, key: keyPem(keys.privateKey) };
}

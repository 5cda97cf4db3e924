/** Generates a self-signed serving certificate for a component that has no configured certificate. */
import type { KeyPair } from './certificate.ts';

/**
 * Returns a new self-signed certificate for localhost. It has a fixed, long validity period, because no client can
 * verify it anyway.
 */
export async function selfSignedCertificate(): Promise<KeyPair> {
  const { makeCertificate } = await import('./certificate.ts');
  return makeCertificate({
    subject: { commonName: 'localhost' },
    purpose: { type: 'self-signed-server', hosts: ['localhost', '127.0.0.1'] },
    notBefore: new Date('2020-01-01'),
    notAfter: new Date('2049-01-01'),
  });
}

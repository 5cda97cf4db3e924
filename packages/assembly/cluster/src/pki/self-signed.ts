import type { KeyPair } from '@flotilla/base/certificate';

/** The serving certificate of a component that is given none. Nobody can verify it, so it need not expire. */
export async function selfSignedCertificate(): Promise<KeyPair> {
  const { makeCertificate } = await import('@flotilla/base/certificate');
  return makeCertificate({
    subject: { commonName: 'localhost' },
    purpose: { type: 'self-signed-server', hosts: ['localhost', '127.0.0.1'] },
    notBefore: new Date('2020-01-01'),
    notAfter: new Date('2049-01-01'),
  });
}

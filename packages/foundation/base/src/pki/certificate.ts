/** Generates an ECDSA key and an X.509 v3 certificate for it. The X.509 library is loaded on first use. */
import { KeyObject, createPrivateKey, randomBytes, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';

/** PEM-encoded certificate and private key. */
export interface KeyPair {
  readonly certificate: string;
  readonly key: string;
}

export interface Subject {
  readonly commonName?: string;
  /** The subject's organization (O), which an API server interprets as the user's group. */
  readonly organization?: string;
}

/** The purpose of a certificate, which determines its key usages and basic constraints. */
export type Purpose =
  | { readonly type: 'authority' }
  | { readonly type: 'client' }
  /** A server certificate. `hosts` lists its subject alternative names, which are DNS names or IP addresses. */
  | { readonly type: 'server'; readonly hosts: readonly string[] }
  /** A certificate for a server that also uses it as a client certificate when connecting to its peers. */
  | { readonly type: 'peer'; readonly hosts: readonly string[] }
  /** A server certificate without a separate CA. Clients trust the certificate directly, so it is marked as a CA. */
  | { readonly type: 'self-signed-server'; readonly hosts: readonly string[] };

export interface CertificateRequest {
  readonly subject: Subject;
  readonly purpose: Purpose;
  readonly notBefore: Date;
  readonly notAfter: Date;
  /** Elliptic curve of the key. Default: P-256. */
  readonly curve?: Curve;
}

type Curve = keyof typeof algorithms;

export const algorithms = {
  'P-256': { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' },
  'P-521': { name: 'ECDSA', namedCurve: 'P-521', hash: 'SHA-512' },
} as const;

/**
 * Generates a new key and a certificate for it.
 * @param issuer a CA with a P-256 key. If it is omitted, the certificate is self-signed.
 */
export async function makeCertificate(request: CertificateRequest, issuer?: KeyPair): Promise<KeyPair> {
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  const { subject, purpose, notBefore, notAfter, curve = 'P-256' } = request;
  const keys = await webcrypto.subtle.generateKey(algorithms[curve], true, ['sign', 'verify']);
  const issuerCertificate = issuer && new x509.X509Certificate(issuer.certificate);
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: serialNumber(),
    subject: toDistinguishedName(subject),
    issuer: issuerCertificate?.subjectName ?? toDistinguishedName(subject),
    notBefore,
    notAfter,
    publicKey: keys.publicKey,
    signingKey: issuer ? await importKey(issuer.key) : keys.privateKey,
    signingAlgorithm: algorithms[issuer ? 'P-256' : curve],
    extensions: [
      ...extensionsFor(x509, purpose),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuerCertificate?.publicKey ?? keys.publicKey),
    ],
  });
  return {
    certificate: `${certificate.toString('pem')}\n`,
    key: keyPem(keys.privateKey),
  };
}

/** Exports a private key as PEM in the SEC 1 format, which Java clients can also read. */
function keyPem(key: webcrypto.CryptoKey): string {
  return KeyObject.from(key).export({ type: 'sec1', format: 'pem' }).toString();
}

export function toDistinguishedName({ commonName, organization }: Subject): { [type: string]: string[] }[] {
  return [
    ...(organization === undefined ? [] : [{ O: [organization] }]),
    ...(commonName === undefined ? [] : [{ CN: [commonName] }]),
  ];
}

function extensionsFor(x509: typeof import('@peculiar/x509'), purpose: Purpose): import('@peculiar/x509').Extension[] {
  const { KeyUsageFlags, ExtendedKeyUsage } = x509;
  switch (purpose.type) {
    case 'authority':
      return [
        new x509.BasicConstraintsExtension(true, undefined, true),
        new x509.KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      ];
    case 'client':
      return [
        new x509.BasicConstraintsExtension(false, undefined, true),
        new x509.KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
        new x509.ExtendedKeyUsageExtension([ExtendedKeyUsage.clientAuth]),
      ];
    case 'server':
    case 'peer':
      return [
        new x509.BasicConstraintsExtension(false, undefined, true),
        new x509.KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
        new x509.ExtendedKeyUsageExtension([
          ExtendedKeyUsage.serverAuth,
          ...(purpose.type === 'peer' ? [ExtendedKeyUsage.clientAuth] : []),
        ]),
        hostNames(x509, purpose.hosts),
      ];
    case 'self-signed-server':
      return [
        new x509.BasicConstraintsExtension(true, undefined, true),
        new x509.KeyUsagesExtension(
          KeyUsageFlags.digitalSignature | KeyUsageFlags.keyEncipherment | KeyUsageFlags.cRLSign,
          true,
        ),
        new x509.ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth]),
        ...(purpose.hosts.length === 0 ? [] : [hostNames(x509, purpose.hosts)]),
      ];
  }
}

export function hostNames(
  { SubjectAlternativeNameExtension }: typeof import('@peculiar/x509'),
  hosts: readonly string[],
): import('@peculiar/x509').Extension {
  return new SubjectAlternativeNameExtension(
    hosts.map((host) => ({ type: isIP(host) === 0 ? 'dns' : 'ip', value: host })),
  );
}

export function importKey(pem: string): Promise<webcrypto.CryptoKey> {
  const der = createPrivateKey(pem).export({ type: 'pkcs8', format: 'der' });
  return webcrypto.subtle.importKey('pkcs8', der, algorithms['P-256'], false, ['sign']);
}

/** Returns a random certificate serial number in hex. It is positive and unique, as RFC 5280 requires. */
export function serialNumber(): string {
  const bytes = randomBytes(16);
  bytes[0] = ((bytes[0] ?? 0) & 0x7f) | 0x40;
  return bytes.toString('hex');
}

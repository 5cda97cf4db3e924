/** Signs a certificate for a given public key, as a CA does for a CSR. The X.509 library is loaded on first use. */
import { type KeyObject, createPrivateKey, webcrypto } from 'node:crypto';
import { type KeyPair, serialNumber } from './certificate.ts';

export type { KeyPair };

type Library = typeof import('@peculiar/x509');

export type KeyUsage = keyof Library['KeyUsageFlags'];

export interface CertificateTemplate {
  /** The subject's relative distinguished names, in order. Each `type` is an OID, such as `2.5.4.3`. */
  readonly subject: readonly { readonly type: string; readonly values: readonly string[] }[];
  readonly alternativeNames: readonly { readonly type: 'dns' | 'email' | 'ip' | 'url'; readonly value: string }[];
  /** The public key to certify, as a DER-encoded SubjectPublicKeyInfo. */
  readonly publicKey: Uint8Array;
  readonly keyUsages: readonly KeyUsage[];
  /** The OIDs of the extended key usages. */
  readonly extendedKeyUsages: readonly string[];
  readonly notBefore: Date;
  readonly notAfter: Date;
}

/**
 * Issues a certificate from a template.
 * @param issuer a CA with an RSA, Ed25519 or ECDSA (NIST curve) key
 * @returns the PEM-encoded certificate
 */
export async function signCertificate(template: CertificateTemplate, issuer: KeyPair): Promise<string> {
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  const { subject, publicKey, notBefore, notAfter } = template;
  const issuerCertificate = new x509.X509Certificate(issuer.certificate);
  const key = createPrivateKey(issuer.key);
  const algorithm = algorithmOf(key);
  const der = key.export({ type: 'pkcs8', format: 'der' });
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: serialNumber(),
    // Pass each value as `utf8String`, because the library would interpret quotes and escapes in a plain string.
    subject: new x509.Name(
      subject.map(({ type, values }) => ({ [type]: values.map((value) => ({ utf8String: value })) })),
    ),
    issuer: issuerCertificate.subjectName,
    notBefore,
    notAfter,
    publicKey,
    signingKey: await webcrypto.subtle.importKey('pkcs8', der, algorithm, false, ['sign']),
    signingAlgorithm: algorithm,
    extensions: extensionsOf(x509, template, issuerCertificate),
  });
  return `${certificate.toString('pem')}\n`;
}

function extensionsOf(
  x509: Library,
  { subject, alternativeNames, keyUsages, extendedKeyUsages }: CertificateTemplate,
  issuer: import('@peculiar/x509').X509Certificate,
): import('@peculiar/x509').Extension[] {
  const flags = keyUsages.reduce((all, usage) => all | x509.KeyUsageFlags[usage], 0);
  const issuerKeyId = issuer.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId;
  return [
    ...(flags === 0 ? [] : [new x509.KeyUsagesExtension(flags, true)]),
    ...(extendedKeyUsages.length === 0 ? [] : [new x509.ExtendedKeyUsageExtension([...extendedKeyUsages])]),
    new x509.BasicConstraintsExtension(false, undefined, true),
    ...(issuerKeyId === undefined ? [] : [new x509.AuthorityKeyIdentifierExtension(issuerKeyId)]),
    ...(alternativeNames.length === 0
      ? []
      : [new x509.SubjectAlternativeNameExtension([...alternativeNames], subject.length === 0)]),
  ];
}

/** WebCrypto parameters for importing a key and signing with it. */
interface SigningAlgorithm {
  readonly name: string;
  readonly hash?: string;
  readonly namedCurve?: string;
}

const curves: Readonly<Record<string, SigningAlgorithm>> = {
  prime256v1: { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' },
  secp384r1: { name: 'ECDSA', namedCurve: 'P-384', hash: 'SHA-384' },
  secp521r1: { name: 'ECDSA', namedCurve: 'P-521', hash: 'SHA-512' },
};

/**
 * Returns the WebCrypto signing parameters for a private key.
 * @throws TypeError if the key type is not supported
 */
function algorithmOf({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): SigningAlgorithm {
  if (asymmetricKeyType === 'rsa') return { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' };
  if (asymmetricKeyType === 'ed25519') return { name: 'Ed25519' };
  const curve = curves[asymmetricKeyDetails?.namedCurve ?? ''];
  if (curve) return curve;
  throw new TypeError('a CA key must be RSA, Ed25519, or ECDSA on the curve P-256, P-384 or P-521');
}

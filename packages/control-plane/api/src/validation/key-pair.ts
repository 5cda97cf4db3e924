/** Checks that a certificate and a private key belong together. The messages are those of Go's `tls.X509KeyPair`, which people search for. */
import { type KeyObject, X509Certificate, createPrivateKey } from 'node:crypto';

interface PemBlock {
  readonly type: string;
  readonly base64: string;
}

function findPemBlocks(text: string): readonly PemBlock[] {
  return text
    .split('-----BEGIN ')
    .slice(1)
    .flatMap((rest) => {
      const [head, type] = /^([A-Z0-9 ]{1,40})-----/u.exec(rest) ?? [];
      const end = rest.indexOf(`-----END ${type}-----`);
      return head === undefined || type === undefined || end < 0
        ? []
        : [{ type, base64: rest.slice(head.length, end) }];
    });
}

const isCertificate = ({ type }: PemBlock): boolean => type === 'CERTIFICATE';
const isPrivateKey = ({ type }: PemBlock): boolean => type.endsWith('PRIVATE KEY');

function describeSkipped(blocks: readonly PemBlock[]): string {
  const types = blocks.slice(0, 10).map(({ type }) => type);
  return `after skipping PEM blocks of the following types: [${types.join(' ')}]`;
}

function describeMissingCertificate(blocks: readonly PemBlock[]): string {
  if (blocks.length === 0) return 'tls: failed to find any PEM data in certificate input';
  return blocks.length === 1 && blocks.every(isPrivateKey)
    ? 'tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched'
    : `tls: failed to find "CERTIFICATE" PEM block in certificate input ${describeSkipped(blocks)}`;
}

function describeMissingKey(blocks: readonly PemBlock[]): string {
  if (blocks.length === 0) return 'tls: failed to find any PEM data in key input';
  return blocks.length === 1 && blocks.every(isCertificate)
    ? 'tls: found a certificate rather than a key in the PEM for the private key'
    : `tls: failed to find PEM block with type ending in "PRIVATE KEY" in key input ${describeSkipped(blocks)}`;
}

/** The hexadecimal DER that follows a key's version, for each encoding. PKCS #8 names the algorithm: RSA, ECDSA or Ed25519. */
const keyEncodings = [
  ['pkcs1', /^02/u],
  ['sec1', /^04/u],
  ['pkcs8', /^30[0-7].06(?:092a864886f70d010101|072a8648ce3d0201|032b6570)/u],
] as const;

/** Keys of other algorithms never reach OpenSSL, which can compute for minutes on a forged DSA or Diffie-Hellman key. */
function parsePrivateKey({ base64 }: PemBlock): KeyObject | undefined {
  const key = Buffer.from(base64, 'base64');
  const [, afterVersion = ''] = /^30(?:[0-7].|81..|82....)02010[01](.*)/u.exec(key.toString('hex', 0, 32)) ?? [];
  const [type] = keyEncodings.find(([, start]) => start.test(afterVersion)) ?? [];
  try {
    return type && createPrivateKey({ key, format: 'der', type });
  } catch {
    // The caller reports a key that can't be parsed.
    return undefined;
  }
}

/** Returns the reason why the two PEM texts are not a certificate and its key, or undefined if they are. */
export function keyPairProblem(pair: { readonly certificate: string; readonly key: string }): string | undefined {
  const [certificateBlocks, keyBlocks] = [findPemBlocks(pair.certificate), findPemBlocks(pair.key)];
  const [leaf, keyBlock] = [certificateBlocks.find(isCertificate), keyBlocks.find(isPrivateKey)];
  if (!leaf) return describeMissingCertificate(certificateBlocks);
  if (!keyBlock) return describeMissingKey(keyBlocks);
  try {
    const certificate = new X509Certificate(Buffer.from(leaf.base64, 'base64'));
    const key = parsePrivateKey(keyBlock);
    if (!key) return 'tls: failed to parse private key';
    if (key.asymmetricKeyType !== certificate.publicKey.asymmetricKeyType)
      return 'tls: private key type does not match public key type';
    return certificate.checkPrivateKey(key) ? undefined : 'tls: private key does not match public key';
  } catch {
    // OpenSSL's reasons mean nothing to the writer of a Secret.
    return 'x509: malformed certificate';
  }
}

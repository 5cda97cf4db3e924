/**
 * Checks that a private key matches a certificate. The messages are copied from Go's `tls.X509KeyPair`, because users
 * search for them.
 */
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

/**
 * Patterns that identify the encoding of a private key from the hex DER bytes after its version field. For PKCS #8, the
 * pattern also requires the algorithm to be RSA, ECDSA or Ed25519.
 */
const keyEncodings = [
  ['pkcs1', /^02/u],
  ['sec1', /^04/u],
  ['pkcs8', /^30[0-7].06(?:092a864886f70d010101|072a8648ce3d0201|032b6570)/u],
] as const;

/**
 * Parses an RSA, ECDSA or Ed25519 private key, and returns undefined for anything else. Other algorithms are never
 * passed to OpenSSL, which can spend minutes on a forged DSA or Diffie-Hellman key.
 */
function parsePrivateKey({ base64 }: PemBlock): KeyObject | undefined {
  const key = Buffer.from(base64, 'base64');
  const [, afterVersion = ''] = /^30(?:[0-7].|81..|82....)02010[01](.*)/u.exec(key.toString('hex', 0, 32)) ?? [];
  const [type] = keyEncodings.find(([, start]) => start.test(afterVersion)) ?? [];
  try {
    return type && createPrivateKey({ key, format: 'der', type });
  } catch {
    // The parse error is dropped because the caller reports an unparsable key with Go's message.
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
    // OpenSSL's own error message is not used, because it would not help the author of the Secret.
    return 'x509: malformed certificate';
  }
}

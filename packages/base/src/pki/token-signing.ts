/**
 * Keys that sign JSON web tokens, read from PEM. A key's id is a digest of its public part, as Kubernetes derives it, so whoever
 * verifies a token finds the right one of several keys.
 */
import { type KeyObject, createHash, createPrivateKey, createPublicKey } from 'node:crypto';
import { type JWTPayload, SignJWT } from 'jose';

export interface VerifyingKey {
  readonly id: string;
  /** JSON web algorithm, such as `ES256`. */
  readonly algorithm: string;
  readonly key: KeyObject;
}

export interface SigningKey {
  /** The public part. */
  readonly verifying: VerifyingKey;
  /** @returns the token in its compact form. */
  sign(claims: JWTPayload): Promise<string>;
}

const algorithmOfCurve: Readonly<Record<string, string>> = {
  prime256v1: 'ES256',
  secp384r1: 'ES384',
  secp521r1: 'ES512',
};

function algorithmOf({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): string {
  if (asymmetricKeyType === 'rsa') return 'RS256';
  const algorithm = algorithmOfCurve[asymmetricKeyDetails?.namedCurve ?? ''];
  if (algorithm !== undefined) return algorithm;
  throw new TypeError('a key for tokens must be RSA, or ECDSA on the curve P-256, P-384 or P-521');
}

function verifyingKey(key: KeyObject): VerifyingKey {
  const der = key.export({ type: 'spki', format: 'der' });
  return { id: createHash('sha256').update(der).digest('base64url'), algorithm: algorithmOf(key), key };
}

/** Every key of a PEM text: public keys, the public parts of private ones, and those of certificates. @throws Error for a text without any. */
export function readVerifyingKeys(pem: string): readonly VerifyingKey[] {
  const blocks = [...pem.matchAll(/-----BEGIN ([A-Z ]+)-----[^-]*-----END \1-----/gu)];
  const keys = blocks.filter(([, type]) => type !== 'EC PARAMETERS').map(([block]) => createPublicKey(block));
  if (keys.length === 0) throw new TypeError('the file holds no key in PEM');
  return keys.map(verifyingKey);
}

/** @throws Error for anything but a private key. */
export function readSigningKey(pem: string): SigningKey {
  const privateKey = createPrivateKey(pem);
  const verifying = verifyingKey(createPublicKey(privateKey));
  return {
    verifying,
    sign: (claims) =>
      new SignJWT(claims).setProtectedHeader({ alg: verifying.algorithm, kid: verifying.id }).sign(privateKey),
  };
}

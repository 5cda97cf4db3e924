/**
 * Reads JWT signing and verification keys from PEM. As in Kubernetes, the key ID is a digest of the public key, so a
 * verifier with several keys can pick the right one.
 */
import { type KeyObject, createHash, createPrivateKey, createPublicKey } from 'node:crypto';
import { type JWTPayload, SignJWT } from 'jose';

export interface VerifyingKey {
  readonly id: string;
  /** JWS algorithm, such as `ES256`. */
  readonly algorithm: string;
  readonly key: KeyObject;
}

export interface SigningKey {
  /** The public key. */
  readonly verifying: VerifyingKey;
  /** Signs the claims and returns the JWT in compact serialization. */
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
  throw new TypeError('a token signing key must be RSA, or ECDSA on the curve P-256, P-384 or P-521');
}

function verifyingKey(key: KeyObject): VerifyingKey {
  const der = key.export({ type: 'spki', format: 'der' });
  return { id: createHash('sha256').update(der).digest('base64url'), algorithm: algorithmOf(key), key };
}

/**
 * Returns the public key of every key and certificate in a PEM bundle.
 * @throws TypeError if the bundle contains no key or certificate
 */
export function readVerifyingKeys(pem: string): readonly VerifyingKey[] {
  const blocks = [...pem.matchAll(/-----BEGIN ([A-Z ]+)-----[^-]*-----END \1-----/gu)];
  const keys = blocks.filter(([, type]) => type !== 'EC PARAMETERS').map(([block]) => createPublicKey(block));
  if (keys.length === 0) throw new TypeError('the file contains no PEM-encoded key');
  return keys.map(verifyingKey);
}

/**
 * Parses a PEM-encoded private key for signing JWTs.
 * @throws Error if `pem` is not a private key
 */
export function readSigningKey(pem: string): SigningKey {
  const privateKey = createPrivateKey(pem);
  const verifying = verifyingKey(createPublicKey(privateKey));
  return {
    verifying,
    sign: (claims) =>
      new SignJWT(claims).setProtectedHeader({ alg: verifying.algorithm, kid: verifying.id }).sign(privateKey),
  };
}

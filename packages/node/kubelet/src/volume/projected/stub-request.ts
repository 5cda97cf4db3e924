/**
 * Generates the key of a `podCertificate` projection, and the PKCS #10 request that proves its possession to the signer.
 * The request has no subject and no extension, because the signer decides on those.
 */
import { type KeyObject, generateKeyPair, sign } from 'node:crypto';
import { promisify } from 'node:util';
import { OperatingError } from '@flotilla/base';

interface KeyType {
  generate(): Promise<{ readonly privateKey: KeyObject; readonly publicKey: KeyObject }>;
  readonly hash: string | undefined;
  /** The content of the signature's AlgorithmIdentifier, in hexadecimal DER. */
  readonly algorithm: string;
}

const generate = promisify(generateKeyPair);
const rsa = (modulusLength: number): KeyType => ({
  generate: () => generate('rsa', { modulusLength }),
  hash: 'sha256',
  algorithm: '06092a864886f70d01010b0500',
});
const ecdsa = (namedCurve: string): KeyType => ({
  generate: () => generate('ec', { namedCurve }),
  hash: 'sha256',
  algorithm: '06082a8648ce3d040302',
});

const keyTypes: ReadonlyMap<string, KeyType> = new Map([
  ['RSA3072', rsa(3072)],
  ['RSA4096', rsa(4096)],
  ['ECDSAP256', ecdsa('P-256')],
  ['ECDSAP384', ecdsa('P-384')],
  ['ECDSAP521', ecdsa('P-521')],
  ['ED25519', { generate: () => generate('ed25519', {}), hash: undefined, algorithm: '06032b6570' }],
]);

const [integer, bitString, sequence, attributes] = [0x02, 0x03, 0x30, 0xa0];

/** Encodes a DER element of less than 64 KiB. */
function der(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const size = length < 0x80 ? [length] : length < 0x1_00 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([tag, ...size]), content]);
}

/**
 * Returns a new private key in PEM format, and the request in DER.
 * @throws OperatingError `VOLUME_UNSUPPORTED` for an unknown key type
 */
export async function makeStubRequest(keyType: string): Promise<{ readonly key: string; readonly request: Buffer }> {
  const type = keyTypes.get(keyType);
  if (!type) throw new OperatingError('VOLUME_UNSUPPORTED', `unknown key type "${keyType}"`);
  const { privateKey, publicKey } = await type.generate();
  const zero = Buffer.of(0);
  const spki = publicKey.export({ type: 'spki', format: 'der' });
  const info = der(sequence, der(integer, zero), der(sequence), spki, der(attributes));
  const signature = der(bitString, zero, sign(type.hash, info, privateKey));
  return {
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
    request: der(sequence, info, der(sequence, Buffer.from(type.algorithm, 'hex')), signature),
  };
}

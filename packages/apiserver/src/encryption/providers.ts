/**
 * How values are encrypted (_sealed_) before they go to the store, and decrypted (_opened_) when they come back, in the
 * formats of Kubernetes. A sealed value begins with the name of its provider and key, `k8s:enc:aesgcm:v1:key1:`, and is
 * bound to the place where it is stored: moved to another key it does not open.
 */
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { xsalsa20poly1305 } from '@noble/ciphers/salsa';

export interface Provider {
  /** The prefix of values that the provider has sealed; empty for plain values. */
  readonly prefix: string;
  /** @param place the key in the store. */
  seal(plain: Uint8Array, place: string): Uint8Array;
  /** @param sealed the value without the prefix. @throws Error for a value that this provider has not sealed. */
  open(sealed: Uint8Array, place: string): Uint8Array;
}

export interface NamedSecret {
  readonly name: string;
  readonly secret: Buffer;
}

/** Stores plain values. */
export const identity: Provider = { prefix: '', seal: (plain) => plain, open: (sealed) => sealed };

const nonceBytes = 12;
const tagBytes = 16;

/** A random nonce for each value: keys should be replaced after some 200,000 writes. */
export function aesGcm({ name, secret }: NamedSecret): Provider {
  const algorithm = `aes-${secret.length * 8}-gcm` as 'aes-256-gcm';
  return {
    prefix: `k8s:enc:aesgcm:v1:${name}:`,
    seal(plain, place) {
      const nonce = randomBytes(nonceBytes);
      const cipher = createCipheriv(algorithm, secret, nonce).setAAD(Buffer.from(place));
      return Buffer.concat([nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
    },
    open(sealed, place) {
      const [nonce, text, tag] = [
        sealed.subarray(0, nonceBytes),
        sealed.subarray(nonceBytes, -tagBytes),
        sealed.subarray(-tagBytes),
      ];
      if (tag.length < tagBytes) throw new Error('the sealed value is too short');
      const decipher = createDecipheriv(algorithm, secret, nonce, { authTagLength: tagBytes });
      decipher.setAAD(Buffer.from(place)).setAuthTag(tag);
      return Buffer.concat([decipher.update(text), decipher.final()]);
    },
  };
}

const blockBytes = 16;

/** Only for stores that already have such values: it does not detect that a value was changed. */
export function aesCbc({ name, secret }: NamedSecret): Provider {
  const algorithm = `aes-${secret.length * 8}-cbc`;
  return {
    prefix: `k8s:enc:aescbc:v1:${name}:`,
    seal(plain) {
      const start = randomBytes(blockBytes);
      const cipher = createCipheriv(algorithm, secret, start);
      return Buffer.concat([start, cipher.update(plain), cipher.final()]);
    },
    open(sealed) {
      const decipher = createDecipheriv(algorithm, secret, sealed.subarray(0, blockBytes));
      return Buffer.concat([decipher.update(sealed.subarray(blockBytes)), decipher.final()]);
    },
  };
}

const boxNonceBytes = 24;

/** XSalsa20 and Poly1305. It binds no value to its place. */
export function secretbox({ name, secret }: NamedSecret): Provider {
  return {
    prefix: `k8s:enc:secretbox:v1:${name}:`,
    seal(plain) {
      const nonce = randomBytes(boxNonceBytes);
      return Buffer.concat([nonce, xsalsa20poly1305(secret, nonce).encrypt(plain)]);
    },
    open: (sealed) =>
      xsalsa20poly1305(secret, sealed.subarray(0, boxNonceBytes)).decrypt(sealed.subarray(boxNonceBytes)),
  };
}

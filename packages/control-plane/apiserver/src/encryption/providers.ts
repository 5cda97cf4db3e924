/**
 * Encryption providers, in Kubernetes' formats. An encrypted value starts with the names of its provider and key, such
 * as `k8s:enc:aesgcm:v1:key1:`. AES-GCM also authenticates the etcd key, so a value that is moved to another key fails
 * to decrypt.
 */
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { xsalsa20poly1305 } from '@noble/ciphers/salsa';

export interface Provider {
  /** The prefix of the provider's values; empty for `identity`. */
  readonly prefix: string;
  /**
   * Encrypts a value. The result does not include the provider's `prefix`.
   * @param etcdKey the key under which the value is stored.
   */
  encrypt(plaintext: Uint8Array, etcdKey: string): Uint8Array;
  /**
   * Decrypts a value.
   * @param ciphertext the stored value without the prefix.
   * @throws Error if this provider did not encrypt the value.
   */
  decrypt(ciphertext: Uint8Array, etcdKey: string): Uint8Array;
}

export interface NamedSecret {
  readonly name: string;
  readonly secret: Buffer;
}

/** The `identity` provider, which stores values unencrypted. */
export const identity: Provider = {
  prefix: '',
  encrypt: (plaintext) => plaintext,
  decrypt: (ciphertext) => ciphertext,
};

const nonceBytes = 12;
const tagBytes = 16;

/**
 * Creates an AES-GCM provider. It uses a random nonce for each value, so keys should be rotated after about 200,000
 * writes.
 */
export function aesGcm({ name, secret }: NamedSecret): Provider {
  const algorithm = `aes-${secret.length * 8}-gcm` as 'aes-256-gcm';
  return {
    prefix: `k8s:enc:aesgcm:v1:${name}:`,
    encrypt(plaintext, etcdKey) {
      const nonce = randomBytes(nonceBytes);
      const cipher = createCipheriv(algorithm, secret, nonce).setAAD(Buffer.from(etcdKey));
      return Buffer.concat([nonce, cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
    },
    decrypt(ciphertext, etcdKey) {
      const [nonce, text, tag] = [
        ciphertext.subarray(0, nonceBytes),
        ciphertext.subarray(nonceBytes, -tagBytes),
        ciphertext.subarray(-tagBytes),
      ];
      if (tag.length < tagBytes) throw new Error('the encrypted value is too short');
      const decipher = createDecipheriv(algorithm, secret, nonce, { authTagLength: tagBytes });
      decipher.setAAD(Buffer.from(etcdKey)).setAuthTag(tag);
      return Buffer.concat([decipher.update(text), decipher.final()]);
    },
  };
}

const blockBytes = 16;

/**
 * Creates an AES-CBC provider. CBC is not authenticated, so use it only for stores that already contain such values.
 */
export function aesCbc({ name, secret }: NamedSecret): Provider {
  const algorithm = `aes-${secret.length * 8}-cbc`;
  return {
    prefix: `k8s:enc:aescbc:v1:${name}:`,
    encrypt(plaintext) {
      const iv = randomBytes(blockBytes);
      const cipher = createCipheriv(algorithm, secret, iv);
      return Buffer.concat([iv, cipher.update(plaintext), cipher.final()]);
    },
    decrypt(ciphertext) {
      const decipher = createDecipheriv(algorithm, secret, ciphertext.subarray(0, blockBytes));
      return Buffer.concat([decipher.update(ciphertext.subarray(blockBytes)), decipher.final()]);
    },
  };
}

const boxNonceBytes = 24;

/** Creates a secretbox provider (XSalsa20 and Poly1305). Unlike AES-GCM, it does not authenticate the etcd key. */
export function createSecretboxProvider({ name, secret }: NamedSecret): Provider {
  return {
    prefix: `k8s:enc:secretbox:v1:${name}:`,
    encrypt(plaintext) {
      const nonce = randomBytes(boxNonceBytes);
      return Buffer.concat([nonce, xsalsa20poly1305(secret, nonce).encrypt(plaintext)]);
    },
    decrypt: (ciphertext) =>
      xsalsa20poly1305(secret, ciphertext.subarray(0, boxNonceBytes)).decrypt(ciphertext.subarray(boxNonceBytes)),
  };
}

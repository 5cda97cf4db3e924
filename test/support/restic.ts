/**
 * Speeds up tests that use restic by making the repository's key cheap to derive. Otherwise every restic call spends
 * half a second of CPU time on scrypt.
 */
import { createCipheriv, createHash, scryptSync } from 'node:crypto';
import { readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * A key file of a restic repository, as described in restic's design document. `data` consists of a nonce, the master
 * key encrypted with AES-256-CTR, and a Poly1305-AES tag.
 */
interface KeyFile {
  readonly N: number;
  readonly r: number;
  readonly p: number;
  readonly salt: string;
  readonly data: string;
}

/**
 * Replaces the only key file of a local restic repository with one that has the same password but minimal scrypt
 * parameters.
 */
export function makeRepositoryKeyCheap(repository: string, password: string): void {
  const directory = join(repository, 'keys');
  const file = join(directory, readdirSync(directory)[0] ?? '');
  const costly = JSON.parse(readFileSync(file, 'utf8')) as KeyFile;
  const cheap = { ...costly, N: 128, r: 1, p: 1 };
  const derive = ({ N, r, p, salt }: KeyFile): Buffer =>
    scryptSync(password, Buffer.from(salt, 'base64'), 64, { N, r, p, maxmem: 2 ** 30 });
  const data = Buffer.from(costly.data, 'base64');
  const nonce = data.subarray(0, 16);
  const applyCtr = (key: Buffer, bytes: Buffer): Buffer =>
    createCipheriv('aes-256-ctr', key.subarray(0, 32), nonce).update(bytes);
  const key = derive(cheap);
  const encrypted = applyCtr(key, applyCtr(derive(costly), data.subarray(16, -16)));
  const pad = createCipheriv('aes-128-ecb', key.subarray(32, 48), null).update(nonce);
  const sealed = Buffer.concat([nonce, encrypted, poly1305(encrypted, { r: key.subarray(48), pad })]);
  const text = JSON.stringify({ ...cheap, data: sealed.toString('base64') });
  writeFileSync(join(directory, createHash('sha256').update(text).digest('hex')), text);
  rmSync(file);
}

/** Computes the Poly1305 tag of a message, as specified in RFC 8439, section 2.5. */
function poly1305(message: Buffer, { r, pad }: { readonly r: Buffer; readonly pad: Buffer }): Buffer {
  const littleEndian = (bytes: Buffer): bigint => bytes.reduceRight((sum, byte) => (sum << 8n) + BigInt(byte), 0n);
  const factor = littleEndian(r) & 0x0ffffffc0ffffffc0ffffffc0fffffffn;
  let sum = 0n;
  for (let at = 0; at < message.length; at += 16) {
    const block = littleEndian(Buffer.concat([message.subarray(at, at + 16), Buffer.of(1)]));
    sum = ((sum + block) * factor) % (2n ** 130n - 5n);
  }
  const tag = sum + littleEndian(pad);
  return Buffer.from(Array.from({ length: 16 }, (_, i) => Number((tag >> BigInt(8 * i)) & 0xffn)));
}

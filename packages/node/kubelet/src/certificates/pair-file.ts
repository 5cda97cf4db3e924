/** A certificate with its key in one file, as Kubernetes' kubelet keeps them: `kubelet-client-current.pem`. */
import { mkdirSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { errorCodeOf, writeFileAtomically } from '@flotilla/base';
import type { KeyPair } from '@flotilla/base/certificate';

export function writePair(file: string, { certificate, key }: KeyPair): void {
  mkdirSync(dirname(file), { recursive: true });
  // The temporary file holds a private key. With a fixed name, the next write removes the one that a killed process has left.
  writeFileAtomically(file, certificate + key, { temporary: `${file}.tmp` });
}

/** Undefined where there is no such file. Both parts are the whole file: readers of PEM take the block that they need. */
export function readPair(file: string): KeyPair | undefined {
  try {
    const text = readFileSync(file, 'utf8');
    return { certificate: text, key: text };
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/**
 * Reads and writes a certificate and its key as one PEM file, such as `kubelet-client-current.pem`, as Kubernetes'
 * kubelet does.
 */
import { mkdirSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { tolerate, writeFileAtomically } from '@flotilla/base';
import type { KeyPair } from '@flotilla/base/certificate';

export function writePair(file: string, { certificate, key }: KeyPair): void {
  mkdirSync(dirname(file), { recursive: true });
  // The temporary file contains a private key. Its name is fixed, so that the next write replaces any copy that a
  // killed process has left behind.
  writeFileAtomically(file, certificate + key, { temporary: `${file}.tmp` });
}

/**
 * Reads a certificate and key from one file, or returns undefined if the file does not exist. Both fields contain the
 * whole file, because PEM parsers pick the block that they need.
 */
export function readPair(file: string): KeyPair | undefined {
  return tolerate(['ENOENT'], () => {
    const text = readFileSync(file, 'utf8');
    return { certificate: text, key: text };
  });
}

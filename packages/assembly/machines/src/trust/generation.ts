/**
 * Tracks the cluster's generation, a number that increases with each restore or recovery. Servers from before a restore
 * still have the cluster's CA, so each API server includes its generation as a DNS name in its certificate. A machine
 * that has seen a generation never uses an API server of an older one.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { tolerate } from '@flotilla/base';
import { type StateDirectory, generationFile, writeKeyFile } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';

const read = (file: string): number => (existsSync(file) ? Number(readFileSync(file, 'utf8')) || 0 : 0);

/**
 * Returns the restore generation of this server's control plane, which is 0 if the cluster was never restored or
 * recovered.
 */
export const ownGeneration = ({ pki }: StateDirectory): number => read(join(pki, generationFile));

/** Returns the newest restore generation of the cluster that this machine has seen. */
export const newestGeneration = (state: StateDirectory): number =>
  Math.max(read(state.generation), ownGeneration(state));

/**
 * Saves the newest cluster generation (a number that increases with each restore) that this machine has seen. A full
 * disk is ignored, so that the machine can still use the restored servers. The generation is then only remembered until
 * a restart.
 */
export function rememberGeneration(state: StateDirectory, generation: number): void {
  tolerate(['ENOSPC'], () => replaceFile(state.generation, `${generation}\n`, { flush: true }));
}

/**
 * Starts a new cluster generation after a restore or recovery. The generation is the current time in seconds, so that
 * the later of two restores from the same backup wins.
 */
export function beginGeneration(state: StateDirectory, nowMs: number): Promise<void> {
  const generation = Math.max(Math.floor(nowMs / 1000), newestGeneration(state) + 1);
  return writeKeyFile(join(state.pki, generationFile), `${generation}\n`);
}

/** Returns the DNS names that encode a generation in an API server's certificate. Generation 0 has none. */
export function generationNames(generation: number): readonly string[] {
  return generation === 0 ? [] : [`${generation}.generation.flotilla.internal`];
}

/**
 * Extracts the cluster's generation, a number that increases with each restore or recovery, from a certificate's
 * subject alternative names. Returns 0 if they contain none.
 * @param subjectAltName the names in Node.js's format: `DNS:a, DNS:b`
 */
export function generationIn(subjectAltName = ''): number {
  return Number(/DNS:(\d+)\.generation\.flotilla\.internal(,|$)/.exec(subjectAltName)?.[1] ?? 0);
}

/**
 * A cluster's generation changes with each restore or recovery. Servers from before still have the cluster's CA, so API
 * servers show their generation as a name in their certificate, and a machine that has seen one never uses an older one.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';
import { type StateDirectory, generationFile, replaceFile, writeKeyFile } from '@flotilla/cluster';

const read = (file: string): number => (existsSync(file) ? Number(readFileSync(file, 'utf8')) || 0 : 0);

/** The generation of this server's control plane; 0 for a cluster that was never restored. */
export const ownGeneration = ({ pki }: StateDirectory): number => read(join(pki, generationFile));

/** The newest generation that this machine has seen. */
export const newestGeneration = (state: StateDirectory): number =>
  Math.max(read(state.generation), ownGeneration(state));

/** A full disk must not keep the machine from the new servers. It then remembers them only until it restarts. */
export function rememberGeneration(state: StateDirectory, generation: number): void {
  try {
    replaceFile(state.generation, `${generation}\n`, { flush: true });
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOSPC') throw error;
  }
}

/** It is the time in seconds, so that of two restores from one backup the later one wins. */
export function beginGeneration(state: StateDirectory, nowMs: number): Promise<void> {
  const generation = Math.max(Math.floor(nowMs / 1000), newestGeneration(state) + 1);
  return writeKeyFile(join(state.pki, generationFile), `${generation}\n`);
}

/** The names that an API server's certificate has for its generation. */
export function generationNames(generation: number): readonly string[] {
  return generation === 0 ? [] : [`${generation}.generation.flotilla.internal`];
}

/** @param subjectAltName as Node gives it: `DNS:a, DNS:b` */
export function generationIn(subjectAltName = ''): number {
  return Number(/DNS:(\d+)\.generation\.flotilla\.internal(,|$)/.exec(subjectAltName)?.[1] ?? 0);
}

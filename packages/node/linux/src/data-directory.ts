/** Records which node owns a kubelet's data directory, and locks the directory against a second kubelet. */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, isRecord } from '@flotilla/base';
import { readJson, writeJson } from './atomic-file.ts';
import { type ProcessIdentity, identifyProcess, isRunning } from './process-table.ts';

export interface DirectoryOwner {
  readonly clusterId: string;
  readonly nodeName: string;
}

/**
 * Binds the directory to one node of one cluster, so that a kubelet never mistakes another node's processes and IPs for
 * its own.
 * @throws OperatingError `DATA_DIR_FOREIGN` if the directory belongs to another node or cluster
 */
export function claimDirectory(directory: string, owner: DirectoryOwner): void {
  mkdirSync(directory, { recursive: true, mode: 0o711 });
  const path = join(directory, 'owner.json');
  const known = readJson(path, isOwner);
  if (known && (known.clusterId !== owner.clusterId || known.nodeName !== owner.nodeName)) {
    throw new OperatingError(
      'DATA_DIR_FOREIGN',
      `${directory} belongs to the node "${known.nodeName}" of the cluster ${known.clusterId}, but this kubelet is "${owner.nodeName}" of ` +
        `${owner.clusterId}; give the kubelet another directory, or remove this one`,
    );
  }
  writeJson(path, owner);
}

function isOwner(value: unknown): value is DirectoryOwner {
  return isRecord(value) && typeof value['clusterId'] === 'string' && typeof value['nodeName'] === 'string';
}

interface DirectoryLock {
  release(): void;
}

/**
 * The lock files that this process holds. The process ID in a lock file cannot distinguish two kubelets in the same
 * process.
 */
const heldHere = new Set<string>();

/**
 * Locks the directory so that only one kubelet uses it. The lock file identifies the process that holds it, so the lock
 * of a dead process is ignored.
 * @throws OperatingError `DATA_DIR_IN_USE` if another kubelet holds the lock
 */
export function lockDirectory(directory: string): DirectoryLock {
  mkdirSync(directory, { recursive: true, mode: 0o711 });
  const path = join(directory, 'lock.json');
  const holder = readJson(path, isIdentity);
  if (heldHere.has(path) || (holder && holder.pid !== process.pid && isRunning(holder))) {
    throw new OperatingError(
      'DATA_DIR_IN_USE',
      `${directory} is in use by the kubelet with process id ${holder?.pid ?? process.pid}; stop it, or use another data directory`,
    );
  }
  writeJson(path, identifyProcess(process.pid));
  heldHere.add(path);
  return {
    release() {
      if (heldHere.delete(path)) rmSync(path, { force: true });
    },
  };
}

function isIdentity(value: unknown): value is ProcessIdentity {
  return isRecord(value) && typeof value['pid'] === 'number' && typeof value['startTime'] === 'string';
}

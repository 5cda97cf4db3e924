/**
 * The files of a node's pods lie in one directory on disk and one in the machine's shared memory, each with a folder for each pod's
 * uid. Volumes are open to every user of a container, so these two directories keep the other users of the machine out.
 */
import { createHash } from 'node:crypto';
import { chmodSync, existsSync, lstatSync, mkdirSync, mkdtempSync, readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { removeTree } from '@flotilla/linux';

const sharedMemory = '/dev/shm';

export interface PodDirectories {
  readonly onDisk: string;
  /** Makes the directory when it is first needed. @throws OperatingError `VOLUME_UNSUPPORTED` */
  inMemory(): string;
  /** The pods that have files in either place. */
  uids(): readonly string[];
  remove(uid: string): Promise<void>;
  /** Gives the memory back, when no pod runs any more. */
  freeMemory(): Promise<void>;
}

export interface PodDirectoriesOptions {
  readonly onDisk: string;
  readonly nodeName: string;
  /** Containers of other users reach their volumes by the machine's paths: every user may then pass, but not list. */
  readonly isPassable: boolean;
}

export function openPodDirectories({ onDisk, nodeName, isPassable }: PodDirectoriesOptions): PodDirectories {
  const mode = isPassable ? 0o711 : 0o700;
  mkdirSync(onDisk, { recursive: true });
  chmodSync(onDisk, mode);
  // The next kubelet of the node finds the directory by this prefix. The rest is random, so that nobody can take the name first.
  const node = createHash('sha256')
    .update(`${nodeName}\n${resolve(onDisk)}`)
    .digest('hex');
  const prefix = `flotilla-volumes-${node.slice(0, 16)}-`;
  let memory = namesIn(sharedMemory)
    .filter((name) => name.startsWith(prefix))
    .map((name) => join(sharedMemory, name))
    .find(isOwnDirectory);
  const places = (): readonly string[] =>
    memory !== undefined && isOwnDirectory(memory) ? [memory, onDisk] : [onDisk];
  return {
    onDisk,
    inMemory() {
      if (!existsSync(sharedMemory)) {
        throw new OperatingError('VOLUME_UNSUPPORTED', `emptyDir medium Memory needs ${sharedMemory}`);
      }
      if (memory === undefined || !isOwnDirectory(memory)) memory = mkdtempSync(join(sharedMemory, prefix));
      chmodSync(memory, mode);
      return memory;
    },
    uids: () => [...new Set(places().flatMap(namesIn))],
    async remove(uid) {
      for (const place of places()) await removeTree(join(place, uid));
    },
    async freeMemory() {
      if (memory !== undefined && isOwnDirectory(memory)) await removeTree(memory);
    },
  };
}

function namesIn(directory: string): readonly string[] {
  return existsSync(directory) ? readdirSync(directory) : [];
}

/** Checks the owner, because any user can create names in shared memory. */
function isOwnDirectory(path: string): boolean {
  const found = lstatSync(path, { throwIfNoEntry: false });
  return found?.isDirectory() === true && found.uid === process.getuid?.();
}

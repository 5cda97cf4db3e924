/**
 * Stores records of sandboxes and containers on disk, so that a restarted kubelet can find every process that the
 * previous kubelet started. The phase `starting` is written before the spawn, and `running` in the same event loop iteration
 * as the spawn. After a crash between the two, the process is found by the marker variable in its environment.
 */
import { mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { isRecord } from '@flotilla/base';
import type { ContainerConfig, PodSandboxConfig } from '@flotilla/cri';
import { type ProcessIdentity, openMemoryDirectory, readJson, writeJson } from '@flotilla/linux';

export interface ContainerExit {
  readonly exitCode: number;
  readonly reason: string;
  readonly message: string;
}

/**
 * The lifecycle state of a container, with the data that belongs to each state. Times are in milliseconds since the
 * epoch.
 */
export type ContainerPhase =
  | { readonly state: 'created' }
  | { readonly state: 'starting'; readonly startedAtMs: number }
  | { readonly state: 'running'; readonly startedAtMs: number; readonly process: ProcessIdentity }
  | {
      readonly state: 'exited';
      readonly startedAtMs: number;
      readonly finishedAtMs: number;
      readonly exit: ContainerExit;
    };

export interface ContainerRecord {
  readonly id: string;
  readonly sandboxId: string;
  readonly createdAtMs: number;
  readonly config: ContainerConfig;
  readonly phase: ContainerPhase;
  /** True if some of the container's processes may be frozen or stopped. */
  readonly isPaused?: boolean;
  /** The control file of the cgroup freezer that pauses the container. Undefined if it is paused with SIGSTOP. */
  readonly freezer?: string | undefined;
}

export interface SandboxRecord {
  readonly id: string;
  readonly createdAtMs: number;
  readonly config: PodSandboxConfig;
  readonly address: string;
  /** The pod's IP addresses in other IP families than that of `address`. Default: none. */
  readonly furtherAddresses?: readonly string[];
  /** True if the pod has its own IP. False for a `hostNetwork` pod, whose address is the node's. */
  readonly ownAddress: boolean;
  /**
   * The state of the sandbox. A `stopped` sandbox accepts no new containers; a `released` sandbox has also freed its
   * IP.
   */
  readonly state: 'ready' | 'stopped' | 'released';
  /**
   * The `Isolation.epoch`, such as the boot ID, at the time when the sandbox was created. A sandbox from another epoch
   * is no longer running.
   */
  readonly epoch: string;
}

/** Stores records on disk, each as a JSON file in a directory that is named after the record's ID. */
export interface RecordStore<T extends { readonly id: string }> {
  directoryOf(id: string): string;
  write(record: T): void;
  /** Returns all readable records. `damaged` lists the IDs of the directories that contain no readable record. */
  readAll(): { readonly records: readonly T[]; readonly damaged: readonly string[] };
}

function openRecordStore<T extends { readonly id: string }>(
  directory: string,
  accept: (value: unknown) => value is T,
): RecordStore<T> {
  // Mode 0711 lets containers that run as other users reach their own files below this directory, without being able to
  // list it.
  mkdirSync(directory, { recursive: true, mode: 0o711 });
  const directoryOf = (id: string): string => join(directory, id);
  const pathOf = (id: string): string => join(directoryOf(id), 'record.json');
  return {
    directoryOf,
    write: (record) => writeJson(pathOf(record.id), record),
    readAll() {
      const records: T[] = [];
      const damaged: string[] = [];
      for (const id of readdirSync(directory)) {
        const record = readJson(pathOf(id), accept);
        if (record) records.push(record);
        else damaged.push(id);
      }
      return { records, damaged };
    },
  };
}

/**
 * Opens the store of sandbox records. The log directory is saved as a relative path, so that the logs of exited
 * containers are still found after the kubelet's root directory is moved.
 */
export function openSandboxStore(directory: string): RecordStore<SandboxRecord> {
  const disk = openRecordStore(directory, isSandboxRecord);
  const convert = (record: SandboxRecord, toPath: typeof relative): SandboxRecord => ({
    ...record,
    config: { ...record.config, log_directory: toPath(directory, record.config.log_directory) },
  });
  return {
    directoryOf: disk.directoryOf,
    write: (record) => disk.write(convert(record, relative)),
    readAll() {
      const { records, damaged } = disk.readAll();
      return { records: records.map((record) => convert(record, resolve)), damaged };
    },
  };
}

/**
 * The fields of a container's config that may contain the value of a Secret: the environment variables, and the command
 * and arguments into which variables are expanded.
 */
type Confidential = Pick<ContainerConfig, 'envs' | 'command' | 'args'>;

export interface ContainerStore extends RecordStore<ContainerRecord> {
  /**
   * Deletes the saved environment, command and arguments of a container that will not run again, because they may
   * contain Secrets.
   */
  release(id: string): void;
}

/**
 * Opens the store of container records. The fields that may contain Secrets are not written to disk but to a
 * memory-backed directory, where a restarted kubelet finds them for execs. They are deleted when the container exits.
 * On a system without such a directory (macOS), they stay in the record on disk until then.
 */
export function openContainerStore(directory: string): ContainerStore {
  const disk = openRecordStore(directory, isContainerRecord);
  const memory = openMemoryDirectory(directory);
  const files = new Map(memory?.entries());
  const release = (id: string): void => {
    const file = files.get(id);
    if (file === undefined) return;
    rmSync(file, { force: true });
    files.delete(id);
    if (files.size === 0) memory?.removeIfEmpty();
  };
  const complete = (record: ContainerRecord): ContainerRecord => {
    const file = files.get(record.id);
    const confidential = file === undefined ? {} : readJson(file, (value): value is Confidential => isRecord(value));
    return { ...record, config: { ...record.config, ...confidential } };
  };
  return {
    directoryOf: disk.directoryOf,
    release,
    write(record) {
      const { id, config, phase } = record;
      const { envs, command, args } = config;
      if (phase.state === 'exited') release(id);
      else if (envs.length === 0 || !memory) return disk.write(record);
      else if (!files.has(id)) {
        const file = join(memory.path(), id);
        writeJson(file, { envs, command, args } satisfies Confidential);
        files.set(id, file);
      }
      disk.write({ ...record, config: { ...config, envs: [], command: [], args: [] } });
    },
    readAll() {
      const { records, damaged } = disk.readAll();
      const live = new Set(records.filter(({ phase }) => phase.state !== 'exited').map(({ id }) => id));
      for (const id of files.keys()) if (!live.has(id)) release(id);
      return { records: records.map(complete), damaged };
    },
  };
}

/** A type guard for a container record. It checks only the top-level shape, because Flotilla itself wrote the file. */
function isContainerRecord(value: unknown): value is ContainerRecord {
  return (
    isRecord(value) && typeof value['sandboxId'] === 'string' && isRecord(value['config']) && isRecord(value['phase'])
  );
}

function isSandboxRecord(value: unknown): value is SandboxRecord {
  return isRecord(value) && typeof value['address'] === 'string' && isRecord(value['config']);
}

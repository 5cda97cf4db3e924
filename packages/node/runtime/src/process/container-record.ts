/**
 * On-disk records of sandboxes and containers, by which a restarted kubelet finds every process that an earlier one
 * started. `starting` is written before the spawn and `running` in the same turn as the spawn. In between, the marker
 * in the process's environment identifies it.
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

/** One variant for each state. Times are milliseconds since the epoch. */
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
}

export interface SandboxRecord {
  readonly id: string;
  readonly createdAtMs: number;
  readonly config: PodSandboxConfig;
  readonly address: string;
  /** Addresses of other IP families. Default: none. */
  readonly furtherAddresses?: readonly string[];
  /** False for a `hostNetwork` sandbox, whose address is the node's. */
  readonly ownAddress: boolean;
  /** `stopped` accepts no new containers; `released` has freed its IP. */
  readonly state: 'ready' | 'stopped' | 'released';
  /** The epoch of the `Isolation` that opened the sandbox. */
  readonly epoch: string;
}

/** Each record is a JSON file in a directory of its own. */
export interface RecordStore<T extends { readonly id: string }> {
  directoryOf(id: string): string;
  write(record: T): void;
  /** All readable records. `damaged` lists the directories without one. */
  readAll(): { readonly records: readonly T[]; readonly damaged: readonly string[] };
}

function openRecordStore<T extends { readonly id: string }>(
  directory: string,
  accept: (value: unknown) => value is T,
): RecordStore<T> {
  // Programs of other users can reach their own files below, but cannot list the directory.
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

/** On disk the log directory is relative, so that the logs of exited containers move with the kubelet's root directory. */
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

/** The parts of a container's config that may hold a Secret's value: its variables, and the arguments that expand them. */
type Confidential = Pick<ContainerConfig, 'envs' | 'command' | 'args'>;

export interface ContainerStore extends RecordStore<ContainerRecord> {
  /** Drops the confidential part of a container that will not run any more. */
  release(id: string): void;
}

/**
 * The confidential part of a record is kept in memory instead, where the next kubelet finds it for its execs, and only
 * until the container exits. Without a memory directory (macOS) it stays in the record for that long.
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

/** Checks only the shape, because we wrote the file. */
function isContainerRecord(value: unknown): value is ContainerRecord {
  return (
    isRecord(value) && typeof value['sandboxId'] === 'string' && isRecord(value['config']) && isRecord(value['phase'])
  );
}

function isSandboxRecord(value: unknown): value is SandboxRecord {
  return isRecord(value) && typeof value['address'] === 'string' && isRecord(value['config']);
}

/**
 * A file for each CSI volume of each pod, with all that is needed to tear it down after the pod and its PersistentVolume are
 * gone. A step is recorded before the driver is called, so a record may claim too much but never too little.
 */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isRecord } from '@flotilla/base';
import { readJson, writeJson } from '@flotilla/linux';
import { type VolumeId, sha256 } from './layout.ts';

export interface VolumeRecord extends VolumeId {
  /** The pod's uid. */
  readonly uid: string;
  /** The volume's name in the pod. */
  readonly name: string;
  /** Identifies the record. */
  readonly targetPath: string;
  readonly needsAttachment: boolean;
  /** Set if the volume may be staged. */
  readonly stagingPath?: string | undefined;
  readonly mayBePublished: boolean;
}

export interface VolumeRecords {
  list(): readonly VolumeRecord[];
  get(targetPath: string): VolumeRecord | undefined;
  set(record: VolumeRecord): void;
  delete(targetPath: string): void;
}

export function openVolumeRecords(directory: string): VolumeRecords {
  const fileOf = (targetPath: string): string => join(directory, `${sha256(targetPath)}.json`);
  const records = new Map<string, VolumeRecord>();
  for (const name of existsSync(directory) ? readdirSync(directory) : []) {
    const record = name.endsWith('.json') ? readJson(join(directory, name), isVolumeRecord) : undefined;
    // A file that a power loss has damaged describes mounts that are gone too.
    if (record) records.set(record.targetPath, record);
    else rmSync(join(directory, name), { force: true });
  }
  return {
    list: () => [...records.values()],
    get: (targetPath) => records.get(targetPath),
    set(record) {
      writeJson(fileOf(record.targetPath), record);
      records.set(record.targetPath, record);
    },
    delete(targetPath) {
      rmSync(fileOf(targetPath), { force: true });
      records.delete(targetPath);
    },
  };
}

/** Checks only the shape, because we wrote the file. */
function isVolumeRecord(value: unknown): value is VolumeRecord {
  return isRecord(value) && typeof value['targetPath'] === 'string';
}

/**
 * Stores one file for each CSI volume of each pod, with everything that is needed to tear the volume down after the pod
 * and the PersistentVolume have been deleted. Each step is recorded before the driver is called, so a record may list a
 * step that did not happen, but never misses one that did.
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
  /** The path at which the volume is published for the pod. It is the record's key. */
  readonly targetPath: string;
  readonly needsAttachment: boolean;
  /**
   * The volume's staging path. It is set before staging starts, so the volume is possibly, but not certainly, staged.
   */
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
    // An unreadable file can be deleted. It was damaged by a power loss, which also removed the mounts that it
    // described.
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

/** Checks a parsed volume record only superficially, because the kubelet itself wrote the file. */
function isVolumeRecord(value: unknown): value is VolumeRecord {
  return isRecord(value) && typeof value['targetPath'] === 'string';
}

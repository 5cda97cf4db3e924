/** `machine.json`: what `init` or `join` decided for a machine. Its format version covers the whole state directory. */
import { existsSync, readFileSync } from 'node:fs';
import { OperatingError, isRecord, errorMessageOf } from '@flotilla/base';
import { type StateDirectory, replaceFile } from './state-directory.ts';

/** Raise it when an older Flotilla would misread the state directory. */
const format = 1;

/** The settings that all machines of a cluster share. They never change after `init`. */
export interface ClusterSettings {
  readonly podCidr: string;
  readonly serviceCidr: string;
  /** The address that one of the servers holds, if the cluster has one. */
  readonly virtualAddress?: string | undefined;
}

export interface MachineRecord {
  readonly role: 'server' | 'worker';
  /** The command that set the machine up. */
  readonly origin: 'init' | 'join';
  /** Identifies the backup, if the command was `restore`: an `init` that begins with one. */
  readonly backupId?: string | undefined;
  /** False until that command has succeeded. */
  readonly isComplete: boolean;
  /** When that command first ran, in milliseconds since the epoch. Absent in the records of earlier versions. */
  readonly setUpAtMs?: number | undefined;
  readonly nodeName: string;
  readonly address: string;
  /** The interface of `address`. A new address is looked for there first. */
  readonly interface: string;
  /** Further names for the API server's certificate. */
  readonly tlsSans: readonly string[];
  /** The addresses at which clients reach this machine through NAT. Absent if there are none. */
  readonly externalAddresses?: readonly string[];
  readonly runtime: { readonly type: 'sandbox' } | { readonly type: 'containerd'; readonly endpoint: string };
  readonly settings: ClusterSettings;
  /** The member's `--initial-cluster`, unless it founded the store at its present address. */
  readonly initialCluster?: string | undefined;
}

/** @returns undefined if the directory is not a machine's. @throws OperatingError `STATE_TOO_NEW`, `STATE_BROKEN` */
export function readMachineRecord({ machine: file, root }: StateDirectory): MachineRecord | undefined {
  if (!existsSync(file)) return undefined;
  const broken = (why: string): OperatingError =>
    new OperatingError('STATE_BROKEN', `${file} is damaged (${why}): repair it, or choose another --state-dir`);
  const text = readFileSync(file, 'utf8');
  let content: unknown;
  try {
    content = JSON.parse(text);
  } catch (error) {
    throw broken(errorMessageOf(error));
  }
  if (!isRecord(content) || typeof content['format'] !== 'number') throw broken('it has no format version');
  const { format: found, ...record } = content;
  if (found > format) {
    const text = `${root} was written by a newer Flotilla (format ${found}; this one reads format ${format}): install that version again`;
    throw new OperatingError('STATE_TOO_NEW', text);
  }
  if (!isMachineRecord(record)) throw broken('a field is missing');
  return record;
}

function isMachineRecord(value: object): value is MachineRecord {
  return ['role', 'origin', 'nodeName', 'address', 'tlsSans', 'runtime', 'settings'].every((field) => field in value);
}

export function writeMachineRecord(state: StateDirectory, record: MachineRecord): void {
  replaceFile(state.machine, `${JSON.stringify({ format, ...record }, undefined, 2)}\n`, { flush: true });
}

export function isServer(state: StateDirectory): boolean {
  return readMachineRecord(state)?.role === 'server';
}

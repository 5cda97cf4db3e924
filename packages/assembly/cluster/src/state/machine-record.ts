/** Reads and writes `machine.json`, which records the settings that `init` or `join` chose for a machine. */
import { existsSync, readFileSync } from 'node:fs';
import { OperatingError, isRecord, errorMessageOf } from '@flotilla/base';
import { checkStateFormat, isDevelopmentState } from './format.ts';
import { type StateDirectory } from './state-directory.ts';
import { replaceFile } from '@flotilla/base/atomic-file';

/** The settings that all machines of a cluster share. They never change after `init`. */
export interface ClusterSettings {
  readonly podCidr: string;
  readonly serviceCidr: string;
  /** The cluster's virtual IP address, if it has one. It is assigned to one of the servers at a time. */
  readonly virtualAddress?: string | undefined;
}

export interface MachineRecord {
  readonly role: 'server' | 'worker';
  /** The command that set the machine up. */
  readonly origin: 'init' | 'join';
  /** The ID of the backup, if the machine was set up by `restore`, which is an `init` from a backup. */
  readonly backupId?: string | undefined;
  /** False until the command that sets the machine up has succeeded. */
  readonly isComplete: boolean;
  /** When the command that set the machine up first ran, in milliseconds since the epoch. */
  readonly setUpAtMs?: number | undefined;
  readonly nodeName: string;
  readonly address: string;
  /**
   * The network interface that has `address`. If the machine's address changes, this interface is searched first for
   * the new one.
   */
  readonly interface: string;
  /** Additional subject alternative names for the API server's certificate. */
  readonly tlsSans: readonly string[];
  /** The addresses at which clients reach this machine through NAT. Absent if there are none. */
  readonly externalAddresses?: readonly string[];
  readonly runtime: { readonly type: 'sandbox' } | { readonly type: 'containerd'; readonly endpoint: string };
  /**
   * Keeps pods from getting their network from another CNI configuration on the machine. False after `--cni-plugins`, and
   * absent in a record that is older than that flag, until the machine's next start.
   */
  readonly ignoresCni?: boolean;
  /** True for a worker that the other machines can't dial. It never changes after `join`. */
  readonly isBehindNat?: boolean;
  readonly settings: ClusterSettings;
  /**
   * The `--initial-cluster` value of this machine's store member. Absent if the member bootstrapped the store at its
   * current address.
   */
  readonly initialCluster?: string | undefined;
}

export interface RecordAccess {
  /** If true, the record of a development build is read too. Only for stopping and cleaning a machine. Default: false. */
  readonly forTeardown?: boolean;
}

/**
 * Reads `machine.json`. Returns undefined if the state directory has no such file.
 * @throws OperatingError `STATE_BROKEN` if the file is damaged, or an error of `checkStateFormat`
 */
export function readMachineRecord(
  state: StateDirectory,
  { forTeardown = false }: RecordAccess = {},
): MachineRecord | undefined {
  if (!(forTeardown && isDevelopmentState(state))) checkStateFormat(state);
  const file = state.machine;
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
  if (!isRecord(content) || !isMachineRecord(content)) throw broken('a field is missing');
  return content;
}

function isMachineRecord(value: object): value is MachineRecord {
  return ['role', 'origin', 'nodeName', 'address', 'tlsSans', 'runtime', 'settings'].every((field) => field in value);
}

export function writeMachineRecord(state: StateDirectory, record: MachineRecord): void {
  replaceFile(state.machine, `${JSON.stringify(record, undefined, 2)}\n`, { flush: true });
}

export function isServer(state: StateDirectory): boolean {
  return readMachineRecord(state)?.role === 'server';
}

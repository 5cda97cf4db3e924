/** The user's request to `init` or `join`, and the record that follows from it once the machine has been checked. */
import { hostname } from 'node:os';
import type { ClusterSettings, MachineRecord } from '@flotilla/cluster';
import type { OpenedBackup } from '../backup/backup-file.ts';
import type { MachineContext } from '../context.ts';
import type { Datastore } from '../datastore.ts';
import { resumedCluster } from '../supervisor/read-spec.ts';
import { chooseAddress, ownAddresses } from '../system/addresses.ts';
import type { JoinString } from '../trust/join-string.ts';
import { throwOnProblems } from './preflight.ts';

/** The flags of both commands. Undefined: not given. */
export interface MachineFlags {
  /** An address of this machine, or the name of an interface. */
  readonly address?: string | undefined;
  readonly nodeName?: string | undefined;
  readonly runtime?: MachineRecord['runtime'] | undefined;
  readonly tlsSans?: readonly string[] | undefined;
  readonly externalAddresses?: readonly string[] | undefined;
  /** An address, or `none`. `join` does not have it. Default: that of the backup, if there is one. */
  readonly virtualIp?: string | undefined;
}

export interface InitRequest extends MachineFlags {
  readonly type: 'init';
  readonly podCidr?: string | undefined;
  readonly serviceCidr?: string | undefined;
  readonly datastore?: Datastore | undefined;
  /** For `flotilla restore`. */
  readonly backup?: OpenedBackup | undefined;
  /** Further steps of a restore. A failure undoes it. */
  readonly restoreSteps?: RestoreSteps | undefined;
}

export interface RestoreSteps {
  /** Runs when the store and the keys are in place, before any process starts. */
  beforeStart?(): Promise<void>;
  /** Runs once the API server serves, before the machine's record is complete. */
  afterStart(): Promise<void>;
}

export interface JoinRequest extends MachineFlags {
  readonly type: 'join';
  readonly join: JoinString;
}

export type MachineRequest = InitRequest | JoinRequest;

/** kubeadm's Service range, and flannel's pod range. */
const defaultSettings: ClusterSettings = { podCidr: '10.244.0.0/16', serviceCidr: '10.96.0.0/12' };

export const requestedRole = (request: MachineRequest): MachineRecord['role'] =>
  request.type === 'init' ? 'server' : request.join.role;

export const chooseNodeName = ({ nodeName }: MachineFlags): string => nodeName ?? hostname().toLowerCase();

/** For a machine that joins, they are placeholders until it has read the cluster's. */
export function initialClusterSettings(request: MachineRequest): ClusterSettings {
  if (request.type === 'join') return defaultSettings;
  const { podCidr = defaultSettings.podCidr, serviceCidr = defaultSettings.serviceCidr } = request;
  const { virtualIp: virtualAddress = request.backup?.settings.virtualAddress ?? 'none' } = request;
  return { podCidr, serviceCidr, ...(virtualAddress !== 'none' && { virtualAddress }) };
}

/** Without the flag, the record keeps the addresses that it has. */
function withExternalAddresses(record: MachineRecord, { externalAddresses }: MachineFlags): MachineRecord {
  if (externalAddresses === undefined) return record;
  const { externalAddresses: _, ...rest } = record;
  return externalAddresses.length === 0 ? rest : { ...rest, externalAddresses };
}

/** @param peer the address of the server through which the machine joins */
export async function newRecord(
  request: MachineRequest,
  { clock, report }: MachineContext,
  peer?: string,
): Promise<MachineRecord> {
  const { why, ...own } = await chooseAddress({ given: request.address, peer });
  report(`using the address ${own.address} of ${own.interface}, ${why}`);
  const record: MachineRecord = {
    role: requestedRole(request),
    origin: request.type,
    backupId: request.type === 'init' ? request.backup?.id : undefined,
    isComplete: false,
    setUpAtMs: clock.wallMs(),
    nodeName: chooseNodeName(request),
    ...own,
    tlsSans: request.tlsSans ?? [],
    runtime: request.runtime ?? { type: 'sandbox' },
    settings: initialClusterSettings(request),
  };
  return withExternalAddresses(record, request);
}

/**
 * Applies a repeated command to the record. The addresses and the certificate's names may change, and nothing else.
 * @throws OperatingError `PREFLIGHT_FAILED`, `ADDRESS_UNKNOWN`
 */
export async function resumedRecord(record: MachineRecord, request: MachineRequest): Promise<MachineRecord> {
  const init = request.type === 'init' ? request : undefined;
  if (requestedRole(request) !== record.role) {
    throwOnProblems([
      `this machine is already ${record.role} ${record.nodeName} of a cluster: run the command on the new machine, or, to make this one a ${requestedRole(request)}, \`flotilla leave\` first`,
    ]);
  }
  const fixed = [
    ['--node-name', record.nodeName, request.nodeName],
    ['--runtime', record.runtime.type, request.runtime?.type],
    ['--pod-cidr', record.settings.podCidr, init?.podCidr],
    ['--service-cidr', record.settings.serviceCidr, init?.serviceCidr],
    ['--virtual-ip', record.settings.virtualAddress ?? 'none', init?.virtualIp],
  ];
  throwOnProblems(
    fixed
      .filter(([, was, asked]) => asked !== undefined && asked !== was)
      .map(
        ([what, was, asked]) => `this machine is set up with ${what} ${was}, not ${asked}: \`flotilla leave\` first`,
      ),
  );
  const { address: given, tlsSans = record.tlsSans, runtime = record.runtime } = request;
  const { virtualAddress } = record.settings;
  if (given !== undefined && given === virtualAddress)
    throwOnProblems([
      `--address ${given} is the cluster's virtual address, which moves between the servers: give this machine's own`,
    ]);
  // The same command must work after the address that it names has gone.
  const own = (await ownAddresses())
    .filter(({ address }) => address !== virtualAddress)
    .find((one) => one.address === given || one.interface === given);
  const resumed = withExternalAddresses({ ...record, tlsSans, runtime }, request);
  if (!own || given === record.interface || own.address === record.address) return resumed;
  return { ...resumed, ...own, initialCluster: resumedCluster({ ...record, ...own }) };
}

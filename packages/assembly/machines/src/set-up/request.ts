/**
 * Defines the user's request to `init` or `join`, and builds the machine record from it once the machine has passed its
 * checks.
 */
import { isIP } from 'node:net';
import { hostname } from 'node:os';
import type { ClusterSettings, MachineRecord } from '@flotilla/cluster';
import type { OpenedBackup } from '../snapshots/backup-file.ts';
import type { MachineContext } from '../context.ts';
import type { Datastore } from '../datastore.ts';
import { resumedCluster } from '../supervisor/read-spec.ts';
import { chooseAddress, ownAddresses } from '../system/addresses.ts';
import type { JoinString } from '../trust/join-string.ts';
import { overlapProblems, throwOnProblems } from './preflight.ts';

/** The flags that `init` and `join` have in common. A field is undefined if its flag was not given. */
export interface MachineFlags {
  /** An address of this machine, or the name of an interface. */
  readonly address?: string | undefined;
  readonly nodeName?: string | undefined;
  readonly runtime?: MachineRecord['runtime'] | undefined;
  /** The flag `--cni-plugins`: a CNI configuration on the machine replaces Flotilla's pod network. */
  readonly allowsCni?: boolean | undefined;
  readonly tlsSans?: readonly string[] | undefined;
  readonly externalAddresses?: readonly string[] | undefined;
  /**
   * The cluster's virtual IP address, or `none`. `join` does not have this flag. Default: the address in the backup
   * that is being restored, if any.
   */
  readonly virtualIp?: string | undefined;
}

export interface InitRequest extends MachineFlags {
  readonly type: 'init';
  readonly podCidr?: string | undefined;
  readonly serviceCidr?: string | undefined;
  readonly datastore?: Datastore | undefined;
  /** The backup to start the cluster from. Set only by `flotilla restore`. */
  readonly backup?: OpenedBackup | undefined;
  /** Additional steps to run during a restore. If one of them fails, the whole restore is rolled back. */
  readonly restoreSteps?: RestoreSteps | undefined;
}

export interface RestoreSteps {
  /** Runs when the store and the keys are in place, before any process starts. */
  beforeStart?(): Promise<void>;
  /** Runs once the API server is serving, before the machine's record is marked complete. */
  afterStart(): Promise<void>;
}

export interface JoinRequest extends MachineFlags {
  readonly type: 'join';
  readonly join: JoinString;
  /** The flag `--behind-nat`. Default: `join` detects NAT. */
  readonly isBehindNat?: boolean | undefined;
}

export type MachineRequest = InitRequest | JoinRequest;

/** The default address ranges: flannel's default pod CIDR and kubeadm's default Service CIDR. */
const defaultSettings: ClusterSettings = { podCidr: '10.244.0.0/16', serviceCidr: '10.96.0.0/12' };

export const requestedRole = (request: MachineRequest): MachineRecord['role'] =>
  request.type === 'init' ? 'server' : request.join.role;

export const chooseNodeName = ({ nodeName }: MachineFlags): string => nodeName ?? hostname().toLowerCase();

/**
 * Returns the cluster settings for a new machine record. For a joining machine they are placeholders, until it has read
 * the cluster's real settings.
 */
export function initialClusterSettings(request: MachineRequest): ClusterSettings {
  if (request.type === 'join') return defaultSettings;
  const { podCidr = defaultSettings.podCidr, serviceCidr = defaultSettings.serviceCidr } = request;
  const { virtualIp: virtualAddress = request.backup?.settings.virtualAddress ?? 'none' } = request;
  return { podCidr, serviceCidr, ...(virtualAddress !== 'none' && { virtualAddress }) };
}

/**
 * Applies `--external-address` to a machine record. If the flag was not given, the record keeps its existing addresses.
 */
function withExternalAddresses(record: MachineRecord, { externalAddresses }: MachineFlags): MachineRecord {
  if (externalAddresses === undefined) return record;
  const { externalAddresses: _, ...rest } = record;
  return externalAddresses.length === 0 ? rest : { ...rest, externalAddresses };
}

/**
 * Chooses the machine's address, and returns a new machine record that is not yet marked complete.
 * @param peer the address of the server through which the machine joins
 */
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
    ignoresCni: request.allowsCni !== true,
    ...(request.type === 'join' && request.isBehindNat === true && { isBehindNat: true }),
    settings: initialClusterSettings(request),
  };
  return withExternalAddresses(record, request);
}

/**
 * Applies the flags of a repeated `init` or `join` to the existing machine record. Only the addresses, the
 * certificate's SANs and `--cni-plugins` may change.
 * @throws OperatingError `PREFLIGHT_FAILED` if a flag would change anything else, or if the network of a new address
 *   overlaps the cluster's ranges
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
    [
      '--behind-nat',
      record.isBehindNat ? 'on' : 'off',
      request.type === 'join' && request.isBehindNat ? 'on' : undefined,
    ],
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
  // An `--address` that the machine no longer has is ignored, so that the original command still works after the
  // address has changed.
  const own = (await ownAddresses())
    .filter(({ address }) => address !== virtualAddress)
    .find((one) => one.address === given || one.interface === given);
  // An interface keeps its name, so an unknown one is a mistake, which this reports as a first `init` or `join` does.
  if (!own && given !== undefined && given !== record.interface && isIP(given) === 0)
    await chooseAddress({ given, peer: undefined });
  const resumed = withExternalAddresses(
    { ...record, ...(request.allowsCni === true && { ignoresCni: false }), tlsSans, runtime },
    request,
  );
  if (!own || given === record.interface || own.address === record.address) return resumed;
  throwOnProblems(await overlapProblems(record.settings, own.interface));
  return { ...resumed, ...own, initialCluster: resumedCluster({ ...record, ...own }) };
}

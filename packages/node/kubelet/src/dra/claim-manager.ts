/**
 * Has DRA drivers prepare the ResourceClaims of the node's pods, and release each claim when its last pod has ended.
 *
 * A claim is in the checkpoint before any driver hears of it, so a restarted kubelet releases whatever may have been
 * prepared. A claim whose driver is not registered is not recorded, so its pod can be deleted at once. The calls for one
 * claim never overlap, and drivers must accept that a call is repeated.
 */
import type { Container, Pod, ResourceStatus, resourceV1 } from '@flotilla/api';
import { createKeyedLock, errorMessageOf } from '@flotilla/base';
import type { NodePlugins, RegisterPlugin } from '../plugins/node-plugins.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { type Checkpoint, type ClaimId, type ClaimRecord, type PreparedDevice, openCheckpoint } from './checkpoint.ts';
import type { DriverInstance } from './driver-instance.ts';
import { type Drivers, type DriversOptions, startDrivers } from './drivers.ts';
import {
  type ClaimUse,
  claimFailure,
  listClaimNames,
  listClaimUses,
  readReservedClaim,
  resolveClaimName,
} from './pod-claims.ts';

export interface ClaimManagerOptions extends Omit<DriversOptions, 'checkpoint' | 'healthChanged'> {
  readonly checkpointFile: string;
  readonly nodePlugins: NodePlugins;
  /** Called when the health of one of the pod's devices may have changed. */
  wakePod(uid: string): void;
}

export interface PreparedPod {
  readonly pod: Pod;
  /**
   * If false, claims that an earlier kubelet has prepared are prepared again, because a reboot may have undone the
   * drivers' work. If true, containers restart without the drivers and the API server.
   */
  readonly hasSandbox: boolean;
}

const keyOf = ({ namespace, name }: Omit<ClaimId, 'uid'>): string => `${namespace}/${name}`;

export class ClaimManager {
  readonly register: RegisterPlugin;
  readonly #options: ClaimManagerOptions;
  readonly #checkpoint: Checkpoint;
  readonly #drivers: Drivers;
  readonly #withLock = createKeyedLock();
  /** The UIDs of the claims that were prepared since this kubelet started. */
  readonly #prepared = new Set<string>();
  /** The UIDs of the orphaned pods whose claims are being released. */
  readonly #releasing = new Set<string>();

  constructor(options: ClaimManagerOptions) {
    this.#options = options;
    this.#checkpoint = openCheckpoint(options.checkpointFile);
    const healthChanged = (driver: string): void => {
      for (const { drivers, podUids } of this.#checkpoint.state.claims)
        if (drivers.includes(driver)) for (const uid of podUids) options.wakePod(uid);
    };
    this.#drivers = startDrivers({ ...options, checkpoint: this.#checkpoint, healthChanged });
    this.register = this.#drivers.register;
  }

  async prepare({ pod, hasSandbox }: PreparedPod, signal: AbortSignal): Promise<void> {
    const { namespace, uid: podUid } = podIdentityOf(pod);
    const names = listClaimNames(pod);
    const isReady = (name: string): boolean => {
      const record = this.#find({ namespace, name });
      if (!record?.devices || !record.podUids.includes(podUid)) return false;
      return hasSandbox || this.#prepared.has(record.uid);
    };
    if (names.every(isReady)) return;
    const { client, nodePlugins } = this.#options;
    const claims = await Promise.all(names.map((name) => readReservedClaim(client, { pod, name }, signal)));
    await nodePlugins.watch();
    const wanted = claims.map((claim) => toRecord(claim, podUid));
    await this.#exclusively(wanted.map(keyOf), async () => {
      // The pod may have been released while this call waited.
      signal.throwIfAborted();
      await this.#prepare(wanted.map((record) => this.#merge(record)));
    });
  }

  /** Removes a pod from its claims, and releases those that no other pod uses. */
  async release(podUid: string): Promise<void> {
    const held = (): readonly ClaimRecord[] =>
      this.#checkpoint.state.claims.filter(({ podUids }) => podUids.includes(podUid));
    if (held().length === 0) return;
    await this.#options.nodePlugins.watch();
    await this.#exclusively(held().map(keyOf), async () => {
      const records = held();
      const unused = records.filter(({ podUids }) => podUids.length === 1);
      // A call that fails may still have taken effect, so the next pod of an unused claim has it prepared again.
      this.#save(
        records.map((record) =>
          unused.includes(record)
            ? { ...record, devices: undefined }
            : { ...record, podUids: record.podUids.filter((uid) => uid !== podUid) },
        ),
      );
      for (const { uid } of unused) this.#prepared.delete(uid);
      for (const [driver, claims] of groupByDriver(unused)) await this.#requireDriver(driver).unprepare(claims);
      const keys = new Set(unused.map(keyOf));
      this.#checkpoint.update({ claims: this.#checkpoint.state.claims.filter((one) => !keys.has(keyOf(one))) });
    });
  }

  /** Starts releasing the claims of pods that were deleted while the kubelet was not running. */
  releaseOrphans(isOrphan: (podUid: string) => boolean): void {
    const { group, logger } = this.#options;
    for (const uid of this.#checkpoint.state.claims.flatMap(({ podUids }) => podUids)) {
      if (!isOrphan(uid) || this.#releasing.has(uid)) continue;
      this.#releasing.add(uid);
      group.run(`claims of ${uid}`, async (signal) => {
        await this.release(uid).catch((error: unknown) => {
          if (!signal.aborted) logger.warn('failed to release claims', { uid, reason: errorMessageOf(error) });
        });
        this.#releasing.delete(uid);
      });
    }
  }

  /** Returns the names of the CDI devices that a container gets. The pod's claims must have been prepared. */
  cdiDevicesOf(pod: Pod, container: Container): readonly string[] {
    return listClaimUses(pod, container).flatMap((use) => {
      const devices = this.#devicesOf(pod, use);
      if (!devices) throw claimFailure(`ResourceClaim ${use.claimName} is not prepared`);
      return devices.flatMap(({ cdiDevices }) => cdiDevices);
    });
  }

  /** Returns the health of a container's devices, for its `allocatedResourcesStatus`. */
  healthOf(pod: Pod, container: Container): readonly ResourceStatus[] {
    return (container.resources?.claims ?? []).flatMap(({ name, request }) => {
      const claimName = resolveClaimName(pod, name);
      const devices = (claimName !== undefined && this.#devicesOf(pod, { claimName, request })) || [];
      // IDs must be unique. As in Kubernetes, the first of the devices that share an ID stands for them.
      const byId = new Map<string, PreparedDevice>();
      for (const device of devices) {
        const id = device.cdiDevices[0] ?? `${device.driver}/${device.pool}/${device.name}`;
        if (!byId.has(id)) byId.set(id, device);
      }
      const resources = [...byId].map(([resourceID, device]) => ({ resourceID, ...this.#drivers.healthOf(device) }));
      return resources.length === 0 ? [] : [{ name: `claim:${name}${request ? `/${request}` : ''}`, resources }];
    });
  }

  async #prepare(records: readonly ClaimRecord[]): Promise<void> {
    const pending = records.filter(({ uid }) => !this.#prepared.has(uid));
    const calls = [...groupByDriver(pending)].map(([name, claims]) => ({ driver: this.#requireDriver(name), claims }));
    this.#save(records);
    const results: ReadonlyMap<string, readonly PreparedDevice[]>[] = [];
    for (const { driver, claims } of calls) results.push(await driver.prepare(claims));
    this.#save(pending.map((record) => ({ ...record, devices: results.flatMap((one) => one.get(record.uid) ?? []) })));
    for (const { uid } of pending) this.#prepared.add(uid);
  }

  /** Combines a claim's record for one pod with its record in the checkpoint. */
  #merge(record: ClaimRecord): ClaimRecord {
    const known = this.#find(record);
    if (!known) return record;
    if (known.uid !== record.uid)
      throw claimFailure(
        `old ResourceClaim with same name ${record.name} and different UID ${known.uid} still exists (previous pod force-deleted?!)`,
      );
    // The claim of a force-deleted pod may have been allocated anew. Its old devices must be released first.
    if (known.allocation !== record.allocation)
      throw claimFailure(`ResourceClaim ${record.name} still has the devices of an earlier allocation`);
    return { ...known, podUids: [...new Set([...known.podUids, ...record.podUids])] };
  }

  #devicesOf(pod: Pod, { claimName: name, request }: ClaimUse): readonly PreparedDevice[] | undefined {
    const { namespace, uid } = podIdentityOf(pod);
    const record = this.#find({ namespace, name });
    if (!record?.podUids.includes(uid)) return undefined;
    // A subrequest is written `request/subrequest`.
    const isUsed = (one: string): boolean => one.split('/')[0] === request?.split('/')[0];
    return record.devices?.filter(({ requests }) => !request || requests.length === 0 || requests.some(isUsed));
  }

  #requireDriver(name: string): DriverInstance {
    const driver = this.#drivers.find(name);
    if (driver) return driver;
    throw claimFailure(`DRA driver ${name} is not registered`);
  }

  #find(id: Omit<ClaimId, 'uid'>): ClaimRecord | undefined {
    return this.#checkpoint.state.claims.find(({ namespace, name }) => name === id.name && namespace === id.namespace);
  }

  #save(records: readonly ClaimRecord[]): void {
    const byKey = new Map([...this.#checkpoint.state.claims, ...records].map((record) => [keyOf(record), record]));
    if (records.length > 0) this.#checkpoint.update({ claims: [...byKey.values()] });
  }

  /** Runs `work` with the locks of several claims. They are taken in sorted order, so two pods cannot deadlock. */
  #exclusively(keys: readonly string[], work: () => Promise<void>): Promise<void> {
    const [first, ...others] = keys.toSorted();
    return first === undefined ? work() : this.#withLock(first, () => this.#exclusively(others, work));
  }
}

function toRecord({ metadata, status }: resourceV1.ResourceClaim, podUid: string): ClaimRecord {
  const { namespace = '', name, uid = '' } = metadata;
  const results = status?.allocation?.devices?.results ?? [];
  return {
    namespace,
    name,
    uid,
    drivers: [...new Set(results.map(({ driver }) => driver))],
    allocation: results.map(({ driver, pool, device }) => `${driver}/${pool}/${device}`).join(),
    podUids: [podUid],
  };
}

function groupByDriver(records: readonly ClaimRecord[]): ReadonlyMap<string, readonly ClaimId[]> {
  const groups = new Map<string, readonly ClaimId[]>();
  for (const { namespace, name, uid, drivers } of records)
    for (const driver of drivers) groups.set(driver, [...(groups.get(driver) ?? []), { namespace, name, uid }]);
  return groups;
}

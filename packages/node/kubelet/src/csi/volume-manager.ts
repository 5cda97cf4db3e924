/**
 * Manages the CSI volumes of a node. It has no reconcile loop: pod workers call it to mount and unmount volumes. At
 * most one operation runs on a volume at a time, as CSI requires.
 */
import { dirname } from 'node:path';
import { type Node, type Pod, type VolumeStats, csiDrivers } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type TaskGroup,
  OperatingError,
  allEnded,
  createKeyedLock,
  errorMessageOf,
  systemRandomness,
  unlessAborted,
} from '@flotilla/base';
import { unmountBelow } from '@flotilla/linux';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { readClaim } from '../volume/claims.ts';
import type { CsiVolume, CsiVolumes } from '../volume/csi-volumes.ts';
import { type PodTokens, createPodTokens } from '../volume/projected/service-account-tokens.ts';
import { createAttachments } from './attachments.ts';
import { type VolumeCall, readVolumeStats, publishVolume } from './driver-calls.ts';
import { claimCapacityOf, expandIfPending } from './expansion.ts';
import type { NodePlugins, RegisterPlugin } from '../plugins/node-plugins.ts';
import { stagingPathOf, targetPathOf, uniqueVolumeName } from './layout.ts';
import { type Mounter, type MounterOptions, createMounter } from './mounter.ts';
import { type PluginRegistry, createPluginRegistry } from './plugin-registry.ts';
import { type VolumeRecord, type VolumeRecords, openVolumeRecords } from './volume-records.ts';
import { type VolumeSpec, checkLifecycle, buildVolumeSpec } from './volume-spec.ts';

export interface CsiOptions {
  /** The absolute path that CSI drivers are configured with as the kubelet directory. */
  readonly directory: string;
  readonly recordsDirectory: string;
  readonly nodePlugins: NodePlugins;
  readonly nodeName: string;
  readonly client: ApiClient;
  readonly runtime: MounterOptions['runtime'];
  readonly recordEvent: RecordPodEvent;
  readonly group: TaskGroup;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the kubelet's Node, or undefined until the Node is registered. */
  currentNode(): Node | undefined;
}

/** A volume that this process has mounted for a pod. */
interface Mounted {
  readonly publishContext: Readonly<Record<string, string>>;
  readonly tokens: PodTokens;
  /** The claim's capacity in bytes when this node last mounted or expanded the volume. */
  knownBytes: number;
  stats: VolumeStats | undefined;
}

export interface CsiManager extends CsiVolumes {
  readonly register: RegisterPlugin;
}

export function startVolumeManager(options: CsiOptions): CsiManager {
  const { runtime, group } = options;
  const records = openVolumeRecords(options.recordsDirectory);
  const plugins = createPluginRegistry(options);
  const attachments = createAttachments({ ...options, records, signal: group.signal });
  group.run('CSI drivers', plugins.run);
  group.run('volumes in use', attachments.run);
  return new VolumeManager({
    ...options,
    records,
    plugins,
    mounter: createMounter({ records, attachments, plugins, runtime }),
  });
}

interface ManagerOptions extends CsiOptions {
  readonly records: VolumeRecords;
  readonly plugins: PluginRegistry;
  readonly mounter: Mounter;
}

class VolumeManager implements CsiManager {
  readonly register: RegisterPlugin;
  readonly #options: ManagerOptions;
  readonly #exclusively = createKeyedLock();
  /** The volumes that this process has mounted, keyed by target path. */
  readonly #mounted = new Map<string, Mounted>();
  /**
   * The volume refreshes in progress, keyed by pod UID. `next` is a newer version of the pod that arrived during the
   * refresh.
   */
  readonly #refreshes = new Map<string, { readonly abort: AbortController; next: Pod | undefined }>();

  constructor(options: ManagerOptions) {
    this.#options = options;
    this.register = options.plugins.register;
  }

  async setUp(pod: Pod, volume: CsiVolume, signal: AbortSignal): Promise<string> {
    const spec = buildVolumeSpec(pod, volume);
    const targetPath = this.#targetPathOf(pod, spec);
    const record = this.#options.records.get(targetPath);
    if (record && uniqueVolumeName(record) !== uniqueVolumeName(spec)) {
      throw new OperatingError(
        'MOUNT_FAILED',
        `an inline volume and a PersistentVolume of the pod are both named ${spec.name}`,
      );
    }
    if (this.#mounted.has(targetPath)) return targetPath;
    const mounting = this.#exclusively(uniqueVolumeName(spec), async () => {
      if (!this.#mounted.has(targetPath)) await this.#mount(await this.#callOf(pod, spec, signal), volume);
    });
    await unlessAborted(mounting, signal);
    return targetPath;
  }

  refresh(pod: Pod): void {
    const { uid } = podIdentityOf(pod);
    const running = this.#refreshes.get(uid);
    if (running) running.next = pod;
    if (running || this.#recordsOf(uid).length === 0) return;
    const refresh = { abort: new AbortController(), next: pod as Pod | undefined };
    this.#refreshes.set(uid, refresh);
    this.#options.group.run('volume refresh', async (closing) => {
      const signal = AbortSignal.any([closing, refresh.abort.signal]);
      for (let next = refresh.next; next && !signal.aborted; next = refresh.next) {
        refresh.next = undefined;
        for (const record of this.#recordsOf(uid)) await this.#refresh(next, record, signal);
      }
      this.#refreshes.delete(uid);
    });
  }

  async tearDown(uid: string): Promise<void> {
    const { records, mounter } = this.#options;
    this.#refreshes.get(uid)?.abort.abort();
    const unmounts = this.#recordsOf(uid).map((listed) =>
      this.#exclusively(uniqueVolumeName(listed), async () => {
        this.#mounted.delete(listed.targetPath);
        const record = records.get(listed.targetPath);
        if (record) await mounter.unmount(record);
      }).catch((error: unknown) => {
        const message = `UnmountVolume.TearDown failed for volume "${listed.name}" : ${errorMessageOf(error)}`;
        throw new OperatingError('UNMOUNT_FAILED', message, { cause: error });
      }),
    );
    await allEnded(unmounts);
  }

  async tearDownOrphans(isOrphan: (uid: string) => boolean): Promise<ReadonlySet<string>> {
    const { records, logger } = this.#options;
    const uids = (): ReadonlySet<string> => new Set(records.list().map(({ uid }) => uid));
    for (const uid of [...uids()].filter(isOrphan)) {
      await this.tearDown(uid).catch((error: unknown) =>
        logger.warn('failed to unmount the volumes of an orphaned pod', { uid, reason: errorMessageOf(error) }),
      );
    }
    return uids();
  }

  statsOf(uid: string): readonly VolumeStats[] {
    return this.#recordsOf(uid).flatMap(({ targetPath }) => this.#mounted.get(targetPath)?.stats ?? []);
  }

  async unmountAll(): Promise<void> {
    const all = this.#options.records.list();
    for (const path of [
      ...all.map(({ targetPath }) => targetPath),
      ...all.flatMap(({ stagingPath }) => stagingPath ?? []),
    ]) {
      // Unmount everything below the parent directory, because the mount point itself cannot be inspected if its FUSE
      // driver has stopped.
      await unmountBelow(dirname(path));
    }
  }

  #recordsOf(uid: string): readonly VolumeRecord[] {
    return this.#options.records.list().filter((record) => record.uid === uid);
  }

  #targetPathOf(pod: Pod, { name }: VolumeSpec): string {
    return targetPathOf(this.#options.directory, { uid: podIdentityOf(pod).uid, name });
  }

  /**
   * Collects the arguments for the driver calls of one volume. Rejects if the signal is aborted, so that an operation
   * that was waiting for the volume's lock does not run after the pod's teardown.
   */
  async #callOf(pod: Pod, spec: VolumeSpec, signal: AbortSignal): Promise<VolumeCall> {
    const { client, plugins, directory } = this.#options;
    const driver = await plugins.driver(spec.driver);
    const settings =
      (await unlessNotFound(client.resource(csiDrivers).get({ name: spec.driver }, { signal })))?.spec ?? {};
    const isStaged = spec.lifecycle === 'Persistent' && (await driver.supports('STAGE_UNSTAGE_VOLUME'));
    signal.throwIfAborted();
    const stagingPath = isStaged ? stagingPathOf(directory, spec) : undefined;
    return { client, driver, settings, pod, spec, targetPath: this.#targetPathOf(pod, spec), stagingPath, signal };
  }

  async #mount(call: VolumeCall, { volume, bound }: CsiVolume): Promise<Mounted> {
    const { client, mounter, clock, logger } = this.#options;
    checkLifecycle(call.spec, call.settings);
    const tokens = createPodTokens({ client, clock, randomness: systemRandomness, logger });
    const publishContext = await mounter.mount(call, volume.name, tokens);
    const mounted = { publishContext, tokens, knownBytes: bound ? claimCapacityOf(bound.claim) : 0, stats: undefined };
    this.#mounted.set(call.targetPath, mounted);
    await this.#expand(call, { volume, bound }, mounted);
    return mounted;
  }

  /**
   * Refreshes one volume of a pod: it remounts, republishes or expands the volume as needed, and reads its statistics.
   * Never rejects: a failure is recorded as an Event, and the next refresh retries.
   */
  async #refresh(pod: Pod, record: VolumeRecord, signal: AbortSignal): Promise<void> {
    const { client, recordEvent } = this.#options;
    const volume = pod.spec.volumes?.find(({ name }) => name === record.name);
    if (!volume) return;
    try {
      const source = { volume, bound: await readClaim({ client, pod, volume, signal }) };
      await this.#exclusively(uniqueVolumeName(record), async () => {
        const call = await this.#callOf(pod, buildVolumeSpec(pod, source), signal);
        const known = this.#mounted.get(record.targetPath);
        if (known && call.settings.requiresRepublish === true)
          await publishVolume(call, known.publishContext, known.tokens);
        if (known) await this.#expand(call, source, known);
        await this.#readVolumeStats(call, source, known ?? (await this.#mount(call, source)));
      });
    } catch (error) {
      const message = `MountVolume.SetUp failed for volume "${volume.name}" : ${errorMessageOf(error)}`;
      if (!signal.aborted) recordEvent(pod, { type: 'Warning', reason: 'FailedMount', message });
    }
  }

  /**
   * Expands a volume if an expansion is pending. A failure only causes an Event, because the volume is still usable.
   */
  async #expand(call: VolumeCall, { bound }: CsiVolume, mounted: Mounted): Promise<void> {
    if (!bound) return;
    const { nodeName, clock, recordEvent } = this.#options;
    const { pod, spec, signal } = call;
    try {
      const bytes = await expandIfPending(call, { ...bound, knownBytes: mounted.knownBytes, clock });
      if (bytes === undefined) return;
      mounted.knownBytes = bytes;
      const message = `MountVolume.NodeExpandVolume succeeded for volume "${spec.name}" ${nodeName}`;
      recordEvent(pod, { type: 'Normal', reason: 'FileSystemResizeSuccessful', message });
    } catch (error) {
      const message = `MountVolume.NodeExpandVolume failed for volume "${spec.name}" : ${errorMessageOf(error)}`;
      if (!signal.aborted) recordEvent(pod, { type: 'Warning', reason: 'VolumeResizeFailed', message });
    }
  }

  async #readVolumeStats(call: VolumeCall, { volume: { name }, bound }: CsiVolume, mounted: Mounted): Promise<void> {
    const { clock, logger } = this.#options;
    const pod = podIdentityOf(call.pod);
    const usage = await readVolumeStats(call, clock.wallMs()).catch((error: unknown) =>
      logger.debug('failed to measure a volume', { ...pod, volume: name, reason: errorMessageOf(error) }),
    );
    const claim = bound && { pvcRef: { name: bound.claim.metadata.name, namespace: pod.namespace } };
    mounted.stats = usage ? { ...usage, name, ...claim } : undefined;
  }
}

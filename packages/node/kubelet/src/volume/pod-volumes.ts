/**
 * Sets up the volumes of one pod as host paths, before its first container starts. While the pod runs, projected files
 * are updated when their ConfigMaps and Secrets change, and tokens and certificates are renewed before they expire.
 */
import { type Pod, type ProjectedVolumeSource, type Volume, volumeDirectoryName } from '@flotilla/api';
import { parseResourceVersion } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, type Clock } from '@flotilla/base';
import type { FileOwners } from '@flotilla/cri';
import { removeMountPoints } from '@flotilla/linux';
import { readConfigObject, type ConfigObject, type ConfigObjectName } from '../pod/config-objects.ts';
import type { DownwardNode } from '../pod/downward-api.ts';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { writeFilesAtOnce } from './atomic-files.ts';
import { type ClaimRequest, prepareClaimedPath, readClaim } from './claims.ts';
import type { ConfigWatches } from './projected/config-watches.ts';
import type { NodeCsi } from './csi-volumes.ts';
import { prepareEmptyDir } from './empty-dir.ts';
import { type PrepareHostPath, createHostPaths } from './host-path.ts';
import type { LocalMounts } from './local-mounts.ts';
import { type MemoryVolumes, watchMemoryVolumes } from './memory-volumes.ts';
import { type NfsOptions, mountNfs, nfsMountsName } from './nfs.ts';
import type { NodeDirectories } from './node-directories.ts';
import { giveToGroup, giveToUsers } from './ownership.ts';
import type { PodCertificates } from './projected/pod-certificates.ts';
import type { PodDirectories } from './pod-directories.ts';
import { projectedFiles, projectionBudget, toProjectedSource } from './projection.ts';
import { checkMountOptions, releaseExclusiveVolumes, reserveIfExclusive } from './restrictions.ts';
import type { PodTokens } from './projected/service-account-tokens.ts';
import type { OpenTrustBundles } from './projected/trust-bundles.ts';
import type { StandardPaths } from './standard-paths.ts';
import type { ResolvedVolume, VolumeMetrics } from './volume-metrics.ts';
import { volumeHooks } from '../docker/hooks.ts';

/** Maps the name of each volume of a pod to its host path. */
export type VolumePaths = ReadonlyMap<string, string>;

export interface PodVolumes extends Pick<MemoryVolumes, 'areFilesMissing' | 'takeLosses'> {
  /**
   * Sets up all volumes of the pod, and returns their host paths. Idempotent.
   * @throws OperatingError `MOUNT_FAILED`, whose message names the volume
   */
  prepare(pod: Pod, signal: AbortSignal): Promise<VolumePaths>;
  /**
   * Updates the projected files and the CSI volumes.
   * @returns the milliseconds until the next token renewal
   * @throws OperatingError `MOUNT_FAILED`, in which case the volume's files are left unchanged
   */
  refresh(pod: Pod, signal: AbortSignal): Promise<number>;
  /**
   * Unmounts the pod's CSI and NFS volumes, and releases its volumes of the built-in provisioner. Idempotent.
   * @throws OperatingError `UNMOUNT_FAILED`
   */
  tearDown(pod: Pod): Promise<void>;
  close(): void;
}

export interface PodVolumesOptions extends NfsOptions {
  readonly configWatches: ConfigWatches;
  readonly csi: NodeCsi;
  readonly metrics: Pick<VolumeMetrics, 'mount'>;
  readonly tokens: PodTokens;
  readonly openTrustBundles: OpenTrustBundles;
  openCertificates(changed: () => void): PodCertificates;
  readonly directories: PodDirectories;
  readonly standardPaths: Pick<StandardPaths, 'expectReader' | 'show'>;
  readonly nodeDirectories: NodeDirectories;
  readonly localMounts: LocalMounts;
  /** Changes the ownership of volume files. Undefined if all containers run as one user. */
  readonly fileOwners: FileOwners | undefined;
  /**
   * The uid of the non-root user who runs the node. Set only if the runtime supports keep-id mode, in which that uid is
   * the same inside a container.
   */
  readonly ownUser: number | undefined;
  readonly recordEvent: RecordPodEvent;
  /** True if the runtime supports image volumes. */
  readonly mountsImages: boolean;
  readonly node: DownwardNode;
  readonly clock: Clock;
}

/** A ConfigMap or Secret that is projected into a volume. */
interface Followed {
  /** The object as it was last read, or undefined if it did not exist. */
  current: ConfigObject | undefined;
  /** False before the first read, and after the watch has reported the object's deletion. */
  isRead: boolean;
  /** The newest resourceVersion that the object's watch has reported. */
  seenRevision: number;
  leave(): void;
}

function isStale({ current, isRead, seenRevision }: Followed): boolean {
  return !isRead || seenRevision > (current ? parseResourceVersion(current.revision) : 0);
}

function isConfidential({ sources }: ProjectedVolumeSource): boolean {
  return sources.some((one) => (one.secret ?? one.serviceAccountToken ?? one.podCertificate) !== undefined);
}

/**
 * Creates the volume manager of one pod.
 * @param changed called when the source of a projected file has changed, so that the caller should call `refresh`
 */
export function createPodVolumes(options: PodVolumesOptions, changed: () => void): PodVolumes {
  const { csi, tokens, fileOwners, mountsImages, standardPaths, clock } = options;
  const prepareHostPath = createHostPaths(options);
  const { directories, expectFiles, ...losses } = watchMemoryVolumes(options.directories, clock);
  const projector = createProjector({ ...options, directories }, { changed, expectFiles });
  /** The names of the volumes to which the pod's `fsGroup` has already been applied. */
  const given = new Set<string>();
  /** True while `prepare` has started but has not yet set up all volumes. The pod cannot start until then. */
  let isWaiting = false;

  const prepareVolume = async (pod: Pod, { volume, bound }: ResolvedVolume, signal: AbortSignal): Promise<string> => {
    const { name, emptyDir, hostPath } = volume;
    const { uid } = podIdentityOf(pod);
    const projection = toProjectedSource(volume);
    if (projection) return projector.writeFiles(pod, { name, projection }, signal);
    volumeHooks.checkBindSource(pod, volume);
    if (hostPath) return prepareHostPath(pod, hostPath);
    if (volume.csi ?? bound?.persistentVolume.spec.csi) return csi.setUp(pod, { volume, bound }, signal);
    const source = volume.nfs ?? bound?.persistentVolume.spec.nfs;
    if (source) return mountNfs(options, { pod, volume, bound, source, directory: nfsMountsOf(options, pod), signal });
    const { fsGroup: group, fsGroupChangePolicy } = pod.spec.securityContext ?? {};
    /** Applies `fsGroup` to a volume only once, so that a later start keeps the file modes that containers set. */
    const shared = async (path: string, { unlessGiven }: { readonly unlessGiven: boolean }): Promise<string> => {
      if (group === undefined || !fileOwners || given.has(name)) return path;
      await giveToGroup(fileOwners, { path, group, readOnly: false, unlessGiven });
      given.add(name);
      return path;
    };
    if (bound) {
      const { path, takesGroup } = await prepareBound({ ...options, prepareHostPath }, pod, bound, signal);
      if (!takesGroup || volume.persistentVolumeClaim?.readOnly === true) return path;
      return shared(path, { unlessGiven: fsGroupChangePolicy === 'OnRootMismatch' });
    }
    if (emptyDir) return shared(prepareEmptyDir(emptyDir, { directories, uid, name }), { unlessGiven: true });
    throw unsupportedKind(volume);
  };

  const mount = async (pod: Pod, volume: Volume, signal: AbortSignal): Promise<string> => {
    const resolved = await resolveVolume(options, { pod, volume, signal });
    return options.metrics.mount(podIdentityOf(pod).uid, resolved, () => prepareVolume(pod, resolved, signal));
  };

  return {
    async prepare(pod, signal) {
      const paths = new Map<string, string>();
      isWaiting = true;
      csi.expectDriver(pod);
      await standardPaths.expectReader(pod);
      await projector.runPass(pod, async () => {
        for (const volume of pod.spec.volumes ?? []) {
          // Skip image volumes, because the runtime mounts them when it creates a container.
          if (volume.image && mountsImages) continue;
          paths.set(volume.name, await named(volume.name, signal, mount(pod, volume, signal)));
        }
      });
      await standardPaths.show(pod);
      isWaiting = false;
      return paths;
    },
    async refresh(pod, signal) {
      if (!isWaiting) csi.refresh(pod);
      await standardPaths.show(pod);
      const untilRenewalMs = (): number => Math.max(0, tokens.renewAtMs() - clock.wallMs());
      const isCurrent = projector.isCurrent(pod) && !losses.areFilesMissing();
      if (isWaiting || (isCurrent && untilRenewalMs() > 0)) return untilRenewalMs();
      await projector.runPass(pod, async () => {
        for (const volume of pod.spec.volumes ?? []) {
          const [{ name }, projection] = [volume, toProjectedSource(volume)];
          if (projection) await named(name, signal, projector.writeFiles(pod, { name, projection }, signal));
        }
      });
      return untilRenewalMs();
    },
    tearDown: (pod) => tearDownVolumes(options, pod),
    ...losses,
    close: projector.close,
  };
}

/** Writes the projected volumes of one pod, and tracks whether their sources have changed since. */
function createProjector(
  options: Omit<PodVolumesOptions, 'directories'> & Pick<MemoryVolumes, 'directories'>,
  { changed, expectFiles }: Pick<MemoryVolumes, 'expectFiles'> & { changed(): void },
) {
  const { directories, tokens, fileOwners, ownUser, node, clock } = options;
  /** The version of the Pod object from which the files were last written, unless a certificate has changed since. */
  let written: Pod | undefined;
  /** The size budget for the pod's projected files. It is reset for each pass over the volumes. */
  let spend = projectionBudget();
  const outdate = (): void => {
    written = undefined;
    changed();
  };
  const objects = followConfigObjects(options, changed);
  const [bundles, certificates] = [options.openTrustBundles(outdate), options.openCertificates(outdate)];

  const writeFiles = async (
    pod: Pod,
    { name, projection }: { readonly name: string; readonly projection: ProjectedVolumeSource },
    signal: AbortSignal,
  ): Promise<string> => {
    const { uid } = podIdentityOf(pod);
    const inMemory = isConfidential(projection) ? directories.volumeInMemory(uid, name) : undefined;
    const path = inMemory ?? directories.volumeOnDisk(uid, name);
    const files = await projectedFiles(projection, {
      pod,
      spend,
      ownUser,
      placement: { ...node, podAddresses: (pod.status?.podIPs ?? []).map(({ ip }) => ip) },
      read: (object) => objects.read(object, signal),
      token: async (wanted) => (await tokens.get(pod, wanted, signal)).text,
      trustAnchors: (wanted) => bundles.read(wanted, signal),
      credential: (wanted, index) => certificates.get(pod, `${name}/${index}`, wanted),
    });
    await writeOwnedFiles({ fileOwners, clock }, { pod, path, files });
    if (inMemory !== undefined) expectFiles(name, path);
    return path;
  };

  return {
    writeFiles,
    /** Runs one pass over the volumes. A source that changes meanwhile leaves the files outdated. */
    async runPass(pod: Pod, pass: () => Promise<void>): Promise<void> {
      spend = projectionBudget();
      written = pod;
      await pass().catch((error: unknown) => {
        written = undefined;
        throw error;
      });
    },
    isCurrent: (pod: Pod): boolean => pod === written && !objects.isAnyStale(),
    close: (): void => [objects, bundles, certificates].forEach((source) => source.close()),
  };
}

async function resolveVolume(
  { client, directories }: PodVolumesOptions,
  { pod, volume, signal }: Omit<ClaimRequest, 'client'>,
): Promise<ResolvedVolume> {
  const bound = await readClaim({ client, pod, volume, signal });
  if (bound) {
    checkMountOptions(bound.persistentVolume);
    reserveIfExclusive(directories, podIdentityOf(pod).uid, bound.persistentVolume);
  }
  return { volume, bound };
}

async function tearDownVolumes(options: PodVolumesOptions, pod: Pod): Promise<void> {
  options.localMounts.release(pod);
  await removeMountPoints(nfsMountsOf(options, pod));
  await options.csi.tearDown(podIdentityOf(pod).uid);
  releaseExclusiveVolumes(options.directories, podIdentityOf(pod).uid);
}

function unsupportedKind(volume: Volume): OperatingError {
  const kind = Object.keys(volume).find((key) => key !== 'name') ?? 'unknown';
  return new OperatingError('VOLUME_UNSUPPORTED', `${kind} volumes are not supported`);
}

function nfsMountsOf({ directories }: PodVolumesOptions, pod: Pod): string {
  return directories.volumeOnDisk(podIdentityOf(pod).uid, nfsMountsName);
}

/** Caches the ConfigMaps and Secrets of one pod. An object is read again only after its watch has reported a change. */
function followConfigObjects(
  { client, configWatches }: Pick<PodVolumesOptions, 'client' | 'configWatches'>,
  changed: () => void,
) {
  const objects = new Map<string, Followed>();

  /**
   * Starts watching an object. This happens before the first read, so that no change is missed. The watch also reports
   * when a missing object is created.
   */
  const follow = (name: ConfigObjectName): Followed => {
    const followed: Followed = { current: undefined, isRead: false, seenRevision: 0, leave: () => undefined };
    objects.set(`${name.kind}/${name.name}`, followed);
    followed.leave = configWatches.follow(name, (revision) => {
      if (revision === undefined) followed.isRead = false;
      followed.seenRevision = revision === undefined ? 0 : parseResourceVersion(revision);
      if (isStale(followed)) changed();
    });
    return followed;
  };

  const read = async (name: ConfigObjectName, signal: AbortSignal): Promise<ConfigObject | undefined> => {
    const followed = objects.get(`${name.kind}/${name.name}`) ?? follow(name);
    if (!isStale(followed) && (followed.current || name.optional)) return followed.current;
    followed.current = await readConfigObject(client, name, signal);
    followed.isRead = true;
    return followed.current;
  };

  return {
    read,
    isAnyStale: (): boolean => [...objects.values()].some(isStale),
    close(): void {
      for (const { leave } of objects.values()) leave();
      objects.clear();
    },
  };
}

/** Writes the files of a projected volume, and sets their owners and the pod's `fsGroup` as their group. */
async function writeOwnedFiles(
  { fileOwners, clock }: Pick<PodVolumesOptions, 'fileOwners' | 'clock'>,
  { pod, path, files }: { pod: Pod; path: string; files: Awaited<ReturnType<typeof projectedFiles>> },
): Promise<void> {
  const group = pod.spec.securityContext?.fsGroup;
  await writeFilesAtOnce(path, files, {
    nowMs: clock.wallMs(),
    async prepare(directory) {
      if (!fileOwners) return;
      await giveToUsers(fileOwners, directory, files);
      if (group !== undefined) await giveToGroup(fileOwners, { path: directory, group, readOnly: true });
    },
  });
}

/**
 * Awaits the setup of a volume, and wraps any failure in an OperatingError `MOUNT_FAILED` whose message names the
 * volume.
 */
async function named(name: string, signal: AbortSignal, path: Promise<string>): Promise<string> {
  try {
    return await path;
  } catch (error) {
    if (signal.aborted) throw error;
    const message = `MountVolume.SetUp failed for volume "${name}" : ${errorMessageOf(error)}`;
    throw new OperatingError('MOUNT_FAILED', message, { cause: error });
  }
}

/**
 * Returns the host path of a bound claim. That is either a directory of the built-in provisioner, or the path in a
 * `hostPath` or `local` PersistentVolume.
 */
async function prepareBound(
  { localMounts, prepareHostPath }: PodVolumesOptions & { readonly prepareHostPath: PrepareHostPath },
  pod: Pod,
  bound: NonNullable<ResolvedVolume['bound']>,
  signal: AbortSignal,
) {
  return volumeDirectoryName(bound.persistentVolume) === undefined
    ? prepareClaimedPath(await localMounts.admit(pod, bound, signal), (source) => prepareHostPath(pod, source))
    : localMounts.mount(pod, bound, signal);
}

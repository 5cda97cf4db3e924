/**
 * Mounts and unmounts the volume of one pod, in the order that CSI demands:
 *
 *     attached → staged (once for all pods of the node) → published → unpublished → unstaged (after the last pod)
 *
 * The caller holds the volume's lock. Directories are removed only with `rmdir`, so no data is ever deleted through a mount.
 */
import { mkdirSync, rmdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, tolerate } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { giveToGroup } from '../volume/ownership.ts';
import type { PodTokens } from '../volume/projected/service-account-tokens.ts';
import type { Attachments } from './attachments.ts';
import { type VolumeCall, groupForDriver, publishVolume, stageVolume } from './driver-calls.ts';
import { isUncertain } from './driver-client.ts';
import { uniqueVolumeName } from './layout.ts';
import type { PluginRegistry } from './plugin-registry.ts';
import type { VolumeRecord, VolumeRecords } from './volume-records.ts';
import { takesGroup } from './volume-spec.ts';

export interface Mounter {
  /**
   * Waits for the volume's attachment, and then stages and publishes the volume.
   * @param name the volume's name in the pod
   * @returns the `publish_context`
   */
  mount(call: VolumeCall, name: string, tokens: PodTokens): Promise<Readonly<Record<string, string>>>;
  unmount(record: VolumeRecord): Promise<void>;
}

export interface MounterOptions {
  readonly records: VolumeRecords;
  readonly attachments: Attachments;
  readonly plugins: PluginRegistry;
  readonly runtime: Pick<NodeRuntime, 'fileOwners' | 'missesMount'>;
}

export function createMounter({ records, attachments, plugins, runtime }: MounterOptions): Mounter {
  /**
   * The paths at which this process has staged volumes. A restarted kubelet stages its volumes again, because the
   * machine may have rebooted.
   */
  const staged = new Set<string>();

  /**
   * Saves `after` as the volume's record, and then runs `step`. If the step fails with an error that leaves no doubt
   * about its outcome, the record is reset to `before`.
   */
  const attempt = async (before: VolumeRecord, after: VolumeRecord, step: () => Promise<void>): Promise<void> => {
    records.set(after);
    try {
      await step();
    } catch (error) {
      if (!isUncertain(error)) records.set(before);
      throw error;
    }
  };

  return {
    async mount(call, name, tokens) {
      const { pod, spec, settings, targetPath, stagingPath, signal } = call;
      const { driver, handle } = spec;
      const needsAttachment = spec.lifecycle === 'Persistent' && settings.attachRequired !== false;
      const { uid } = podIdentityOf(pod);
      const begun = records.get(targetPath) ?? {
        uid,
        name,
        driver,
        handle,
        targetPath,
        needsAttachment,
        mayBePublished: false,
      };
      records.set(begun);
      const publishContext = begun.needsAttachment ? await attachments.waitFor(spec, signal) : {};
      const afterStaging = { ...begun, stagingPath };
      await attempt(begun, afterStaging, async () => {
        if (stagingPath === undefined || staged.has(stagingPath)) return;
        mkdirSync(stagingPath, { recursive: true, mode: 0o750 });
        await stageVolume(call, publishContext);
        staged.add(stagingPath);
      });
      await attempt(afterStaging, { ...afterStaging, mayBePublished: true }, async () => {
        mkdirSync(dirname(targetPath), { recursive: true, mode: 0o751 });
        await publishVolume(call, publishContext, tokens);
      });
      if (runtime.missesMount?.(targetPath) === true) {
        const message = `containers would not see the mount at ${targetPath}: run "mount --make-rshared /" on the machine before Flotilla starts`;
        throw new OperatingError('MOUNT_FAILED', message);
      }
      await applyGroup(call, runtime);
      return publishContext;
    },
    async unmount(record) {
      const { driver: name, handle, targetPath, stagingPath } = record;
      if (record.mayBePublished) {
        await (await plugins.driver(name)).call('NodeUnpublishVolume', { volume_id: handle, target_path: targetPath });
      }
      removeMountPoint(targetPath, 4);
      records.set({ ...record, mayBePublished: false });
      const isShared = records
        .list()
        .some(
          (other) =>
            other.targetPath !== targetPath &&
            other.stagingPath !== undefined &&
            uniqueVolumeName(other) === uniqueVolumeName(record),
        );
      if (stagingPath !== undefined && !isShared) {
        staged.delete(stagingPath);
        await (
          await plugins.driver(name)
        ).call('NodeUnstageVolume', { volume_id: handle, staging_target_path: stagingPath });
        removeMountPoint(stagingPath, 1);
      }
      records.delete(targetPath);
      if (record.needsAttachment) await attachments.reportInUse();
    },
  };
}

async function applyGroup(call: VolumeCall, { fileOwners }: MounterOptions['runtime']): Promise<void> {
  const { pod, spec, settings, targetPath: path } = call;
  const { fsGroup: group, fsGroupChangePolicy } = pod.spec.securityContext ?? {};
  if (group === undefined || !fileOwners || !takesGroup(spec, settings) || (await groupForDriver(call)) !== undefined)
    return;
  await giveToGroup(fileOwners, {
    path,
    group,
    readOnly: false,
    unlessGiven: fsGroupChangePolicy === 'OnRootMismatch',
  });
}

/**
 * Removes an empty mount point, and up to `parents` directories above it if they are empty too. Throws if the path is
 * still mounted or contains files.
 */
function removeMountPoint(path: string, parents: number): void {
  tolerate(['ENOENT'], () => rmdirSync(path));
  for (let left = parents, parent = dirname(path); left > 0; left--, parent = dirname(parent))
    tolerate(['ENOENT', 'ENOTEMPTY'], () => rmdirSync(parent));
}

/**
 * Creates VolumeAttachments and tracks whether the cache shows all of them yet. Without this tracking, a single-node
 * volume could be attached to two nodes if its pod moved while the cache still lacked the first attachment. A create
 * whose outcome is unknown is retried until the outcome is known.
 */
import { ApiError, type VolumeAttachment, volumeAttachments } from '@flotilla/api';
import { unlessAlreadyExists } from '@flotilla/api-client';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { createOwnWrites } from '../ownership/own-writes.ts';

export interface AttachmentWriter {
  /**
   * Retries an earlier request to create a VolumeAttachment for the volume, if the outcome of that request is unknown.
   * @returns true if the cache shows every VolumeAttachment that this controller has created for the volume in its
   *   current leader term
   */
  settle(volume: string, signal: AbortSignal): Promise<boolean>;
  create(volume: string, attachment: VolumeAttachment, signal: AbortSignal): Promise<void>;
}

export function createAttachmentWriter({ caches, client }: ControllerContext): AttachmentWriter {
  const resource = client.resource(volumeAttachments);
  const written = createOwnWrites();
  const unanswered = new Map<string, VolumeAttachment>();

  const createOrRead = async (
    attachment: VolumeAttachment,
    signal: AbortSignal,
  ): Promise<VolumeAttachment | undefined> => {
    const created = await unlessAlreadyExists(resource.create(attachment, { signal }));
    return created ?? (await readLive(resource, attachment.metadata, signal));
  };
  const create: AttachmentWriter['create'] = async (volume, attachment, signal) => {
    unanswered.set(volume, attachment);
    try {
      const made = await createOrRead(attachment, signal);
      if (made) written.wrote(volume, made);
      unanswered.delete(volume);
    } catch (error) {
      // A 4xx error means that the VolumeAttachment was not created. After any other error the outcome is unknown, so
      // the create stays marked for a retry.
      if (error instanceof ApiError && (error.status.code ?? 500) < 500) unanswered.delete(volume);
      throw error;
    }
  };
  return {
    create,
    async settle(volume, signal) {
      const open = unanswered.get(volume);
      if (open) await create(volume, open, signal);
      return written.areSeen(volume, caches.of(volumeAttachments).revision);
    },
  };
}

/**
 * Creates attachments, and knows when the cache shows all of them. Without that knowledge a volume for one node could be attached to two:
 * a pod moves on while the cache still lacks the first attachment. A create without an answer is sent again until it has one.
 */
import { ApiError, type VolumeAttachment, volumeAttachments } from '@flotilla/api';
import { isAlreadyExists } from '@flotilla/api-client';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { createOwnWrites } from '../ownership/own-writes.ts';

export interface AttachmentWriter {
  /** @returns whether the cache shows every attachment that this term has made for the volume. */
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
    try {
      return await resource.create(attachment, { signal });
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
      return await readLive(resource, attachment.metadata, signal);
    }
  };
  const create: AttachmentWriter['create'] = async (volume, attachment, signal) => {
    unanswered.set(volume, attachment);
    try {
      const made = await createOrRead(attachment, signal);
      if (made) written.wrote(volume, made);
      unanswered.delete(volume);
    } catch (error) {
      // A rejection counts as an answer. After a server error it is unknown whether the attachment was stored.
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

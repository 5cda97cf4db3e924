/**
 * The list of a cluster's shared images: those that an administrator loaded on a server. It is one ConfigMap, which
 * nodes may read and not write. Each image has a key of its own, so that concurrent patches do not conflict.
 */
import { createHash } from 'node:crypto';
import { isRecord } from '@flotilla/base';

export const sharedImagesMap = { namespace: 'kube-system', name: 'flotilla-images' } as const;

export interface SharedImage {
  /** The canonical reference. */
  readonly name: string;
  /** Digest of its manifest. */
  readonly digest: string;
  /** Digest of its config, which runtimes use as the image's id. */
  readonly id: string;
  /** Bytes. */
  readonly size: number;
}

/** A key can't contain the slashes and colons of a name. */
export function sharedImageKey(name: string): string {
  return createHash('sha256').update(name).digest('hex').slice(0, 32);
}

/** A server stores a shared image by its digest, because a tag may be reloaded here before the list says so. */
export const storedImageName = (digest: string): string => `localhost/shared@${digest}`;

/** Leaves out values that are not images. @param data of the ConfigMap */
export function parseSharedImages(data: Readonly<Record<string, string>> = {}): readonly SharedImage[] {
  return Object.values(data).flatMap((text) => {
    try {
      const value: unknown = JSON.parse(text);
      return isSharedImage(value) ? [value] : [];
    } catch {
      // Somebody has edited the value by hand. It must not keep the other images from running.
      return [];
    }
  });
}

function isSharedImage(value: unknown): value is SharedImage {
  if (!isRecord(value) || typeof value['name'] !== 'string' || typeof value['size'] !== 'number') return false;
  return [value['digest'], value['id']].every((one) => typeof one === 'string' && /^sha256:[0-9a-f]{64}$/.test(one));
}

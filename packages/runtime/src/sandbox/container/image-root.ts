/**
 * The root file system of a container with an image: the image's shared layers under a writable upper directory.
 *
 * The image's own programs may be missing or untrusted, so host programs set up the container from the outer root
 * (`container-root.ts`). A program that escapes the chroot finds only those, read-only.
 */
import { appendFileSync, chmodSync, copyFileSync, existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { isRecord } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import { readJson, writeJson } from '@flotilla/linux';
import { type PreparedImage, whiteoutsName } from '@flotilla/oci';
import type { ContainerContext } from '../../process/isolation.ts';
import { type ContainerRoot, formatMount, prepareOuterRoot, readOnlyBind, type RootContext } from './container-root.ts';
import { starterPath } from './starter.ts';

/** The record of the image in the container's directory. */
export interface KeptImage extends Omit<PreparedImage, 'config'> {
  /** The directory of the programs that start the container's own program. */
  readonly starter: string;
}

/** Per-container files in /etc, with or without an image. */
const ownSettings = ['hostname', 'resolv.conf'];

export function keepImage(directory: string, { layers, canOverlay, volumes, starter }: KeptImage): void {
  writeJson(imagePath(directory), { layers, canOverlay, volumes, starter });
}

/** Undefined for a container that runs host programs. */
export function imageOf({ directory }: Pick<ContainerContext, 'directory'>): KeptImage | undefined {
  return readJson(
    imagePath(directory),
    (value): value is KeptImage => isRecord(value) && Array.isArray(value['layers']),
  );
}

/** Creates the directories of a new container. */
export function prepareImageRoot(context: RootContext, { layers, starter }: KeptImage): ContainerRoot {
  const root = prepareOuterRoot(context);
  const target = join(root.path, starterPath);
  mkdirSync(target);
  appendFileSync(root.mountTable, formatMount({ source: starter, target, options: readOnlyBind(starter) }));
  const directory = join(root.path, '..');
  mkdirSync(join(directory, 'work'));
  // Use short names: the kernel accepts only one page of mount options.
  for (const [index, layer] of layers.entries()) symlinkSync(layer, join(directory, String(index)));
  for (const name of ['', 'dev', 'etc', 'proc']) {
    mkdirSync(join(directory, 'upper', name));
    // World-readable, whatever the kubelet's umask is.
    chmodSync(join(directory, 'upper', name), 0o755);
  }
  for (const name of ownSettings.filter((one) => existsSync(join(root.path, 'etc', one)))) {
    copyFileSync(join(root.path, 'etc', name), join(directory, 'upper/etc', name));
    chmodSync(join(directory, 'upper/etc', name), 0o644);
  }
  return root;
}

const mountScript = readScript(new URL('./mount-image.sh', import.meta.url));

/** A script fragment that mounts the image at `$root/image`, before that root is entered. */
export function mountImage(image: KeptImage): string {
  const layers = [...image.layers.keys()];
  // An image may have no layers, but an overlay needs at least one.
  const lower = [...layers].reverse().join(':') || 'root/image';
  return `layers='${layers.join(' ')}' lower=${lower} can_overlay=${image.canOverlay} whiteouts=${whiteoutsName}\n${mountScript}`;
}

function imagePath(directory: string): string {
  return join(directory, 'image.json');
}

/**
 * Loads CSI support on demand. Until a driver appears, the node loads no other code from this folder, creates no
 * directories, watches nothing and has no CSINode. A driver appears when a pod mounts the plugin registry directory, or
 * when that directory is created.
 */
import { existsSync, mkdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { OperatingError, markHandled } from '@flotilla/base';
import { isRootOfMachine, userName } from '@flotilla/linux';
import { registryName } from '../plugins/node-plugins.ts';
import type { NodeCsi } from '../volume/csi-volumes.ts';
import { isDraDriver, listHostPaths } from '../volume/node-directories.ts';
import { sharedNames } from './layout.ts';
import type { CsiManager, CsiOptions } from './volume-manager.ts';

export function createNodeCsi(options: CsiOptions, isRoot = isRootOfMachine): NodeCsi {
  const { directory, recordsDirectory, recordEvent } = options;
  const registry = join(directory, registryName);
  let loading: Promise<CsiManager> | undefined;
  let loaded: CsiManager | undefined;
  const load = (): Promise<CsiManager> =>
    (loading ??= import('./volume-manager.ts').then(
      ({ startVolumeManager }) => (loaded = startVolumeManager(options)),
    ));
  const ifInUse = (): Promise<CsiManager> | undefined =>
    loading ?? ([registry, recordsDirectory].some((path) => existsSync(path)) && isRoot() ? load() : undefined);
  const needsRoot = (): string =>
    `CSI drivers need a kubelet that runs as root, and this one runs as ${userName()}: start Flotilla as root, or use a claim of the StorageClass "standard"`;
  options.nodePlugins.accept('CSIPlugin', async (plugin) => {
    if (!isRoot()) throw new OperatingError('PLUGIN_REJECTED', needsRoot());
    await (await load()).register(plugin);
  });

  return {
    expectDriver(pod) {
      const paths = listHostPaths(pod);
      const wanted = paths.includes(directory) ? registry : paths.find((path) => basename(path) === registryName);
      if (wanted === undefined || isDraDriver(pod)) return;
      const warn = (message: string): void => recordEvent(pod, { type: 'Warning', reason: 'CSIUnavailable', message });
      if (!isRoot()) return warn(needsRoot());
      if (wanted !== registry) {
        return warn(
          `This node looks for CSI drivers in ${registry}: set the driver's kubelet directory to ${directory}`,
        );
      }
      for (const name of sharedNames) mkdirSync(join(directory, name), { recursive: true, mode: 0o750 });
      markHandled(load());
    },
    async setUp(pod, volume, signal) {
      if (!isRoot()) throw new OperatingError('VOLUME_UNSUPPORTED', needsRoot());
      return (await load()).setUp(pod, volume, signal);
    },
    refresh: (pod) => markHandled(Promise.resolve(ifInUse()).then((csi) => csi?.refresh(pod))),
    tearDown: async (uid) => (await ifInUse())?.tearDown(uid),
    tearDownOrphans: async (isOrphan) => (await ifInUse())?.tearDownOrphans(isOrphan) ?? new Set(),
    statsOf: (uid) => loaded?.statsOf(uid) ?? [],
    unmountAll: async () => (await ifInUse())?.unmountAll(),
  };
}

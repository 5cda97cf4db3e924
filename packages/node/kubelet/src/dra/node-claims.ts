/**
 * The kubelet's side of dynamic resource allocation (DRA), which is loaded on demand. Until the node has a DRA driver, a
 * pod with a ResourceClaim or the checkpoint of an earlier kubelet, it loads no other code from this folder, creates no
 * files and sends no requests.
 */
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Pod } from '@flotilla/api';
import { markHandled, unlessAborted } from '@flotilla/base';
import { registryName } from '../plugins/node-plugins.ts';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { type NodeDirectories, isDraDriver, listHostPaths, locateDriverPath } from '../volume/node-directories.ts';
import type { ClaimManager, ClaimManagerOptions, PreparedPod } from './claim-manager.ts';

export interface NodeClaims extends Pick<ClaimManager, 'release' | 'releaseOrphans' | 'cdiDevicesOf' | 'healthOf'> {
  /**
   * Has the drivers prepare the pod's claims. If the pod runs a driver, it creates the directories that the pod mounts,
   * and starts watching for the driver's socket.
   */
  prepare(pod: PreparedPod, signal: AbortSignal): Promise<void>;
}

export interface NodeClaimsOptions extends ClaimManagerOptions {
  /** The directory that contains the plugin registry. */
  readonly directory: string;
  readonly nodeDirectories: NodeDirectories;
  readonly recordEvent: RecordPodEvent;
}

export async function openNodeClaims(options: NodeClaimsOptions): Promise<NodeClaims> {
  const { directory, nodeDirectories, nodePlugins, checkpointFile, recordEvent } = options;
  const registry = join(directory, registryName);
  let loading: Promise<ClaimManager> | undefined;
  let loaded: ClaimManager | undefined;
  const load = (): Promise<ClaimManager> =>
    (loading ??= import('./claim-manager.ts').then((code) => (loaded = new code.ClaimManager(options))));
  const watchIfPresent = (): void => {
    if (existsSync(registry)) markHandled(nodePlugins.watch());
  };

  const expectDriver = (pod: Pod): void => {
    const paths = listHostPaths(pod).map((path) => locateDriverPath(path, nodeDirectories));
    if (!paths.includes(registry)) {
      const message = `This node looks for DRA drivers in ${registry}: set the driver's kubelet directory to ${directory}`;
      return recordEvent(pod, { type: 'Warning', reason: 'DRAUnavailable', message });
    }
    const names = [registryName, 'plugins', ...(nodeDirectories.draDrivers === undefined ? [] : ['cdi'])];
    for (const name of names) mkdirSync(join(directory, name), { recursive: true, mode: 0o750 });
    watchIfPresent();
  };

  nodePlugins.accept('DRAPlugin', async (plugin) =>
    (await load()).register({ ...plugin, endpoint: locateDriverPath(plugin.endpoint, nodeDirectories) }),
  );
  if (existsSync(checkpointFile)) await load();

  return {
    async prepare(prepared, signal) {
      const { pod } = prepared;
      if (isDraDriver(pod)) expectDriver(pod);
      if (!pod.spec.resourceClaims && !pod.status?.extendedResourceClaimStatus) return;
      await unlessAborted((await load()).prepare(prepared, signal), signal);
    },
    release: async (podUid) => loaded?.release(podUid),
    releaseOrphans(isOrphan) {
      // This periodic call also finds a driver that runs outside a pod, or in a pod that an earlier kubelet started.
      watchIfPresent();
      loaded?.releaseOrphans(isOrphan);
    },
    cdiDevicesOf: (pod, container) => loaded?.cdiDevicesOf(pod, container) ?? [],
    healthOf: (pod, container) => loaded?.healthOf(pod, container) ?? [],
  };
}
